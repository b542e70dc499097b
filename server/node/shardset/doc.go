// Package shardset connects the shards of one database. Each node asks all others for their reports, learns from them which shards are served,
// and answers distributed queries together with them (sql/dist).
//
// It also has the mode of a restored shard (restored.go), which needs nothing else: its log is frozen, and --join names the other shards.
// The shards of a running database are a mode of overkafka.
//
// The package deliberately knows no writer and no Kafka cluster: the mode passes the list of members.
package shardset
