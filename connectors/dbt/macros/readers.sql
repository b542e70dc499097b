{#
  dbt changes a relation with CASCADE, which would drop the live views that read it. These macros replace dbt's own through `dispatch`,
  and call them unchanged for a relation that no live view reads.
#}

{# Returns the materialized views that read a relation, also through other views. dbt's own materialized_view models are left out: it builds them again. #}
{% macro live_readers(relation) %}
  {% if not execute or not relation.schema %}
    {{ return([]) }}
  {% endif %}
  {% set query %}
    with recursive reached (oid, is_reader) as (
      select c.oid, false from pg_class c join pg_namespace n on n.oid = c.relnamespace
      where n.nspname = {{ miracledb.literal(relation.schema) }} and c.relname = {{ miracledb.literal(relation.identifier) }}
      union
      select w.ev_class, true from reached r
      join pg_depend d on d.refobjid = r.oid and d.classid = 'pg_rewrite'::regclass
      join pg_rewrite w on w.oid = d.objid and w.ev_class <> r.oid
    )
    select n.nspname, c.relname from reached r join pg_class c on c.oid = r.oid join pg_namespace n on n.oid = c.relnamespace
    where r.is_reader and c.relkind = 'm' order by 1, 2
  {% endset %}
  {% set readers = [] %}
  {% for reader in run_query(query) %}
    {% if miracledb.materialization_of(reader[0], reader[1]) != 'materialized_view' %}
      {% do readers.append(reader[0] ~ '.' ~ reader[1]) %}
    {% endif %}
  {% endfor %}
  {{ return(readers) }}
{% endmacro %}


{# Returns the materialization of the model that builds a relation, or none. #}
{% macro materialization_of(schema, name) %}
  {% set nodes = graph.nodes.values() | selectattr('schema', 'eq', schema) | selectattr('alias', 'eq', name) | list if execute else [] %}
  {{ return(nodes[0].config.materialized if nodes else none) }}
{% endmacro %}


{% macro literal(value) -%}
  '{{ value | string | replace("'", "''") }}'
{%- endmacro %}


{% macro refuse_to_drop(relation) %}
  {% if relation.is_materialized_view and miracledb.materialization_of(relation.schema, relation.identifier) == 'live_view' %}
    {% do exceptions.raise_compiler_error("dbt would drop the live view " ~ relation ~ ". Leave its model out of this command, or drop the view yourself.") %}
  {% endif %}
  {% set readers = miracledb.live_readers(relation) %}
  {% if readers %}
    {% do exceptions.raise_compiler_error(
      "dbt would drop " ~ relation ~ ", and with it the live views " ~ readers | join(", ") ~ ". " ~
      "Make it a live_view, or a seed or incremental model with full_refresh: false, or drop those views yourself.") %}
  {% endif %}
{% endmacro %}


{% macro postgres__get_drop_sql(relation) -%}
  {%- do miracledb.refuse_to_drop(relation) -%}
  {{ return(dbt.default__get_drop_sql(relation)) }}
{%- endmacro %}


{# dbt renames a relation to its backup and commits before it drops the backup. A refusal of that drop would leave the views reading old rows. #}
{% macro postgres__rename_relation(from_relation, to_relation) -%}
  {%- if '__dbt_backup' in to_relation.identifier -%}
    {%- do miracledb.refuse_to_drop(from_relation) -%}
  {%- endif -%}
  {{ return(dbt.default__rename_relation(from_relation, to_relation)) }}
{%- endmacro %}


{% macro postgres__get_create_backup_sql(relation) -%}
  {%- do miracledb.refuse_to_drop(relation) -%}
  {{ return(dbt.default__get_create_backup_sql(relation)) }}
{%- endmacro %}


{# dbt copies the column and drops the old one. ALTER COLUMN keeps the views, and fails if one of them reads this column. #}
{% macro postgres__alter_column_type(relation, column_name, new_column_type) -%}
  {% if not miracledb.live_readers(relation) %}
    {{ return(dbt.default__alter_column_type(relation, column_name, new_column_type)) }}
  {% endif %}
  {% do miracledb.drop_rebuilt_readers(relation, column_name) %}
  {% call statement('alter_column_type') %}
    alter table {{ relation }} alter column {{ adapter.quote(column_name) }} type {{ new_column_type }}
  {% endcall %}
{%- endmacro %}


{# Drops the view and materialized_view models that name a column, as dbt's own CASCADE does. dbt builds them again. pg_depend has no columns. #}
{% macro drop_rebuilt_readers(relation, column_name) %}
  {% set query %}
    select distinct n.nspname, c.relname from pg_depend d
    join pg_rewrite w on w.oid = d.objid join pg_class c on c.oid = w.ev_class join pg_namespace n on n.oid = c.relnamespace
    where d.classid = 'pg_rewrite'::regclass and d.refobjid = {{ miracledb.literal(relation.include(database=false)) }}::regclass
      and pg_get_viewdef(c.oid) ~ {{ miracledb.literal('(^|\\W)' ~ modules.re.escape(column_name) ~ '(\\W|$)') }}
  {% endset %}
  {% for reader in run_query(query) if miracledb.materialization_of(reader[0], reader[1]) in ('view', 'materialized_view') %}
    {% set view = adapter.get_relation(relation.database, reader[0], reader[1]) %}
    {% if view is not none and not miracledb.live_readers(view) %}
      {% do adapter.drop_relation(view) %}
    {% endif %}
  {% endfor %}
{% endmacro %}


{# With --empty the inputs have no rows: a snapshot with hard_deletes would take every row for deleted, and an aggregate would write a false row. #}
{% macro unless_empty(target, statement) %}
  {{ return('select from ' ~ target ~ ' limit 0' if flags.EMPTY and miracledb.live_readers(target) else statement) }}
{% endmacro %}


{% macro postgres__snapshot_merge_sql(target, source, insert_cols) -%}
  {{ return(miracledb.unless_empty(target, dbt.postgres__snapshot_merge_sql(target, source, insert_cols))) }}
{%- endmacro %}


{% macro postgres__get_incremental_append_sql(arg_dict) -%}
  {{ return(miracledb.unless_empty(arg_dict.target_relation, dbt.default__get_incremental_append_sql(arg_dict))) }}
{%- endmacro %}


{% macro postgres__get_incremental_delete_insert_sql(arg_dict) -%}
  {{ return(miracledb.unless_empty(arg_dict.target_relation, dbt.default__get_incremental_delete_insert_sql(arg_dict))) }}
{%- endmacro %}


{% macro postgres__get_incremental_merge_sql(arg_dict) -%}
  {{ return(miracledb.unless_empty(arg_dict.target_relation, dbt.default__get_incremental_merge_sql(arg_dict))) }}
{%- endmacro %}
