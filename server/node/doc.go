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
// What writes or serves clients lives for one term (roles.go), and is opened again when the node's role changes. The package replica knows how far a
// follower is behind, and forward.go takes a follower's own records to the leader.
//
// This is where the pieces that may not know each other meet: the runner's functions that compile SQL, the sequencer's
// admission hooks on topics, the Kafka server's catalog. It is also where errors end: below it they are returned, here
// they are logged.
//
// # A full disk keeps a reserve
//
// The reserve is for the stores that are computed from the log, and for appends that free space (log.Append.Reserve). The catalog records
// of a commit decide whether it is one, not its statements. A store waits for space where it cannot fail, and never repeats a sync.
// TRUNCATE without room gives the table a successor over a new topic (sql/schemachange/fulldisk.go).
//
// # The first version
//
// Each start appends an event to __time: from then on there is a version to read, even of an empty database.
package node
