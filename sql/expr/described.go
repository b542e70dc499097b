package expr

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
)

// described returns a function that passes its name and arguments to the session (Env.Describe), which computes the result. The result is
// NULL without a session, or if the session knows no such object.
func described(name string) evalFunc {
	return func(ctx *Ctx, args []row.Value) (row.Value, error) {
		if ctx.Env == nil {
			return row.Null, nil
		}
		v, ok, err := ctx.Env.Describe(name, args)
		if !ok || err != nil {
			return row.Null, err
		}
		return v, nil
	}
}

// NextIdentityName is the name under which Env.Describe gets the calls of NextIdentity.
const NextIdentityName = "next identity"

// NextIdentity is nextval as the default of an identity column, which needs no privilege on the sequence. SQL cannot call it.
var NextIdentity = &Func{Name: "nextval", Args: []row.OID{row.RegClass}, Ret: row.Int8, Volat: Volatile, Strict: true, Eval: described(NextIdentityName)}

// isBlockedBy reports whether a session waits for a lock of one of some other sessions. PostgreSQL's isolationtester asks that.
func isBlockedBy(ctx *Ctx, args []row.Value) (row.Value, error) {
	blockers, err := described("pg_blocking_pids")(ctx, args[:1])
	return row.NewBool(slices.ContainsFunc(blockers.List(), func(pid row.Value) bool {
		return slices.ContainsFunc(args[1].List(), func(other row.Value) bool { return row.Equal(pid, other) })
	})), err
}

// allowed is like described, for a has_..._privilege or ..._is_visible function. It returns true where the session has no answer.
func allowed(name string) evalFunc {
	ask := described(name)
	return func(ctx *Ctx, args []row.Value) (row.Value, error) {
		if v, err := ask(ctx, args); err != nil || !v.IsNull() {
			return v, err
		}
		return row.NewBool(true), nil
	}
}

// advisory is like described, for an advisory lock function. It returns "", the value of type void, where the session has no answer.
func advisory(name string) evalFunc {
	ask := described(name)
	return func(ctx *Ctx, args []row.Value) (row.Value, error) {
		if v, err := ask(ctx, args); err != nil || !v.IsNull() {
			return v, err
		}
		return row.NewText(""), nil
	}
}

