// Package version is what a statement reads: one Position and the snapshots of every store at it.
//
// The runner publishes a Version after each tick through a views.Latest; a statement acquires one, reads everything it
// names from it, and releases it. A Version has all tables and streams at once. Each materialized view is added when it
// has reached the Version's Position, so a statement waits for the views that it reads.
//
// The package deliberately does not know what creates or reads versions.
package version
