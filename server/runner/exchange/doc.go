// Package exchange carries the results of the shards into the log. It runs on the writer.
//
// In each round it asks one replica of each shard, at one shared cut, for the state of its views. It announces the watermarks that follow
// from all partitions together (survey.go), and commits the changes of the views' parts to the tables of partial results, with each view's
// progress (copy.go). A node computes the second stage of a view from its own rows of those tables, so a replay needs no other node.
// Views that are slow to reach a cut are exchanged at it in a later round, with their group (groups.go), and the others go on meanwhile.
//
// The package keeps nothing that a failover could lose: a new writer compares all rows of each part with its table (part.go), and goes on
// with an append-only part from the Position that the table has for it (append.go).
//
// It deliberately knows no query. sql/dist/DESIGN.md says how a view is divided.
package exchange
