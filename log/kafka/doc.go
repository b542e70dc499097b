// Package kafka serves the Kafka protocol over any log.Log, for unmodified Kafka clients of the last ten years.
//
// The table in keys.go lists the supported API keys, mostly at the versions of Kafka 3.9, and most keys have a file of their own. A
// connection has two goroutines. The reader reads and decodes frames, and submits produced batches to the log at once, in their order of
// arrival. The writer answers in the order of the requests: it answers a Produce when its batches are durable, and serves any other request
// when its turn comes. So one connection can have many batches on their way to the disk, and yet a Fetch sees a Produce that precedes it on
// the connection.
//
//	frame → reader ── produce: Log.Produce, tickets ──▶ queue ──▶ writer: wait for tickets, answer
//	              └── all others: decoded request ────▶ queue ──▶ writer: serve, answer
//
// Produce passes the received bytes to the log without copying them, and the log checks their records. Fetch writes the log's bytes to the
// socket, and does no work per record. Records in memory are sent with one write. Records in a segment file are checked in pieces that fit
// the CPU cache, and then sent with sendfile, unless the connection is encrypted.
//
// Consumer groups are log/group's state machine; coordinator.go drives it, stores committed offsets as records of
// __consumer_offsets in Kafka's own format, and replays them in Open.
//
// Every length that a client sends is checked against a limit before memory is allocated for it. A frame's buffer grows as its bytes
// arrive, under a memory budget of the whole server, and decoding has a separate budget (frame.go). Malformed input closes only the
// connection that sent it.
//
// Topics are catalog objects: they are created and dropped through the Catalog of the Options, which assigns them ids that are
// never used twice.
//
// Open recovers the state. Serve owns all goroutines and returns when the last has ended, so there is no Close.
//
// The package deliberately knows no SQL and no schema (a topic's admission hook runs behind
// Log.Produce), and keeps no transaction state, which belongs to the log.
package kafka
