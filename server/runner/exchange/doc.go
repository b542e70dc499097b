// Package exchange carries the shards' partial results of views into the log. It runs on the writer, the one node of a sharded database
// that writes the log.
//
// A view over sharded streams has two stages. The first consists of parts, which each shard computes from its own partitions. The second
// combines the rows of the parts from tables of partial results.
//
// In each round the exchange asks one replica of each shard for the state of its views at one shared cut, a Position at which all nodes
// have a version. It announces the watermarks that follow from all partitions together (survey.go). It then commits the changes of the
// parts to the tables of partial results, with each view's progress (copy.go). A node computes the second stage from its own rows of those
// tables, so a replay needs no other node. A view that is slow to reach a cut is exchanged at that cut in a later round, together with its
// group (groups.go), and the other views continue meanwhile.
//
// The package keeps nothing that a failover could lose. A new writer compares all rows of each part with its table (part.go), and resumes
// an append-only part from the Position that the table records for it (append.go).
//
// It deliberately knows no query. sql/dist/DESIGN.md says how a view is divided.
package exchange
