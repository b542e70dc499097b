// Package he computes on encrypted integers: the data's owner keeps the key and encrypts and decrypts with `miracledb he`; the
// server has no key, and adds (he_add, he_sum) and compares (he_lt, he_eq) what it cannot read. docs/features/he.md is the page.
//
// The scheme is BGV of lattigo, in two fixed parameter sets (scheme.go). Both have ciphertexts to which nothing is ever done but
// additions and, once at the end, a multiplication by a mask that the server knows. So there are no evaluation keys, and the
// noise of a ciphertext is bounded by the count in its header, for the worst case: noise never corrupts a result unnoticed.
//
// # Sums
//
// An integer v is encrypted as the 64 binary digits of v + 2^63, each in a slot of its own, and a 1 that counts. Adding
// ciphertexts adds the slots: up to MaxAddends values no slot overflows, and the sum is put together from them exactly, larger
// than a bigint where need be (sum.go).
//
// # Comparisons
//
// x < y if and only if there is a k with (y>>k) - (x>>k) = 1. The client encrypts all v>>k, each in a slot; the server subtracts,
// takes away the 1 and multiplies each slot by a random number that is not 0. Decryption finds a 0 or does not; all other
// slots are random (compare.go).
//
// # Bytes
//
// lattigo's own decoder ends the process on a truncated ciphertext and its evaluator may give wrong numbers silently, so that
// codec.go reads and writes the bytes, and ciphertexts are added here. Golden files hold the format still, and with it the
// order in which lattigo samples from the stream of a seed.
//
// The package deliberately knows no relation and no session: a ciphertext is a bytea, wherever it is stored. sql/bind refuses to compare its bytes.
package he
