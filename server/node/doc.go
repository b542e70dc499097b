// Package node is the composition root: it opens every part of a server in the right order, wires them, runs them and
// closes them.
//
//	log → tables' heap, views' heap, columnar → catalog, runner → sequencer, sessions → listeners
//
// Open recovers and starts nothing; Run owns every goroutine; Close releases the files. Run stops in the opposite order: first the
// listeners (clients are notified), then what follows the log, last the log itself, so that what was accepted is finished.
//
// What writes or serves clients lives for one term (roles.go), and is opened again when the node's role changes. replica.go knows how far a
// follower is behind, and forward.go takes its own records to the leader. members.go joins a cluster, and clone.go copies a snapshot to
// a member that is new or far behind.
//
// This is where the pieces that may not know each other meet: the runner's functions that compile SQL, the sequencer's
// admission hooks on topics, the Kafka server's catalog. It is also where errors end: below it they are returned, here
// they are logged.
package node
