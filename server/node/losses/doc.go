// Package losses records the rows of streams that a node lacks: records that Kafka has removed before the node read them, and records that
// a sharded stream has rejected. Shards exchange these records as Reports, so that each raises the alarms of all.
//
// The package deliberately does not decide that rows are lost, and stores nothing: see overkafka and datadir.Meta.
package losses
