package worker

import (
	"fmt"
	"strings"
)

// optimizers is the allow-list of DuckDB's optimizer passes. Any other is disabled, also one that a later DuckDB adds.
//
// Of DuckDB 1.5, these are left out because they have returned wrong rows:
//
//	top_n_window_elimination  turns row_number() = 1 into arg_min_nulls_last, which loses its order at a NULL
//	common_subplan            confuses the columns of two similar joins (duckdb/duckdb#25819, #24624)
//	row_group_pruner          skips rows under OFFSET and beside NULLs (duckdb/duckdb#22656, #20823)
//	window_self_join          fails on nested windows (duckdb/duckdb#22791)
//
// The others that are left out rewrite SQL which the translator does not write, or gain nothing in the benchmarks.
var optimizers = []string{
	"expression_rewriter", "filter_pullup", "filter_pushdown", "empty_result_pullup", "cte_filter_pusher", "in_clause", "join_order",
	"deliminator", "unused_columns", "statistics_propagation", "common_subexpressions", "common_aggregate", "column_lifetime",
	"limit_pushdown", "top_n", "build_side_probe_side", "compressed_materialization", "reorder_filter", "join_filter_pushdown",
	"late_materialization", "cte_inlining",
}

// disableOptimizers returns the statements that disable the passes which are not allowed.
func disableOptimizers() string {
	return fmt.Sprintf("SET VARIABLE others = (SELECT string_agg(name, ',') FROM duckdb_optimizers() WHERE name NOT IN ('%s')); "+
		"SET GLOBAL disabled_optimizers = getvariable('others')", strings.Join(optimizers, "', '"))
}
