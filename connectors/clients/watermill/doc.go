// Package watermill is a Watermill Publisher and Subscriber for MiracleDB. It speaks the Kafka protocol, and needs no cgo.
//
// A message is a record: its payload is the value, and its UUID and metadata are headers. So a message that is published to the topic of a
// stream is a row of that stream. Delivery is at least once, and in order within a partition.
package watermill
