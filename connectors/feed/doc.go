// Package feed reports what changes in a relation, or in the result of a query over one. Subscriptions of all protocols are built on it.
//
//	s, err := f.Open(ctx, feed.Request{Relation: "orders", Snapshot: true})
//	err = s.Run(ctx, func(batches ...*feed.Batch) error { return write(batches, format) })
//
// At each token that it receives, a subscriber either has exactly the rows that SELECT would return, or is told that it has not. A token is
// the text from which a subscriber resumes. Three things ensure this:
//
//   - A reader (reader.go) returns the rows that were stored: those of tables and views from the heap's undo records, and those of streams
//     and append-only views from the column store. The log is read for a raw topic, whose rows are its records.
//   - A definition (definition.go) is a user's query under one state of the catalog and the settings. A token from an earlier definition
//     gets must_resnapshot, and each write first checks that the definition and the user's privileges still hold.
//   - A token (token.go) is a Position between two spans. A span is a snapshot, or the changes between two Positions. Inside a span the
//     token names the span and the number of its rows that were sent, and a resume reads the same span again and leaves those rows out. In
//     a keyed stream it names the last event instead. The tokens of an identity provider's user are signed where rows can change,
//     because any other token would let that user read the past.
//
// Changes are read once for all subscribers of a definition, and encoded once in each protocol's format. A channel (channel.go) follows the
// published versions and keeps the newest batches. A subscriber that is behind those batches reads the difference by itself (catchup.go). All
// batches count towards one share of memory (memory.go), beyond which long rows go to temporary files (large.go). Reads wait for their
// working memory (admission.go).
//
// A follower is a subscriber that only follows new events and keeps no copy of the rows (Request.Follow). It is unrelated to a follower in a
// cluster.
//
// Feed.Changes (changes.go) reads the same stores for connectors/bus. It returns typed rows, and each transaction's change of a row
// separately. Feed.NetChanges (net.go) pairs and orders them by the key that a consumer uses, and checks that it is unique (key.go).
//
// The package deliberately knows no protocol, and no SQL: a Query is planned elsewhere.
package feed
