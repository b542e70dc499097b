// Package feed reports what changes in a relation, or in the result of a query over one. Subscriptions of all protocols are built on it.
//
//	s, err := f.Open(ctx, feed.Request{Relation: "orders", Snapshot: true})
//	err = s.Run(ctx, func(batches ...*feed.Batch) error { return write(batches, format) })
//
// A subscriber has the rows of SELECT at each of its tokens, or is told that it has not. Three things make it so:
//
//   - A reader (reader.go) returns the rows that were stored: those of tables and views from the heap's undo records, those of streams and
//     append-only views from the column store. Only a raw topic, whose rows are its records, is read from the log.
//   - A definition (definition.go) is one meaning of a user's query. A token from before it gets must_resnapshot, and each write first checks
//     that the definition and the user's privileges still hold.
//   - A token (token.go) is a Position or, inside a snapshot or a transaction, the span and the number of its rows that were sent. A resume reads
//     the same span again and leaves those rows out. In a keyed stream it names the last event instead.
//     The tokens of an identity provider's user are signed, because any other token would read the past.
//
// Changes are read once for all subscribers of a definition, and encoded once in each protocol's format. A channel (channel.go) follows the published
// versions and keeps the newest batches. A subscriber that is behind them reads the difference by itself (catchup.go). All batches and
// reads count towards one share of memory (memory.go).
//
// Feed.Changes (changes.go) reads the same stores for connectors/bus: typed rows, and every transaction's change of a row by itself.
//
// The package deliberately knows no protocol, and no SQL: a Query is planned elsewhere.
package feed
