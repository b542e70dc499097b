// Package merkle keeps the records of a log's partition as leaves of a Merkle tree (RFC 6962, RFC 9162), signs its root, and
// proves to somebody who has nothing but a file and a public key that a record stands in the log, or that a newer root
// covers all that an older one did.
//
//	leaf.go        a record's bytes under its leaf
//	tree.go        the tree of a partition: growing with it, its files
//	proofs.go      what the tree proves
//	members.go     equal trees and one key on the members of a cluster
//	signer.go      the server's key
//	checkpoint.go  a signed root
//	document.go    proofs as a file, verified offline
//
// # What a root covers
//
// A tree begins with the first record that its partition has when somebody first asks for the root. It grows only when
// somebody asks, by the records that have taken effect since: no markers, nothing of aborted transactions. A leaf stays when its record goes, by retention,
// DeleteRecords or compaction: roots stay comparable for ever, and a proof that was made stays valid, but new ones
// need the record. A record that compaction removed before anybody asked has no leaf.
//
// # On disk
//
// 64 bytes a record and a small file, in docs/internals/format/merkle.md. Nothing is in memory between two questions. A root is signed
// only after all that it stands for is durable, so a restart never signs a second history.
//
// The package deliberately knows no SQL and no zero-knowledge proofs.
package merkle
