// Package mapping turns records into rows by one set of rules for JSON, Avro and Protobuf. docs/guides/records.md states them for users.
//
// A format only says what a record contains. Its reader (json.go, avro.go, protobuf.go) yields datums: scalars with their type, and
// records, maps and lists whose bytes are decoded on demand. A datum may have a shape, which is its part of the writer's
// schema: Avro's, Protobuf's, or the schema part of Kafka Connect's JSON (connect.go). Everything else is written once, over datums:
//
//	names.go     which field fills which column
//	envelope.go  Kafka Connect's wrapper, Debezium's change events
//	convert.go   a datum as a value of a column; logical.go and times.go hold decimals, times and other logical types
//	tojson.go    nested values in json and jsonb
//	key.go       a record's key as the values of the primary key
//	metadata.go  columns from a record's key, headers, partition, offset and timestamp
//	lines.go     values that are a line of text or CSV
//	survey.go    the columns that would fit a topic
//
// Flat JSON takes a shortcut through jsonrow, which needs no datums. Whatever the shortcut does not accept is read again by the
// general rules, and a generated test compares the two.
//
// A Block (block.go) reads up to 64 records one field at a time, into columns. It only accepts or declines a record, and the Mapper reads
// those that it declines. A result therefore never depends on which records share a block, or on what a Block has learned.
//
// These rules are version 2 of catalog.Relation.Mapping. Stored records are decoded again by every replay, so a change of what a record
// means needs a new version. Version 1 differs only in Options.Released. Version 0 is jsonrow and schemarow, with row.Format.Released too.
//
// The package deliberately knows no registry, no topic and no constraint.
package mapping
