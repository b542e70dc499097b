// Package schemachange executes definitions: it checks the stored rows against a plan of sql/bind/ddl, assigns ids, and adds
// catalog records to the transaction. It also creates, changes and drops topics for Kafka's clients.
//
// Each session has a Changer, which holds the uncommitted definitions of its transaction. definer.add is the only way to add a
// record to a transaction. It takes the record's locks, and fails with ErrStale if the statement's plan is older than they are (locks.go).
//
// create.go, drop.go and rewrite.go cover relations; replace.go and view.go materialized views; declaration.go, topicname.go,
// takeover.go and keeptopic.go the topics under relations; dependents.go what any statement means for the views. Each other file covers one kind of object.
//
// The package deliberately knows no connection and no executor. It sees its session through Session.
//
// # A definition locks what its records touch
//
// Each catalog record takes the locks of its object, of its new names and of what it depends on (locks.go), so no statement keeps a list. A
// statement is planned without locks, and starts again if one of them was held by a commit that its plan has not seen.
//
// # Creating a topic waits for no transaction
//
// DDL holds its locks until its transaction ends. A producer's new topic takes none (newtopics.go): ids come from one counter, commits of
// definitions take turns, and a transaction that wanted the same name ends with 40001.
//
// # A repair is a definition
//
// repair_relation gives an index a new id, or a table or view another generation. The rebuild is then in the log, so a crash repeats it and
// every member makes it.
package schemachange
