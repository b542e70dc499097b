// Package state holds what operators remember between ticks, in flat memory.
//
//	Arena        byte strings in large chunks, addressed by 4-byte Refs, freed by size class
//	Table        a hash table from byte strings to dense ids: 8-byte slots of (hash, id), linear probing
//	Codec        Arrow rows to byte strings and back, column by column
//	Arrangement  a multimap from key to weighted rows, with a degree per row: the two sides of a join
//	Ordered      many small ordered multisets: extremes under retraction, top-k
//	Cold         what a structure has evicted to disk, through a Backing that the runner supplies
//	Pages        the evicted parts of large ordered multisets
//	Writer, Reader  the image of all of these in a checkpoint, with a checksum per section
//	Journals     the keys of Tables that have changed since their image
//
// The values that belong to a key are stored in slices of the operator that owns the Table, indexed by the key's id. Ids are reused after
// Delete, so an owner deletes keys only at the end of a tick, and then resets its values for the id.
//
// The structures use no Go map and no pointer per entry. So the garbage collector's marking does not grow with the state, and a million
// random updates take 13–30 ns each where a Go map takes 60–130 (BenchmarkTableUpdate).
//
// A state that outgrows its addresses (32 GiB of bytes or 2^32-2 entries in one structure) panics with an errs.Limit error,
// which the circuit's tick turns into its own error.
//
// The package deliberately knows neither what weights mean nor what a row is used for.
package state
