// Package node is the composition root: it opens every part of a server in the right order, wires them, runs them and
// closes them.
//
//	log → tables' heap, views' heap, columnar → catalog, runner → sequencer, sessions → listeners
//
// Open recovers and starts nothing; Run owns every goroutine; Close releases the files. Run stops in the opposite order: first the
// listeners (clients are notified), then what follows the log, last the log itself, so that what was accepted is finished.
//
// Each way to run a node is a package that implements mode.Mode, and chooseMode (mode.go) decides once:
//
//	single      the log is in the data directory
//	raftmember  the same, replicated
//	overkafka   the log is in a Kafka cluster: its only writer, a read replica, or one shard
//	shardset    the read-only backup of a shard, and what all shards share
//
// mode.go gives each mode the options that it needs. The other files depend only on the mode's Traits and Parts, and a test in internal/tidy
// keeps it so. No package below this one imports it, except those of tests.
//
// Everything that writes or serves clients lives for one term: a period in which the node leads, or in which it follows (roles.go). It is
// opened again when the node's role changes. The package replica knows how far a follower is behind, and forward.go sends the records that
// a follower itself writes, such as audit events, to the leader.
//
// This package connects the pieces that may not import each other: the runner's functions that compile SQL, the sequencer's admission hooks
// on topics, and the Kafka server's catalog. It is also where errors end: lower layers return them, and here they are logged.
//
// # A full disk keeps a reserve
//
// The reserve is for the stores that are computed from the log, and for appends that free space (log.Append.Reserve). Whether a commit
// frees space is decided from its catalog records, not from its statements. A store waits for space where it must not fail, and never
// repeats a sync. On a full disk, TRUNCATE replaces the table by a successor over a new topic (sql/schemachange/fulldisk.go).
//
// # The first version
//
// Each start of a node that leads appends an event to the topic __time. From then on there is a version to read, even in an empty database.
package node
