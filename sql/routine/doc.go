// Package routine runs the functions, procedures and trigger functions that users write in SQL and PL/pgSQL.
//
// The interpreter owns variables and control flow. A Host binds and runs the SQL in a body, and there are two:
//
//   - A session (sql/session) runs anything, in its transaction and with its privileges.
//   - The sealed host (sql/bind) serves materialized views, indexes, generated columns and checks. It has no tables, clock or settings,
//     and counts steps instead of time, so a call ends alike on every replica and in every replay.
//
// Variables are the parameters of the statements that name them. An expression without FROM and subqueries is compiled to a closure, and
// needs no executor. Plans are kept in the Scope of the host until a definition, the role or the search path changes.
//
// The package deliberately resolves no name of the catalog, and does not know when triggers fire.
package routine
