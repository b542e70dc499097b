// Package plan defines checked, fully typed statements and query plans, and how to traverse and print them. sql/bind creates
// plans, sql/optimize rewrites them, and all executors take the same tree.
//
// plan.go has the relational operators and nodes.go their methods. statement.go has the classes of statements; the statements
// are in dml.go, ddl.go, access.go, replication.go and control.go. walk.go, inspect.go and columns.go traverse and rewrite
// plans and expressions. implies.go decides whether one condition implies another, with the sets of valueset.go.
// cancel.go ends the planning of a canceled statement.
//
// The package deliberately knows no parse tree, no privilege and no executor.
//
// # Statements describe themselves
//
// Each statement says whether it writes, changes the catalog or takes a snapshot (plan.Statement), and does not compile otherwise. A
// running statement's state is in a frame of its own; sql/route and sql/schemachange see the session through an interface.
//
// # Time-series functions have one definition
//
// expr.Buckets divides time for the row executor, for DuckDB's SQL and for gap filling. The binder writes moving_avg, delta and candlestick
// as other aggregates. Only the row executor runs plan.GapFill: over DuckDB's groups in a query, and over each changed series in a view. An
// as-of join stays a lateral join in the plan, because the best way differs: an index or rows sorted once (plan.Seek), DuckDB's ASOF JOIN
// (plan.JoinSeeks), or an operator of a circuit.
package plan
