// Package route runs queries: it chooses the executor, takes the version that the session must see, and gives the executors
// their rows from the stores, with the transaction's own changes over them.
//
// There are four lifetimes. Stores belongs to the server, a Route to a prepared query, a Reader to a session, and a Frame to
// one running statement. choose.go decides between the row executor and DuckDB, and delegate.go passes parts of a plan to
// DuckDB. source.go is what the row executor reads, analytic.go and image.go what DuckDB reads, and past.go reads the past.
//
// The package deliberately knows no SQL text, no privilege and no write. It sees its session through Session and Statement.
//
// # Subqueries of a write share its snapshot
//
// Those in RETURNING, ON CONFLICT and MERGE form a plan that stays open beside the statement's source (deferred.go), and are evaluated for
// each row that needs them.
//
// # Time of a statement
//
// Tables alone through the row executor: every commit that SQL has acknowledged, and the produced records that are applied. Through DuckDB:
// a version at or after the durable end when the statement began. With a view: one version at or after the session's Position. With
// miracledb.read = latest all of them wait for the durable end. EXPLAIN prints route and reason.
//
// # A plan and its rows are of one definition
//
// The catalog shows the definitions of an append all at once, before the stores have it. So a query waits until the heap has its relations'
// definitions, fixes the state that it reads, and then checks that none has changed (definitions.go). If one has, and the statement has
// written nothing, it is planned again.
package route