// catalogFuncs holds the catalog functions (PostgreSQL 9.26) that the session answers.
var catalogFuncs = []def{
	{"col_description(oid,int4) text", stable, described("col_description")},
	{"currval(regclass) int8", volatile, described("currval")},
	{"has_any_column_privilege(name,oid,text) bool", stable, described("has_any_column_privilege")},
	{"has_any_column_privilege(name,text,text) bool", stable, described("has_any_column_privilege")},
	{"has_any_column_privilege(oid,oid,text) bool", stable, described("has_any_column_privilege")},
	{"has_any_column_privilege(oid,text) bool", stable, described("has_any_column_privilege")},
	{"has_any_column_privilege(oid,text,text) bool", stable, described("has_any_column_privilege")},
	{"has_any_column_privilege(text,text) bool", stable, described("has_any_column_privilege")},
	{"has_column_privilege(name,oid,int2,text) bool", stable, described("has_column_privilege")},
	{"has_column_privilege(name,oid,text,text) bool", stable, described("has_column_privilege")},
	{"has_column_privilege(name,text,int2,text) bool", stable, described("has_column_privilege")},
	{"has_column_privilege(name,text,text,text) bool", stable, described("has_column_privilege")},
	{"has_column_privilege(oid,int2,text) bool", stable, described("has_column_privilege")},
	{"has_column_privilege(oid,oid,int2,text) bool", stable, described("has_column_privilege")},
	{"has_column_privilege(oid,oid,text,text) bool", stable, described("has_column_privilege")},
	{"has_column_privilege(oid,text,int2,text) bool", stable, described("has_column_privilege")},
	{"has_column_privilege(oid,text,text) bool", stable, described("has_column_privilege")},
	{"has_column_privilege(oid,text,text,text) bool", stable, described("has_column_privilege")},
	{"has_column_privilege(text,int2,text) bool", stable, described("has_column_privilege")},
	{"has_column_privilege(text,text,text) bool", stable, described("has_column_privilege")},
	{"has_database_privilege(name,oid,text) bool", stable, described("has_database_privilege")},
	{"has_database_privilege(name,text,text) bool", stable, described("has_database_privilege")},
	{"has_database_privilege(oid,oid,text) bool", stable, described("has_database_privilege")},
	{"has_database_privilege(oid,text) bool", stable, described("has_database_privilege")},
	{"has_database_privilege(oid,text,text) bool", stable, described("has_database_privilege")},
	{"has_database_privilege(text,text) bool", stable, described("has_database_privilege")},
	{"has_foreign_data_wrapper_privilege(name,oid,text) bool", stable, allowed("has_foreign_data_wrapper_privilege")},
	{"has_foreign_data_wrapper_privilege(name,text,text) bool", stable, allowed("has_foreign_data_wrapper_privilege")},
	{"has_foreign_data_wrapper_privilege(oid,oid,text) bool", stable, allowed("has_foreign_data_wrapper_privilege")},
	{"has_foreign_data_wrapper_privilege(oid,text) bool", stable, allowed("has_foreign_data_wrapper_privilege")},
	{"has_foreign_data_wrapper_privilege(oid,text,text) bool", stable, allowed("has_foreign_data_wrapper_privilege")},
	{"has_foreign_data_wrapper_privilege(text,text) bool", stable, allowed("has_foreign_data_wrapper_privilege")},
	{"has_function_privilege(name,oid,text) bool", stable, described("has_function_privilege")},
	{"has_function_privilege(name,text,text) bool", stable, described("has_function_privilege")},
	{"has_function_privilege(oid,oid,text) bool", stable, described("has_function_privilege")},
	{"has_function_privilege(oid,text) bool", stable, described("has_function_privilege")},
	{"has_function_privilege(oid,text,text) bool", stable, described("has_function_privilege")},
	{"has_function_privilege(text,text) bool", stable, described("has_function_privilege")},
	{"has_language_privilege(name,oid,text) bool", stable, allowed("has_language_privilege")},
	{"has_language_privilege(name,text,text) bool", stable, allowed("has_language_privilege")},
	{"has_language_privilege(oid,oid,text) bool", stable, allowed("has_language_privilege")},
	{"has_language_privilege(oid,text) bool", stable, allowed("has_language_privilege")},
	{"has_language_privilege(oid,text,text) bool", stable, allowed("has_language_privilege")},
	{"has_language_privilege(text,text) bool", stable, allowed("has_language_privilege")},
	{"has_parameter_privilege(name,text,text) bool", stable, allowed("has_parameter_privilege")},
	{"has_parameter_privilege(oid,text,text) bool", stable, allowed("has_parameter_privilege")},
	{"has_parameter_privilege(text,text) bool", stable, allowed("has_parameter_privilege")},
	{"has_schema_privilege(name,oid,text) bool", stable, described("has_schema_privilege")},
	{"has_schema_privilege(name,text,text) bool", stable, described("has_schema_privilege")},
	{"has_schema_privilege(oid,oid,text) bool", stable, described("has_schema_privilege")},
	{"has_schema_privilege(oid,text) bool", stable, described("has_schema_privilege")},
	{"has_schema_privilege(oid,text,text) bool", stable, described("has_schema_privilege")},
	{"has_schema_privilege(text,text) bool", stable, described("has_schema_privilege")},
	{"has_sequence_privilege(name,oid,text) bool", stable, described("has_sequence_privilege")},
	{"has_sequence_privilege(name,text,text) bool", stable, described("has_sequence_privilege")},
	{"has_sequence_privilege(oid,oid,text) bool", stable, described("has_sequence_privilege")},
	{"has_sequence_privilege(oid,text) bool", stable, described("has_sequence_privilege")},
	{"has_sequence_privilege(oid,text,text) bool", stable, described("has_sequence_privilege")},
	{"has_sequence_privilege(text,text) bool", stable, described("has_sequence_privilege")},
	{"has_server_privilege(name,oid,text) bool", stable, allowed("has_server_privilege")},
	{"has_server_privilege(name,text,text) bool", stable, allowed("has_server_privilege")},
	{"has_server_privilege(oid,oid,text) bool", stable, allowed("has_server_privilege")},
	{"has_server_privilege(oid,text) bool", stable, allowed("has_server_privilege")},
	{"has_server_privilege(oid,text,text) bool", stable, allowed("has_server_privilege")},
	{"has_server_privilege(text,text) bool", stable, allowed("has_server_privilege")},
	{"has_table_privilege(name,oid,text) bool", stable, described("has_table_privilege")},
	{"has_table_privilege(name,text,text) bool", stable, described("has_table_privilege")},
	{"has_table_privilege(oid,oid,text) bool", stable, described("has_table_privilege")},
	{"has_table_privilege(oid,text) bool", stable, described("has_table_privilege")},
	{"has_table_privilege(oid,text,text) bool", stable, described("has_table_privilege")},
	{"has_table_privilege(text,text) bool", stable, described("has_table_privilege")},
	{"has_tablespace_privilege(name,oid,text) bool", stable, allowed("has_tablespace_privilege")},
	{"has_tablespace_privilege(name,text,text) bool", stable, allowed("has_tablespace_privilege")},
	{"has_tablespace_privilege(oid,oid,text) bool", stable, allowed("has_tablespace_privilege")},
	{"has_tablespace_privilege(oid,text) bool", stable, allowed("has_tablespace_privilege")},
	{"has_tablespace_privilege(oid,text,text) bool", stable, allowed("has_tablespace_privilege")},
	{"has_tablespace_privilege(text,text) bool", stable, allowed("has_tablespace_privilege")},
	{"has_type_privilege(name,oid,text) bool", stable, described("has_type_privilege")},
	{"has_type_privilege(name,text,text) bool", stable, described("has_type_privilege")},
	{"has_type_privilege(oid,oid,text) bool", stable, described("has_type_privilege")},
	{"has_type_privilege(oid,text) bool", stable, described("has_type_privilege")},
	{"has_type_privilege(oid,text,text) bool", stable, described("has_type_privilege")},
	{"has_type_privilege(text,text) bool", stable, described("has_type_privilege")},
	{"lastval() int8", volatile, described("lastval")},
	{"nextval(regclass) int8", volatile, described("nextval")},
	{"obj_description(oid) text", stable, described("obj_description")},
	{"obj_description(oid,name) text", stable, described("obj_description")},
	{"pg_advisory_lock(int4,int4) void", volatile, advisory("pg_advisory_lock")},
	{"pg_advisory_lock(int8) void", volatile, advisory("pg_advisory_lock")},
	{"pg_advisory_lock_shared(int4,int4) void", volatile, advisory("pg_advisory_lock_shared")},
	{"pg_advisory_lock_shared(int8) void", volatile, advisory("pg_advisory_lock_shared")},
	{"pg_advisory_unlock(int4,int4) bool", volatile, advisory("pg_advisory_unlock")},
	{"pg_advisory_unlock(int8) bool", volatile, advisory("pg_advisory_unlock")},
	{"pg_advisory_unlock_all() void", volatile, advisory("pg_advisory_unlock_all")},
	{"pg_advisory_unlock_shared(int4,int4) bool", volatile, advisory("pg_advisory_unlock_shared")},
	{"pg_advisory_unlock_shared(int8) bool", volatile, advisory("pg_advisory_unlock_shared")},
	{"pg_advisory_xact_lock(int4,int4) void", volatile, advisory("pg_advisory_xact_lock")},
	{"pg_advisory_xact_lock(int8) void", volatile, advisory("pg_advisory_xact_lock")},
	{"pg_advisory_xact_lock_shared(int4,int4) void", volatile, advisory("pg_advisory_xact_lock_shared")},
	{"pg_advisory_xact_lock_shared(int8) void", volatile, advisory("pg_advisory_xact_lock_shared")},
	{"pg_blocking_pids(int4) _int4", volatile, described("pg_blocking_pids")},
	{"pg_isolation_test_session_is_blocked(int4,_int4) bool", volatile, isBlockedBy},
	{"pg_cancel_backend(int4) bool", volatile, described("pg_cancel_backend")},
	{"pg_collation_is_visible(oid) bool", stable, allowed("pg_collation_is_visible")},
	{"pg_column_is_updatable(regclass,int2,bool) bool", stable, described("pg_column_is_updatable")},
	{"pg_conversion_is_visible(oid) bool", stable, allowed("pg_conversion_is_visible")},
	{"pg_database_size(name) int8", volatile, described("pg_database_size")},
	{"pg_database_size(oid) int8", volatile, described("pg_database_size")},
	{"acldefault(char,oid) aclitem[]", stable, described("acldefault")},
	{"pg_drop_replication_slot(name) void", volatile, described("pg_drop_replication_slot")},
	{"pg_export_snapshot() text", volatile, described("pg_export_snapshot")},
	{"pg_function_is_visible(oid) bool", stable, allowed("pg_function_is_visible")},
	{"pg_get_constraintdef(oid) text", stable, described("pg_get_constraintdef")},
	{"pg_get_constraintdef(oid,bool) text", stable, described("pg_get_constraintdef")},
	{"pg_get_expr(pg_node_tree,oid) text", stable, described("pg_get_expr")},
	{"pg_get_expr(pg_node_tree,oid,bool) text", stable, described("pg_get_expr")},
	{"pg_get_function_arg_default(oid,int4) text", stable, described("pg_get_function_arg_default")},
	{"pg_get_function_arguments(oid) text", stable, described("pg_get_function_arguments")},
	{"pg_get_function_identity_arguments(oid) text", stable, described("pg_get_function_identity_arguments")},
	{"pg_get_function_result(oid) text", stable, described("pg_get_function_result")},
	{"pg_get_function_sqlbody(oid) text", stable, described("pg_get_function_sqlbody")},
	{"pg_get_functiondef(oid) text", stable, described("pg_get_functiondef")},
	{"pg_get_indexdef(oid) text", stable, described("pg_get_indexdef")},
	{"pg_get_indexdef(oid,int4,bool) text", stable, described("pg_get_indexdef")},
	{"pg_get_partition_constraintdef(oid) text", stable, described("pg_get_partition_constraintdef")},
	{"pg_get_partkeydef(oid) text", stable, described("pg_get_partkeydef")},
	{"pg_get_replica_identity_index(regclass) regclass", stable, described("pg_get_replica_identity_index")},
	{"pg_get_ruledef(oid) text", stable, described("pg_get_ruledef")},
	{"pg_get_ruledef(oid,bool) text", stable, described("pg_get_ruledef")},
	{"pg_get_serial_sequence(text,text) text", stable, described("pg_get_serial_sequence")},
	{"pg_get_statisticsobjdef(oid) text", stable, described("pg_get_statisticsobjdef")},
	{"pg_get_statisticsobjdef_columns(oid) text", stable, described("pg_get_statisticsobjdef_columns")},
	{"pg_get_statisticsobjdef_expressions(oid) _text", stable, described("pg_get_statisticsobjdef_expressions")},
	{"pg_get_triggerdef(oid) text", stable, described("pg_get_triggerdef")},
	{"pg_get_triggerdef(oid,bool) text", stable, described("pg_get_triggerdef")},
	{"pg_get_userbyid(oid) name", stable, described("pg_get_userbyid")},
	{"pg_get_viewdef(oid) text", stable, described("pg_get_viewdef")},
	{"pg_get_viewdef(oid,bool) text", stable, described("pg_get_viewdef")},
	{"pg_get_viewdef(oid,int4) text", stable, described("pg_get_viewdef")},
	{"pg_get_viewdef(text) text", stable, described("pg_get_viewdef")},
	{"pg_get_viewdef(text,bool) text", stable, described("pg_get_viewdef")},
	{"pg_has_role(name,name,text) bool", stable, allowed("pg_has_role")},
	{"pg_has_role(name,oid,text) bool", stable, allowed("pg_has_role")},
	{"pg_has_role(name,text) bool", stable, allowed("pg_has_role")},
	{"pg_has_role(oid,name,text) bool", stable, allowed("pg_has_role")},
	{"pg_has_role(oid,oid,text) bool", stable, allowed("pg_has_role")},
	{"pg_has_role(oid,text) bool", stable, allowed("pg_has_role")},
	{"pg_index_column_has_property(regclass,int4,text) bool", stable, described("pg_index_column_has_property")},
	{"pg_index_has_property(regclass,text) bool", stable, described("pg_index_has_property")},
	{"pg_indexam_has_property(oid,text) bool", stable, described("pg_indexam_has_property")},
	{"pg_indexes_size(regclass) int8", volatile, described("pg_indexes_size")},
	{"pg_opclass_is_visible(oid) bool", stable, allowed("pg_opclass_is_visible")},
	{"pg_operator_is_visible(oid) bool", stable, allowed("pg_operator_is_visible")},
	{"pg_opfamily_is_visible(oid) bool", stable, allowed("pg_opfamily_is_visible")},
	{"pg_relation_filenode(regclass) oid", stable, described("pg_relation_filenode")},
	{"pg_relation_is_publishable(regclass) bool", stable, described("pg_relation_is_publishable")},
	{"pg_relation_is_updatable(regclass,bool) int4", stable, described("pg_relation_is_updatable")},
	{"pg_relation_size(regclass) int8", volatile, described("pg_relation_size")},
	{"pg_relation_size(regclass,text) int8", volatile, described("pg_relation_size")},
	{"pg_stat_get_dead_tuples(oid) int8", stable, described("pg_stat_get_dead_tuples")},
	{"pg_stat_get_live_tuples(oid) int8", stable, described("pg_stat_get_live_tuples")},
	{"pg_stat_get_numscans(oid) int8", stable, described("pg_stat_get_numscans")},
	{"pg_statistics_obj_is_visible(oid) bool", stable, allowed("pg_statistics_obj_is_visible")},
	{"pg_table_is_visible(oid) bool", stable, allowed("pg_table_is_visible")},
	{"pg_table_size(regclass) int8", volatile, described("pg_table_size")},
	{"pg_tablespace_location(oid) text", stable, described("pg_tablespace_location")},
	{"pg_tablespace_size(name) int8", volatile, described("pg_tablespace_size")},
	{"pg_tablespace_size(oid) int8", volatile, described("pg_tablespace_size")},
	{"pg_terminate_backend(int4) bool", volatile | defaulted, described("pg_terminate_backend")},
	{"pg_terminate_backend(int4,int8) bool", volatile, described("pg_terminate_backend")},
	{"pg_total_relation_size(regclass) int8", volatile, described("pg_total_relation_size")},
	{"pg_try_advisory_lock(int4,int4) bool", volatile, advisory("pg_try_advisory_lock")},
	{"pg_try_advisory_lock(int8) bool", volatile, advisory("pg_try_advisory_lock")},
	{"pg_try_advisory_lock_shared(int4,int4) bool", volatile, advisory("pg_try_advisory_lock_shared")},
	{"pg_try_advisory_lock_shared(int8) bool", volatile, advisory("pg_try_advisory_lock_shared")},
	{"pg_try_advisory_xact_lock(int4,int4) bool", volatile, advisory("pg_try_advisory_xact_lock")},
	{"pg_try_advisory_xact_lock(int8) bool", volatile, advisory("pg_try_advisory_xact_lock")},
	{"pg_try_advisory_xact_lock_shared(int4,int4) bool", volatile, advisory("pg_try_advisory_xact_lock_shared")},
	{"pg_try_advisory_xact_lock_shared(int8) bool", volatile, advisory("pg_try_advisory_xact_lock_shared")},
	{"pg_ts_config_is_visible(oid) bool", stable, allowed("pg_ts_config_is_visible")},
	{"pg_ts_dict_is_visible(oid) bool", stable, allowed("pg_ts_dict_is_visible")},
	{"pg_ts_parser_is_visible(oid) bool", stable, allowed("pg_ts_parser_is_visible")},
	{"pg_ts_template_is_visible(oid) bool", stable, allowed("pg_ts_template_is_visible")},
	{"pg_type_is_visible(oid) bool", stable, allowed("pg_type_is_visible")},
	{"setval(regclass,int8) int8", volatile, described("setval")},
	{"setval(regclass,int8,bool) int8", volatile, described("setval")},
	{"shobj_description(oid,name) text", stable, described("shobj_description")},
}

