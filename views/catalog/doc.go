// Package catalog knows which relation has which shape at which Position: names → schemas.
//
// The catalog is a topic (log.CatalogTopic), keyed by "<object id>/<version>". A Catalog applies its
// records in log order, like any other view, and publishes an immutable Snapshot after each. A record carries two
// independent parts: "topic", which the log itself reads to create or drop the topic, and "relation" or "namespace",
// which are read here; so CREATE TABLE, its topic and the first rows can be one append.
//
// Every version of an existing object stays. A Collector finds the dropped objects that nothing needs, and a Prune replaces their records.
//
// Ids are never reused: the next one follows the highest ever seen, dropped objects included.
//
// The package deliberately does not know SQL text: queries, defaults and checks are stored as text and compiled above.
//
// # An enum travels in its row.Type
//
// A catalog snapshot binds each definition to its version of the enum (enums.go), so a rollback needs no code. A circuit or cursor that
// meets a label added later finds it in the newest committed version. Arrow columns, constant defaults and the plans of circuits spell a
// label by a stored name that a rename does not change; a rename rewrites the SQL texts that spell it (sql/bind/typeuses.go).
//
// # An enum's value is a number
//
// The number has the labels' order, so rows, indexes, circuits and DuckDB treat it as any number, and only texts need the label. A domain's
// rules are copied into each column's definition.
//
// # A database is a scope of names
//
// Relations and schemas note their database's id, and a session sees a snapshot of the catalog in which names mean its database. Log,
// stores and ids are shared, so applier, views and backups know nothing of it.
package catalog
