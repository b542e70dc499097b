// Package live keeps the results of arbitrary queries up to date for subscribers. connectors/feed serves the queries that need no state.
//
//	hub.go           finds or starts the group of a query, within the limits of the role
//	memory.go        counts circuits and results against those limits
//	group.go         one query: follows the published versions, and publishes what has changed
//	compute.go       decides which results the group's circuit computes, and runs the query again for the others
//	circuit.go       the temporary circuit, which joins the query with a relation of arguments (sql/parametric)
//	evict.go         moves the state of a circuit to disk
//	keys.go          gives a circuit only the events of the keys that its results name
//	result.go        the rows for one set of arguments, and their digest
//	subscription.go  one subscriber of a result: its snapshot, tokens and frames
//	unsent.go        bounds the changes that wait for slow subscribers
//	connection.go    sends several subscriptions at the same Positions
//
// A subscriber never sees a circuit's data error, which might quote another subscriber's row. Faults are retracted with their rows, so the group
// finds the arguments that cause a fault by retracting and adding arguments. It then runs the query for those arguments in the subscriber's own
// session, which yields the rows or the error of SELECT.
//
// A query whose functions need a session has no circuit either. Such a run reads one version, in its functions too, and reports the relations
// that they have read. It is repeated only when one of those, one of its own or the catalog has changed.
//
// A token is a Position and the digest of the subscriber's rows. Nothing is stored for a resume: the digest is that of the present result, or of
// the query as of the Position, or else the subscriber gets must_resnapshot. The past is read for a user of an identity provider only if the token
// has that user's signature.
//
// The package deliberately knows no protocol.
package live
