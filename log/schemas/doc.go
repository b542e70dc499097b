// Package schemas is the schema registry's state: the schema and id of each version of each subject.
//
// It is derived from the records of one topic, `_schemas` (log.SchemasTopic), in the format of Confluent's Schema Registry,
// so that a registry's topic that was copied here can be read, and ours by a registry:
//
//	records.go    bytes of records
//	state.go      the state, a function of the records up to an offset: stepped, without a clock or a log
//	store.go      reading the topic up to its end; one write after another, each conditional on the offset that was read
//	register.go   what the operations decide: register, look up, delete, levels and modes
//	turn.go       bounds concurrent comparisons
//	admission.go  topics that require records with a schema
//	errors.go     why they refuse, with the codes of the API
//
// An id never changes its meaning. The topic is compacted, as a registry requires, but with an infinite min.compaction.lag.ms: its
// records define the bytes of other topics, and are kept as long as those can be replayed. So Writer(id, position), the schema of an id
// that was registered before an append, is a function of the log.
//
// Schemas are read and compared without a lock, against a state that was read under it (basis). A write succeeds only if that state is unchanged.
//
// The package deliberately knows no HTTP (connectors/registry) and no relation (sql/ingest).
package schemas
