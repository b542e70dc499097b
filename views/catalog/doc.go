// Package catalog stores the definitions of relations and other objects as of each Position, and resolves their names.
//
// The catalog is a topic (log.CatalogTopic), keyed by "<object id>/<version>". A Catalog applies its
// records in log order, like any other view, and publishes an immutable Snapshot after each. A record carries two
// independent parts: "topic", which the log itself reads to create or drop the topic, and "relation" or "namespace",
// which are read here; so CREATE TABLE, its topic and the first rows can be one append.
//
// Every version of an existing object is kept. A Collector finds the dropped objects that nothing needs any more, and a Prune record
// replaces their records.
//
// Ids are never reused: the next one follows the highest ever seen, dropped objects included.
//
// The package deliberately does not know SQL text: queries, defaults and checks are stored as text, and sql compiles them.
//
// # A row.Type refers to one version of its enum
//
// A catalog snapshot binds each definition to that snapshot's version of the enum (enums.go), so a rollback needs no extra code. A circuit
// or cursor that meets a label which was added later finds it in the newest committed version. Arrow columns, constant defaults and the
// plans of circuits refer to a label by a stored name that a rename does not change. A rename rewrites the SQL texts that contain the label
// (sql/bind/typeuses.go).
//
// # An enum's value is a number
//
// The numbers are in the order of the labels, so rows, indexes, circuits and DuckDB treat an enum as any number, and only the text form
// needs the label. A domain's constraints are copied into the definition of each column that uses it.
//
// # A database is a scope of names
//
// Relations and schemas record their database's id, and a session sees a snapshot of the catalog in which names resolve within its
// database. The log, the stores and the ids are shared, so the applier, the views and backups know nothing of databases.
package catalog
