// Package bind turns a parsed query, DML or session statement into a plan: it resolves names against one catalog snapshot,
// derives types by PostgreSQL's rules, writes out every implicit cast, applies row-level security and checks privileges.
//
// Analyze is a pure function of the parse tree and its Options. It reads no data and no clock, so a plan may be cached by
// text, role, search path and catalog snapshot. Definitions are analyzed by sql/bind/ddl, which sees this package through Binder.
//
// dispatch.go starts at a statement, query.go at a query, and expression.go at an expression. coerce.go gives values their
// types, place.go says what is allowed where, and rights.go collects the privileges that a statement needs. text.go binds
// the expressions that the catalog stores as text; viewtext.go and viewedit.go write and rewrite the stored queries of views.
//
// The package deliberately does not choose an executor, and no executor imports it.
package bind
