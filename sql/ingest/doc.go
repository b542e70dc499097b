// Package ingest converts between a relation's rows and its topic's records.
//
// A Codec belongs to one version of one relation. It decodes what Kafka clients produced (JSON values driven by the schema, keys in every
// spelling) into typed rows, and says which records are faults and why: a fault is data too, it is stored in t__rejected. An Encoder
// writes what SQL changed as records, with the canonical key, and keeps the typed form beside them so that nobody decodes a table's again. A
// replay has only the records, and a stream's rows need their places: Committed reads them back exactly, without any rule.
//
// Avro and Protobuf values, and keys of any relation, name the schema that they were written with by an id (registered.go). A schema
// counts when it was registered before the append that the record takes effect with; else the record is a fault: waiting
// for a schema would block all relations, and make the result depend on timing. Rows that SQL writes are JSON: relations of the other formats
// refuse SQL's rows (sql/bind) and accept its deletes.
//
// A stream's columns may come from a record's key, headers, partition, offset and timestamp, and SQL writes them there (metadata.go).
//
// The rules have a version, catalog.Relation.Mapping: mapped.go is the current one, and released.go reads what earlier releases stored.
// Retry produces rejected records again, and Propose writes a declaration for a topic.
//
// Decoding is a function of the record, its place (partition, offset, timestamp, Position) and the relation's version, and of
// nothing else: a replay gives the same rows and the same faults. What depends on other rows (UNIQUE, FOREIGN KEY) is
// checked where the prefix is known, in the applier.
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
// internal/row/mapping turns JSON, Avro and Protobuf into rows by one set of rules; a format's reader only opens bytes. A definition names
// the version of the rules (catalog.Relation.Mapping), and the first start of a release appends a definition with the newest one for each
// relation. A replay reads earlier records by their own version. Rejected records are read again by producing copies of them (retry.go), so
// no reader of the log needs a rule for that.
package ingest
