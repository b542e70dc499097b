// Package expr holds SQL's scalar expressions: the typed tree, PostgreSQL's functions, operators, casts and the rules
// that choose between overloads, and evaluation over a row.
//
// The tree is the meeting point of three executors: the row executor evaluates it here, sql/ivm evaluates it over Arrow
// columns, sql/duck writes it as DuckDB SQL where DuckDB gives PostgreSQL's answer. One tree, one answer: a differential
// test compares them with each other and with PostgreSQL.
//
// Algorithms that need neither the tree nor a Ctx are packages below this one: calendar, formatting, elementary, charset and rawcipher.
// The signatures of their functions are declared here, with all others.
//
// The package deliberately knows no relation, no plan (a subquery is an opaque Subplan) and no session beyond Env.
//
// # Functions are compared with PostgreSQL's
//
// TestAgainstPostgres in sql/expr calls every function, operator, aggregate and cast that both have with edge values, and lists the
// deliberate differences. Regular expressions have their own matcher (internal/regex), because no Go library divides a match among groups
// as PostgreSQL does.
package expr
