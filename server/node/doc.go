// Package node is the composition root: it opens every part of a server in the right order, wires them, runs them and
// closes them.
//
//	log → tables' heap, views' heap, columnar → catalog, runner → sequencer, sessions → listeners
//
// Open recovers and starts nothing; Run owns every goroutine; Close releases the files. Run stops in the opposite order: first the
// listeners (clients are notified), then what follows the log, last the log itself, so that what was accepted is finished.
//
// Each way to run a node is a type that implements mode (mode.go), and chooseMode decides once:
//
//	single         single.go          the log is in the data directory
//	raftMember     members.go         the same, replicated; clone.go copies a snapshot to a member that is new or far behind
//	kafkaWriter    kafkawriter.go     the log is in a Kafka cluster; overkafka.go and lacks.go serve all three such modes
//	kafkaFollower  kafkawriter.go     a read replica of a kafkaWriter
//	kafkaShard     shards.go          one shard of a sharded cluster; shardstatus.go exchanges reports between shards
//	restoredShard  restoredshards.go  the read-only backup of a shard
//
// The other files depend only on the mode's traits and parts, and a test in internal/tidy keeps it so.
//
// What writes or serves clients lives for one term (roles.go), and is opened again when the node's role changes. replica.go knows how far a
// follower is behind, and forward.go takes a follower's own records to the leader.
//
// This is where the pieces that may not know each other meet: the runner's functions that compile SQL, the sequencer's
// admission hooks on topics, the Kafka server's catalog. It is also where errors end: below it they are returned, here
// they are logged.
//
// # The tables' block cache borrows unused memory
//
// The loan follows the resident size of the process, so no other part has to ask for its share. A recall empties the whole cache, because
// evicting scattered blocks would free few pages.
//
// # A full disk keeps a reserve
//
// The reserve is for the stores that are computed from the log, and for appends that free space (log.Append.Reserve). The catalog records
// of a commit decide whether it is one, not its statements. A store waits for space where it cannot fail, and never repeats a sync.
// TRUNCATE without room gives the table a successor over a new topic (sql/schemachange/fulldisk.go).
//
// # One memory budget
//
// budget.go divides --memory. Caches and buffers get fixed sizes. Views share one limit.Pool, and queries and transactions another, so a
// query never stops a view. When a pool is short, its larger holders spill or fail. Catalog snapshots share persistent maps.
//
// # The first version
//
// Each start appends an event to __time: from then on there is a version to read, even of an empty database.
package node
