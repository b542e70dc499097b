// Package feed tells what changes in a relation, or in the result of a query over one: it is what subscriptions of all doors are made of.
//
//	s, err := f.Open(ctx, feed.Request{Relation: "orders", Snapshot: true})
//	err = s.Run(ctx, func(b *feed.Batch) error { return write(b.Encoded(format)) })
//
// Changes are read once for all who listen to the same thing, and written once in each door's format. A channel (channel.go) follows the published
// versions, asks the stores what changed between two of them, and keeps the newest batches for its subscribers. Who reads slowly holds nothing:
// a subscriber that has fallen behind what the channel keeps reads the difference by itself, however many ticks lie between, and then goes on with the
// others. So does one that comes back with a token. Changes of tables and views come from the heap's undo records, those of streams and topics from
// the log.
//
// A token is a Position. The frames of one version carry the token of the version before but for the last, which carries the new one: resuming at any
// token that was seen loses nothing and never splits a transaction. A token older than what is kept gets must_resnapshot.
//
// Feed.Changes (changes.go) reads the same stores for connectors/bus: typed rows, and every transaction's change of a row by itself.
//
// The package deliberately knows no protocol, and no SQL: a Query is made by somebody else.
package feed
