// Package exchange commits the shards' partial results of views to the log. It runs on the writer, the one node of a sharded database that
// writes the log.
//
// A view over sharded streams has two stages. The first consists of internal views, called parts, which each shard computes from its own
// partitions. The parts' rows are stored in tables of partial results, and the second stage combines the rows of those tables.
//
// The package works in rounds. A round asks one replica of each shard for the state of its views at one shared cut, which is a Position at
// which all nodes have a snapshot. It announces in the log the watermarks that follow from all partitions together (survey.go). It then
// commits the changes of the parts to the tables of partial results, with each view's progress (copy.go). A node computes the second stage
// from its own rows of those tables, so a replay needs no other node. If a view is slow to reach a cut, a later round commits its results as
// of that cut, together with those of related views (groups.go). The other views continue meanwhile.
//
// The package keeps nothing that a failover could lose. A new writer compares all rows of each part with the stored rows (part.go), and
// resumes an append-only part from the Position that is stored with its rows (append.go).
//
// It deliberately knows no query. sql/dist/DESIGN.md says how a view is divided.
package exchange
