// Package outputname derives the name of a result column without an alias from its parse tree, by PostgreSQL's rules.
//
// The package deliberately knows no catalog and no scope: the name depends on the syntax alone.
package outputname
