// Package walsender is the publisher of PostgreSQL's logical replication. It keeps the replication slots, and sends the changes of
// publications in the format of pgoutput (PostgreSQL 55.9). sql/pgwire speaks the protocol around it, and sql/session checks the privileges.
//
// A slot (slots.go) is a Position up to which a subscriber has confirmed the changes. It is a record of log.SlotsTopic (ledger.go), so every
// member knows it, and keeps the history after it (holds.go). Nothing is queued: a stream (stream.go) reads the stores through package bus.
//
// A stream goes from one version of the database to the next, in rounds (round.go). Without materialized views, each append is a transaction.
// With them, a transaction ends where all of them have their complete results. Two streams of the same publications must choose the same
// ends, because PostgreSQL copies each table through a slot of its own, and then hands it over to the main stream at an LSN. A subscriber may
// also resume at any end after a crash. The members of a cluster agree on such Positions anyway. A single node records them in the log before
// it sends them, and its replay ends ticks there (cuts.go).
//
// No history leads across a rewrite, a swap of names or a new default. The relation is then sent again (resend.go): a table with a key as the
// difference of its rows, and anything else as TRUNCATE and all rows. Its changes before that are left out, so the whole round is one
// transaction.
//
// The package deliberately knows no sockets, and reads no log records but its own.
package walsender
