// Package ddl analyzes definitions and maintenance commands: CREATE, ALTER, DROP, GRANT, COMMENT, VACUUM and the like. The result
// describes the objects as they are to be, without ids. sql/schemachange executes it.
//
// Analyze is the only entry point; bind calls it through bind.Options.Definitions. Names, expressions and queries inside a
// definition are checked through bind.Binder. Each other file covers one kind of object or statement.
//
// The package deliberately reads no rows and takes no locks.
package ddl
