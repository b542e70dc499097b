// Package sealed proves statements about amounts that nobody is shown: "these committed amounts sum to S", "they sum to at least B"
// (Groth16 over BN254, by gnark).
//
//	commitment.go  an amount behind a commitment, and its opening
//	circuit.go     what is proven, as constraints
//	proof.go       proving and verifying a claim
//	keys.go        the set-up keys and their bytes
//	ceremony.go    how several people create them
//
// # Commitments
//
// A commitment is Poseidon2(tag + amount, blind): 32 bytes that say nothing of the amount as long as the blind, a random field element, is
// secret, and that nobody can open to another amount. Amounts are from 0 to 2^63-1.
//
// # What binds a proof to a log
//
// The circuit knows no log. Its public inputs are the commitments themselves, which the verifier takes from records that are proven to be
// under a signed root, and a context: the hash of that root and of everything else that was claimed. A proof for one root fits no other.
//
// # Who could cheat
//
// Whoever knows the secrets of a set-up can prove false sums. So several people create the keys in turn, and it is enough that one
// of them discards their secret (BGM17, https://eprint.iacr.org/2017/1050). No keys come with the program, and one person cannot create any.
//
// The package deliberately knows no server, topic or record.
package sealed
