{# A materialized view that is replaced in place, also with --full-refresh, so that it keeps its history, readers and publications. #}
{% materialization live_view, adapter='postgres' %}
  {% set existing = load_cached_relation(this) %}
  {% set target_relation = this.incorporate(type='materialized_view') %}
  {% set creates = existing is none or not existing.is_materialized_view %}
  {% do miracledb.refuse_dropped_inputs(model) %}
  {% if existing is not none and creates and not should_full_refresh() %}
    {% do exceptions.raise_compiler_error(this ~ " is a " ~ existing.type ~ ". Run with --full-refresh to drop it and create a materialized view.") %}
  {% endif %}

  {{ run_hooks(pre_hooks, inside_transaction=False) }}
  {{ run_hooks(pre_hooks, inside_transaction=True) }}
  {% if existing is not none and creates %}
    {% do adapter.drop_relation(existing) %}
  {% endif %}

  {% set only_checks = flags.EMPTY and not creates and not miracledb.was_built_empty(target_relation) %}
  {% set query = miracledb.with_empty_inputs(sql) if flags.EMPTY else sql %}
  {% call statement('main') %}
    {{ config.get('sql_header') or '' }}
    {% if only_checks %}
      {{ get_empty_subquery_sql(query) }}
    {% else %}
      create or replace materialized view {{ target_relation }} {{ miracledb.with_options(config.get('options') or {}) }} as
      {{ query }}
    {% endif %}
  {% endcall %}
  {% if only_checks %}
    {% do miracledb.checked_queries().update({this.render(): query}) %}
  {% endif %}
  {# The contract is compared with the uncommitted view, because a query with lookup() cannot run outside one. #}
  {% if config.get('contract').enforced %}
    {% do miracledb.enforce_contract(query if only_checks else 'select * from ' ~ target_relation) %}
  {% endif %}

  {% if creates %}
    {% do create_indexes(target_relation) %}
  {% endif %}
  {% do apply_grants(target_relation, config.get('grants'), should_revoke=not creates) %}
  {% do persist_docs(target_relation, model, for_columns=not only_checks) %}
  {{ run_hooks(post_hooks, inside_transaction=True) }}
  {% do adapter.commit() %}
  {{ run_hooks(post_hooks, inside_transaction=False) }}
  {{ return({'relations': [target_relation]}) }}
{% endmaterialization %}


{% macro with_options(options) -%}
  {%- for name, value in options.items() -%}
    {{ "with (" if loop.first }}{{ adapter.quote(name) }} = {{ miracledb.literal(value) }}{{ ")" if loop.last else ", " }}
  {%- endfor -%}
{%- endmacro %}


{# Returns the new queries of the views that --empty has left as they are, by relation. All models of a run share the graph. #}
{% macro checked_queries() %}
  {{ return(graph.setdefault('miracledb_checked_queries', {})) }}
{% endmacro %}


{#
  --empty writes each input as `(select * from INPUT where false limit 0) ALIAS`. A function such as tumble takes no alias, and a watermark does
  not pass a LIMIT. A view that has kept its old query is replaced by its new one, which may have more columns.
#}
{% macro with_empty_inputs(query) %}
  {% set pattern = '(\\w+\\s*\\(\\s*)?\\(select \\* from (\\S+) where false limit 0\\) (_dbt_limit_subq_\\w+)' %}
  {% set parts = [] %}
  {% set rest = namespace(start=0) %}
  {% for found in modules.re.finditer(pattern, query) %}
    {% set opening, input, alias = found.groups('') %}
    {% set checked = miracledb.checked_queries().get(input) %}
    {% set is_argument = modules.re.match('(?i)(tumble|hop|cumulate|session|deduplicate)\\b', opening) %}
    {% do parts.extend([query[rest.start:found.start()], opening, '(select * from ', '(' ~ checked ~ '\n)' if checked else input, ' ', alias, ' where false)',
      '' if is_argument else ' ' ~ alias]) %}
    {% set rest.start = found.end() %}
  {% endfor %}
  {{ return(parts | join ~ query[rest.start:]) }}
{% endmacro %}


{# --empty replaces each input by a subquery without rows. A view with such a query has nothing to lose, so --empty may replace it. #}
{% macro was_built_empty(relation) %}
  {% set query %}
    select 1 from pg_matviews
    where schemaname = {{ miracledb.literal(relation.schema) }} and matviewname = {{ miracledb.literal(relation.identifier) }}
      and strpos(definition, '_dbt_limit_subq_') > 0
  {% endset %}
  {{ return(run_query(query) | length > 0) }}
{% endmacro %}


{% macro enforce_contract(query) %}
  {% if model.get('constraints') or model.columns.values() | selectattr('constraints') | list %}
    {% do exceptions.raise_compiler_error("The contract of " ~ model.name ~ " has constraints, which a live_view cannot enforce. Use data tests instead.") %}
  {% endif %}
  {% do get_assert_columns_equivalent(query) %}
{% endmacro %}


{# dbt drops these relations with CASCADE when it builds them again, which would drop the view too. #}
{% macro refuse_dropped_inputs(node) %}
  {% for id in node.depends_on.nodes if id in graph.nodes %}
    {% set input = graph.nodes[id] %}
    {% set kind = input.config.materialized %}
    {% if kind == 'ephemeral' %}
      {% do miracledb.refuse_dropped_inputs(input) %}
    {% elif kind in ('table', 'view', 'materialized_view') or kind in ('seed', 'incremental') and input.config.full_refresh != false %}
      {% do exceptions.raise_compiler_error(
        "A live_view cannot read " ~ input.name ~ " (" ~ kind ~ "), because dbt drops that relation and all that reads it when it builds it again. " ~
        "Read a source, a live_view, an ephemeral model, or a seed or incremental model with full_refresh: false.") %}
    {% elif kind in ('snapshot', 'incremental') and adapter.dispatch('alter_column_type', 'dbt').macro.package_name in ('dbt', 'dbt_postgres') %}
      {% do exceptions.raise_compiler_error(
        "A live_view can read " ~ input.name ~ " (" ~ kind ~ ") only if dbt_project.yml has a dispatch for the macro_namespace dbt with miracledb before dbt " ~
        "in its search_order, because dbt's own macros drop the view when a column changes its type.") %}
    {% endif %}
  {% endfor %}
{% endmacro %}
