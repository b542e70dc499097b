// Package route runs queries. It chooses the executor, acquires the version that the session must see, and gives the executors their rows
// from the stores, overlaid with the transaction's own changes. A version is the state of all stores at one Position of the log. A query that
// reads only tables usually needs none, and reads the newest rows of their heap.
//
// There are four lifetimes. Stores belongs to the server, a Route to a prepared query, a Reader to a session, and a Frame to
// one running statement. choose.go decides between the row executor and DuckDB, and delegate.go passes parts of a plan to
// DuckDB. source.go is what the row executor reads, analytic.go and image.go what DuckDB reads, and past.go reads the past.
//
// The package deliberately knows no SQL text, no privilege and no write. It sees its session through Session and Statement.
//
// # Subqueries of a write share its snapshot
//
// The subqueries in RETURNING, ON CONFLICT and MERGE form a plan that stays open beside the statement's source (deferred.go). They are
// evaluated for each row that needs them.
//
// # What a statement sees
//
// Under READ COMMITTED, a query of tables alone in the row executor waits for their acknowledged commits and records. Any other query reads one
// version at or after the durable end of the log when the statement began. With miracledb.read = session it does not wait for produced records
// of tables, and reads materialized views at or after the session's Position; with stale it reads them where they are.
// EXPLAIN prints the route and the reason for it.
//
// # A plan and its rows have the same definitions
//
// The catalog shows the definitions of an append all at once, before the stores have it. So a query waits until the heap has its relations'
// definitions, fixes the state that it reads, and then checks that none has changed (definitions.go). If one has, and the statement has
// written nothing, it is planned again.
package route
