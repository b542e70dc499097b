// Package session is one client's conversation with the database: its identity, settings, transaction, prepared statements
// and cursors. It plans statements with sql/bind, runs queries through sql/route and definitions through sql/schemachange,
// and executes DML itself on sql/write.
//
//	open.go, identity.go   how a session starts, and which role it acts as
//	prepare.go             text to plan, cached by text, role and catalog snapshot
//	execute.go, frame.go   one statement: its dispatch and its own state
//	dml.go, merge.go, load.go, rowsecurity.go   INSERT, UPDATE, DELETE, MERGE, COPY and TRUNCATE
//	query.go, definitions.go   the session as sql/route and sql/schemachange see it
//	transaction.go         BEGIN to COMMIT, and the transaction's modes
//	nested.go              read-only queries that functions run
//	cursor.go, changes.go, live.go   cursors, changes() and subscriptions to queries
//	counter.go, sequence.go   the values of sequences
//	standby.go             what a follower refuses, and how new its answers must be
//	advisory.go, tablelocks.go   locks other than those of rows
//
// A small commit is acknowledged once it is durable; a statement that reads its tables waits until the heap has it. A query
// that names a materialized view reads one version at or after the session's Position, which its own commits and every
// version that it reads move forward.
//
// The package deliberately knows no wire protocol.
package session
