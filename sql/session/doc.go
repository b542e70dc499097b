// Package session holds the state of one client's connection to the database: its role, settings, transaction, prepared statements and
// cursors. It plans statements with sql/bind, runs queries through sql/route and DDL through sql/schemachange, and executes DML itself with
// the help of sql/write.
//
//	open.go, identity.go   how a session starts, and which role it acts as
//	prepare.go             planning, with plans cached by text, role and catalog snapshot
//	execute.go, frame.go   the dispatch of one statement, and its state while it runs
//	dml.go, merge.go, load.go, rowsecurity.go   INSERT, UPDATE, DELETE, MERGE, COPY and TRUNCATE
//	query.go, definitions.go, admin.go   the adapters through which sql/route, sql/schemachange and sql/admin call the session
//	transaction.go         transaction control statements, and the transaction's modes
//	nested.go              read-only queries that functions run
//	cursor.go, changes.go, live.go   cursors, the function changes(), and subscriptions to queries
//	counter.go, sequence.go   the values of sequences
//	standby.go             which statements a follower refuses, and how current its answers must be
//	advisory.go, tablelocks.go   advisory locks and table locks
//
// Every commit is an append to the log. A background task, the applier, then writes its rows to the heap, the store of the tables' rows. A
// small commit is acknowledged once it is durable in the log, and a statement that reads its tables waits until the heap has it.
//
// A query that names a materialized view reads a version: a consistent snapshot of all relations at one Position of the log. The version is at
// or after the session's read position. That position advances with the session's own commits and with every version that it reads, so the
// session finds its own writes in the views, and never reads an older version than before.
//
// The package deliberately knows no wire protocol.
//
// # Sequences advance without changing the catalog
//
// A sequence is a relation, but its values come from a counter in memory (counter.go). Values are reserved in blocks: before the first value
// of a block is used, a record in the topic __catalog says that the block is in use. That record changes no definition, so cached plans stay
// valid. RESTART gives the sequence a new counter, so a rollback finds the old counter unchanged. With --table-log-retention, compaction keeps
// only the newest of each counter's old records.
//
// # A write by primary key reads its row once
//
// Under READ COMMITTED, an UPDATE or DELETE by primary key locks the row and changes its newest version, without running a query (bykey.go). If
// it would have to wait or finds no row, or if triggers, policies or subqueries are involved, the general path runs instead, so lock waits have
// one implementation. The commit passes the replaced row on to the applier, which then need not read it again. The applier does read it if DDL or a
// Kafka producer, which takes no row locks, may have changed the row since the transaction began (sql/txn/attached.go).
//
// # No table is served during its recovery
//
// Until the tables have applied the whole log, Database opens no session and the log accepts no record from a producer. The code of a protocol
// therefore cannot forget to wait. From then on, a single node serves clients while its materialized views catch up.
//
// # One function opens sessions
//
// newSession (open.go) logs a role in and applies its default settings, for every protocol. An HTTP route that needs no session still gets its
// sql.Caller from that function. SET, set_config, startup parameters and role defaults pass the same check before they change a session's role.
// TestPrivileges in server/node/tests/access takes routes, MCP tools, Kafka requests and functions from their registries. It fails for any that
// has no access rule, and calls each as a role without privileges.
package session
