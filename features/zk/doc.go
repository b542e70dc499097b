// Package zk lets an auditor verify what a server says about its log, without access to either.
//
//	functions.go  log_root, log_proof, log_consistency, zk_verify and zk_claim in SQL
//	claim.go      a proof's file: records under signed roots, and a claim about the amounts that they hide
//	proven.go     what a verified file says, as text and as JSON
//	verify.go     miracledb zk verify
//	prove.go      miracledb zk commit and prove, for the owner of the amounts
//	setup.go      miracledb zk setup, in which several people create the keys
//
// Package merkle has the trees, signed roots and proofs of records. Package sealed has the commitments and zero-knowledge proofs. They meet
// in claim.go: a record is proven to be in the log, its value is a commitment, and the claim is about the committed amounts.
//
// No record is hashed and no tree is created before the first request for a root.
//
// # A Merkle tree begins with the first request for its root
//
// features/zk keeps it beside the log, so a produce hashes nothing. The broker calls it before it removes records
// (broker.Options.BeforeRemoval), and each run of the server checks a tree against the log before it signs. Proofs about hidden amounts are
// created by their owner, with keys from several people.
package zk
