// Package route runs queries: it chooses the executor, takes the version that the session must see, and gives the executors
// their rows from the stores, with the transaction's own changes over them.
//
// There are four lifetimes. Stores belongs to the server, a Route to a prepared query, a Reader to a session, and a Frame to
// one running statement. choose.go decides between the row executor and DuckDB, and delegate.go passes parts of a plan to
// DuckDB. source.go is what the row executor reads, analytic.go and image.go what DuckDB reads, and past.go reads the past.
//
// The package deliberately knows no SQL text, no privilege and no write. It sees its session through Session and Statement.
package route
