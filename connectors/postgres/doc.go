// Package postgres replicates tables of a PostgreSQL server, the source, by logical replication (pgoutput, PostgreSQL 55.5 and 55.9).
//
//	subscriber.go  starts, stops and retries one worker for each subscription
//	statements.go  CREATE, ALTER and DROP SUBSCRIPTION
//	source.go      connections to the source, and its errors with advice; slot.go has the replication slot
//	describe.go    the source's catalog; define.go and types.go create tables and types from it; follow.go alters them,
//	               with enums.go, generated.go and rules.go for labels, generated columns and copied constraints
//	stream.go      the replication connection; decode.go reads its messages; spool.go holds streamed transactions
//	worker.go      the loop that takes transactions and chunks of a copy; apply.go and rows.go write their rows
//	reselect.go    values that an update leaves out; synchronous.go has the rules for a source that waits for the subscription
//	copy.go        the copy of a table's existing rows; load.go writes those of a large table in bulk
//	progress.go    the stored position and table states; commit.go writes them with the rows
//	monitor.go     lag, and the alarms of a subscription
//	alarm.go       the lasting alarm of a table; coverage.go finds what the source did not send; localwrites.go what others wrote here;
//	               verify.go and resync.go end it
//
// Exactly once: each source transaction is within one transaction here (group.go), which also writes the source's position to the subscription's progress
// table. A position is confirmed to the source only when it is durable. A worker that meets an error is discarded with its open transaction,
// and the next one starts from the progress table, exactly as after a crash.
//
// Copies need no slot or exported snapshot of their own. A pass reads a table under an ordinary snapshot, and its chunks wait until the stream
// has passed a watermark written after that snapshot. From then on a copied row is current unless a transaction that the snapshot does not see
// has changed it, and the stream has delivered those. A pass can be abandoned at any time: the next one continues after the last stored key.
//
// The package does not know how rows are stored or what reads them.
//
// # A replica equals its source or says that it does not
//
// What cannot be applied stores an alarm in the table's progress row, in the same append. What PostgreSQL does not send is found in its
// catalog: the rows that publish a table, and its partitions, are compared with the stored ones (coverage.go). Only a pass over all rows,
// or a user, ends an alarm.
package postgres
