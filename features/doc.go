// Package features holds the optional parts of the product: each is a package below this one (features/i18n,
// features/dicom...) that adds SQL functions, or a middleware for the HTTP listener, or both, and that one commit can delete.
//
// # SQL functions
//
// A function is an entry of the registry of sql/expr (registry.go): a signature as PostgreSQL writes it, its traits
// (strict and immutable unless said otherwise), and a Go function over row.Value. From the entry alone the planner resolves
// calls and overloads, pg_proc and psql's \df list it, the row executor and materialized views compute it.
// sql/duck says in its rules which functions DuckDB answers as PostgreSQL does; a query that calls any other runs in the
// row executor, so a feature needs to say nothing there.
//
// A function that needs the schema or rows runs a query by Ctx.Env.Query and says so in its entry (Queries): the engine keeps
// the query read-only, at the version that the statement reads, and within its cancellation.
//
// The registry is complete when main begins: prepared statements, views and executors read it without a lock. A feature
// therefore calls expr.Register from the init of its package, and is linked in or not; it cannot come later. It gives its
// functions a range of OIDs of its own, so that deleting it changes no other. sql/expr/feature.go names the functions of all
// features, so that a program without one says which feature a function belongs to.
//
// A function that is about records rather than rows, or keeps files, asks its Ctx.Env for expr.LogEnv. Files that must be equal on the members
// of a cluster are kept so by the feature's Member function.
//
// # Middleware
//
// The HTTP listener serves an http.Handler that server/node builds (listeners.go). A middleware is a func(http.Handler) http.Handler that
// server/node puts around it.
//
// # Commands
//
// A command appears under `miracledb` once the feature's init has called AddCommand.
//
// # Linking and deleting
//
// Only cmd/miracledb imports a feature with functions, for its init (import _); only server/node imports one with a middleware. Nothing
// else may: internal/tidy places features in the layer of the connectors, below server/node, and no connector may import a feature. To
// delete a feature is to delete its directory and that one import line; what its functions were used for then fails with "function ...
// does not exist" (42883), as any unknown function does.
//
// A feature has its own tests, its dependencies are named in docs/internals/dependencies.md with it, and a stored view that calls
// its functions names them as text, so that data outlives the feature.
package features
