// Package plpgsql parses the body of a routine into a Program: PL/pgSQL (PostgreSQL 43), or the list of statements of a function in SQL.
//
// Every expression, type name and SQL statement goes through sql/parse, and so through its bounds and PostgreSQL's grammar. Only the
// control structures around them are parsed here. pg_query has a parser for those too, but its result cannot be executed: it omits the
// block of each variable, aliases, and the variable of RETURN NEXT.
//
// The package deliberately resolves no name but those of variables and labels.
package plpgsql
