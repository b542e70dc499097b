// Package ingest converts between a relation's rows and its topic's records.
//
// A Codec belongs to one version of one relation. It decodes what Kafka clients have produced into typed rows: values as the relation's
// columns direct, and keys in any supported format. A record that cannot become a row is a fault, and is stored with the reason in
// t__rejected. An Encoder writes SQL's changes as records, with the canonical key unless the table's key_format asks for another. It also
// keeps the typed rows, so that a table's records need not be decoded again. A replay has only the records, and a stream's rows need their
// offsets, so Committed reads SQL's records back exactly, without applying any constraint or default.
//
// Avro and Protobuf values, and keys of any relation, name the schema that they were written with by an id (registered.go). The schema must
// have been registered before the append with which the record takes effect, or else the record is a fault. Waiting for a schema would block
// all relations, and make the result depend on timing. Rows that SQL writes are JSON, so relations of the other formats refuse SQL's rows
// (sql/bind) and accept only its deletes.
//
// A stream's columns may come from a record's key, headers, partition, offset and timestamp, and SQL writes them there (metadata.go).
//
// Retry produces rejected records again, and Propose writes a CREATE TABLE for a topic.
//
// Decoding is a function of the record, its place (partition, offset, timestamp, Position), the schemas registered before it, and the
// relation's version, and of nothing else: a replay gives the same rows and the same faults. Constraints that depend on other rows (UNIQUE,
// FOREIGN KEY) are checked by the applier (server/runner/apply), which has the rows of all earlier appends.
//
// The package deliberately knows no transaction and no store.
//
// # A replay trusts SQL and validates producers
//
// SQL validates its rows before the append, so a replay reads their records with ingest.Committed, which applies no rule. The append's
// transaction id distinguishes them from produced records, and no client can set it. For tables, the applier normally takes typed rows that
// travel with the append instead. A stream's rows need their offsets, so they are decoded, except that a COPY brings its columns. Those two
// paths must agree: the test server replays its log when it stops and compares relation digests (nodetest.CheckReplay).
//
// # One mapping, with a version
//
// internal/row/mapping turns JSON, Avro and Protobuf into rows by one set of rules; a format's reader only parses bytes. A definition names
// the version of the rules (catalog.Relation.Mapping): mapped.go has the current ones, and legacy.go has version 0. The first start of a
// release appends a definition with the newest version for each relation, and a replay reads earlier records by their own version. Rejected
// records are read again by producing copies of them (retry.go), so no reader of the log needs a rule for that.
//
// The values of a batch are read ahead in blocks, one field at a time (blocks.go). A block only accepts or declines a record, and the same
// rules read those that it declines, so it needs no version.
package ingest
