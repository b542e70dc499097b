// Package overkafka has the modes of a node whose log is in a Kafka cluster (--brokers):
//
//	NewWriter    kafkawriter.go  the one server that writes the database
//	NewFollower  kafkawriter.go  a read replica of that server
//	NewShard     shards.go       one shard of a sharded cluster, whose members elect the writer
//
// Producers write to that cluster directly, and it may remove records that the stores still need. So all three modes share:
//
//	needs.go          what must be applied before produced records are ordered
//	lacks.go          which records the stores have missed, and whether that changes any rows
//	uncompactable.go  why the last record of each key may not be enough for a table
//
// Shards also apply the retention of streams (expiry.go), start from the stores of a larger shard (split.go), take their backups together
// (backupset.go), and continue restored backups in a new database (resume.go).
//
// The package deliberately does not speak Kafka's protocol, which log/external does, and knows no listener.
package overkafka
