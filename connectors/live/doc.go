// Package live keeps the results of arbitrary queries up to date for subscribers. connectors/feed serves the queries that need no state.
//
// The Hub has one group for each query. Queries that differ only in their arguments, which are the values of their parameters, share a group.
// A result is the query's rows for one set of arguments, and a Subscription is one subscriber of a result. The group's goroutine moves from
// one published version of the database to a later one, and computes all its results with one circuit of incremental operators. A result that
// the circuit cannot compute is outside it, and is computed by running the whole query again. A Connection sends the changes of one client's
// subscriptions as frames, which are the messages of package feed.
//
//	hub.go           finds or starts the group of a query, within the limits of the role
//	memory.go        counts circuits and results against those limits
//	group.go         one query: follows the published versions, and publishes what has changed
//	compute.go       decides which results the group's circuit computes, and runs the query again for the others
//	circuit.go       the temporary circuit, which joins the query with a relation of arguments (sql/parametric)
//	evict.go         moves the state of a circuit to disk
//	keys.go          gives a circuit only the events of the keys that its results name
//	result.go        the rows for one set of arguments, and their digest
//	subscription.go  one subscriber of a result: its snapshot, tokens and queue
//	message.go       the frames that bring a subscriber to a Position
//	unsent.go        bounds the changes that wait for slow subscribers
//	connection.go    sends several subscriptions at the same Positions
//
// A fault is a row on which the query fails. A subscriber never sees the error of a circuit's fault, which might quote another subscriber's
// row. Faults are retracted with their rows, so the group finds the arguments that cause a fault by retracting and adding arguments. It then
// runs the query for those arguments in the subscriber's own session, which yields the rows or the error that SELECT would.
//
// A query whose functions need a session has no circuit. A run of such a query reads one version, in its functions too, and reports the
// relations that the functions have read. The run is repeated when one of those relations, one of the query's own relations or the catalog
// has changed. It is also repeated about once a second if the result depends on the time, or on something whose changes are not tracked.
//
// A subscriber resumes with a token, which is a Position and the digest (a hash) of the subscriber's rows. Nothing is stored for a resume.
// The digest must match the present result, or the result of the query as of the Position; otherwise the subscriber gets must_resnapshot. For
// a user of an identity provider, the past is read only if the token has that user's signature.
//
// The package deliberately knows no protocol.
package live
