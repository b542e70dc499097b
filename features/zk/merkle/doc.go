// Package merkle keeps the records of a partition as leaves of a Merkle tree (RFC 6962, RFC 9162) and signs its root. It proves to an
// auditor with only a file and a public key that a record is in the log, or that a newer root extends an older one.
//
//	leaf.go        the bytes of a record that are hashed
//	tree.go        the tree of a partition: its growth and its files
//	proofs.go      inclusion and consistency proofs
//	store.go       the trees of a server
//	check.go       the comparison of a tree with the log
//	removal.go     hashing records before the log removes them
//	members.go     equal trees and one key on the members of a cluster
//	signer.go      the server's key
//	checkpoint.go  a signed root
//	document.go    proofs as a file, verified offline
//
// # What a root covers
//
// A tree begins with the first record that its partition has at the first request for a root. From then on every committed record gets a
// leaf, at the latest before retention, DeleteRecords or compaction removes it. Markers and aborted records get none. A leaf outlives its
// record, so roots stay comparable and old proofs stay valid; a new proof needs the record. Where records were removed unhashed, as a Kafka
// cluster may do, every later root says so.
//
// # On disk
//
// A tree takes 64 bytes a record: see docs/internals/format/merkle.md. A root is signed only after its leaves are durable, so a restart never
// signs a second history.
//
// The package knows no SQL and no zero-knowledge proofs.
package merkle
