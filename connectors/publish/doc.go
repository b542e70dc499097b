// Package publish runs the publications of the catalog. A publication writes the changes of some relations to Kafka topics, and may send a
// topic on to a webhook. A member is one relation of a publication. A place (feed.Place) is how far a member's changes have been read. The
// Publisher runs on the leader, with one job for each publication (publisher.go).
//
// A publication to Kafka has a writer (writer.go), which reads the changes from package bus. One append holds both a batch of records and
// the places after them (progress.go), and reading from the same place always yields the same changes, so a crash neither loses nor repeats
// a change. The history of a table follows from the log alone. The history of a view also depends on where its steps ended, which a replay
// of the log does not repeat. The writer therefore flushes the heap that stores the views' rows before it stores a place in a view.
//
// With the option key, the feed pairs each old row with the new row of the same record key, and fails while that key is not unique (feed.Key).
//
// A target (target.go) turns one member's changes into records, as schemachange.Records says: their topic, partition, key, timestamp, headers and
// value. A published plain view has one member for each stream that it reads, whose rows go through the view's query one at a time (query.go).
//
// An Avro or Protobuf schema follows from the columns and from the earlier versions of its subject in the schema registry (subject.go,
// fields.go). A field's name and number therefore never pass to another column, and its type never gives old records another meaning.
// Avro's types are those of package nested (avrotypes.go).
//
// No history leads across a definition that gives rows other records, such as a rewrite. Either its transaction writes the records for it
// (rewrite.go), or the new member compares its relation with what the topic has (reconcile.go). sql/schemachange chooses.
//
// A webhook's sender (sender.go) reads the publication's topic, so an endpoint that is down holds back only the retention of that
// topic (holds.go). Records that the endpoint does not accept go to a topic of dead letters (deadletters.go). A record has the body and the
// headers of its request (request.go).
//
// A publication with format = 'iceberg' has an exporter (export.go) instead of a writer. Its tables know their own Positions, so its stored
// progress only lets the rows of streams expire.
//
// The package deliberately parses no SQL: sql/schemachange defines and plans publications, and sql/session checks their privileges.
package publish
