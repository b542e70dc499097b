// Package session is one client's conversation with the database: its identity, settings, transaction, prepared statements
// and cursors. It plans statements with sql/bind, runs queries through sql/route and definitions through sql/schemachange,
// and executes DML itself on sql/write.
//
//	open.go, identity.go   how a session starts, and which role it acts as
//	prepare.go             text to plan, cached by text, role and catalog snapshot
//	execute.go, frame.go   one statement: its dispatch and its own state
//	dml.go, merge.go, load.go, rowsecurity.go   INSERT, UPDATE, DELETE, MERGE, COPY and TRUNCATE
//	query.go, definitions.go, admin.go   the session as sql/route, sql/schemachange and sql/admin see it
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
//
// # Sequences move without the catalog
//
// A sequence is a relation, but its values come from a counter in memory (counter.go). Values are reserved in blocks: before the first value
// of a block is used, a record in __catalog says that the block is in use. That record is not a new version of a definition, so plans stay
// valid. RESTART gives the sequence a new counter, so a rollback finds the old counter unchanged. With --table-log-retention, compaction
// keeps only the newest old record of each counter.
//
// # A write by primary key reads its row once
//
// Under READ COMMITTED it locks the row and changes the newest version, without a query (bykey.go). If it would have to wait or finds no
// row, or if triggers, policies or subqueries are involved, the general path runs instead, so waits have one implementation. The replaced
// row travels with the commit to the applier, unless a produced record or a definition came between (sql/txn/attached.go).
//
// # No table is served during its recovery
//
// session.Database opens no session and the log admits no produced record until the tables have the whole log, so a listener cannot forget
// to wait. A single node then serves while its views catch up.
//
// # One function opens sessions
//
// newSession (open.go) logs a role in and applies its defaults for every protocol. An HTTP route that needs no session gets a sql.Caller from
// it. SET, set_config, startup parameters and role defaults pass the same check before they change a session's role. TestPrivileges in
// server/node/tests/access takes routes, MCP tools, Kafka requests and functions from their registries, fails for any that has no rule, and
// calls each as a role without privileges.
package session
