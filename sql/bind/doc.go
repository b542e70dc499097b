// Package bind turns a parsed query, DML or session statement into a plan: it resolves names against one catalog snapshot,
// derives types by PostgreSQL's rules, writes out every implicit cast, applies row-level security and checks privileges.
//
// Analyze is a pure function of the parse tree and its Options. It reads no data and no clock, so a plan may be cached by
// text, role, search path and catalog snapshot. Definitions are analyzed by sql/bind/ddl, which sees this package through Binder.
//
// dispatch.go starts at a statement, query.go at a query, and expression.go at an expression. coerce.go gives values their
// types, place.go says what is allowed where, and rights.go collects the privileges that a statement needs. text.go binds
// the expressions that the catalog stores as text; viewtext.go and follow.go write and rewrite the stored queries of views.
//
// To "check" a part of a statement is to bind it: to resolve its names and types, and to return its plan or an error. A location (loc) is
// a byte offset in the text, or -1 if it is unknown. A position (pos) counts characters, as errors do.
//
// What needs no scope and no catalog is in the packages outputname, rowpattern and textedit below this one.
//
// The package deliberately does not choose an executor, and no executor imports it.
//
// # Only the binder knows collations
//
// The binder derives each expression's collation (collation.go), and writes what depends on one with functions that take the collation as
// an argument (collated.go). DuckDB and indexes do not know those functions, so they cannot answer in byte order.
//
// # Only the binder knows encrypted values
//
// Encrypted values are bytea. encrypted.go follows them through a plan and refuses to compare them, or checks the values of a column that
// may hold some.
//
// # A plan belongs to a role
//
// sql/bind collects what a statement needs of each relation while it resolves names, and returns no plan when the role lacks it
// (rights.go); sessions keep plans by role, so running one needs no check, and superusers share theirs. Roles are properties of the log,
// and grants and policies are stored with the objects in the catalog. A policy is a filter right above its scan (plan.Secured) below which
// nothing else is computed. Requests that are not statements ask auth.Guard.
package bind