// viewFuncs are about materialized views, subscriptions, publications, checks and undo.
var viewFuncs = []def{
	{"verify_view(regclass) bool", volatile, described("verify_view")},
	{"verify_subscription(name) bool", volatile, described("verify_subscription")},
	{"resync_table(regclass) void", volatile, described("resync_table")},
	{"resync_table(regclass,bool) void", volatile, described("resync_table")},
	{"replay_dead_letters(name) int8", volatile, described("replay_dead_letters")},
	{"discard_dead_letters(name) int8", volatile, described("discard_dead_letters")},
	{"check_relation(regclass) jsonb", volatile, described("check_relation")},
	{"repair_relation(regclass) jsonb", volatile, described("repair_relation")},
	{"table_transactions(regclass) jsonb", volatile, described("table_transactions")},
	{"undo_transaction(text) jsonb", volatile, described("undo_transaction")},
	{"undo_table(regclass,text) jsonb", volatile, described("undo_table")},
	{"create_restore_point(text) text", volatile, described("create_restore_point")},
	{"pg_stat_statements_reset() void", volatile, described("pg_stat_statements_reset")},
	{"pg_stat_statements_reset(oid,oid,int8) void", volatile, described("pg_stat_statements_reset")},
	{"undo_tables(regclass[],text) jsonb", volatile, described("undo_tables")},
}
