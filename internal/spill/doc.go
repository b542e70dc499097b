// Package spill holds temporary data that may outgrow memory: sorts, hash partitions, large transactions and large changes of views.
//
// A node has one Space. It owns a directory, which Open empties, and all its structures share one pool of memory and one count of bytes
// on disk:
//
//   - A File is a sequence of checksummed blocks, which are read by their place or in order.
//   - A Log is a sequence of records that stay in memory until their owner moves them to a File.
//   - An Index finds a number by its key, in memory and then in sorted files (runs).
//   - A Sorter is a stable external merge sort of keys and values. A Tally is a Sorter that sums weights.
//   - A Map is an ordered map, for keys that are written more than once and read in between.
//
// A Sorter that the pool refuses memory writes a run earlier, and a Map that it refuses gets the least size, so no structure fails for
// lack of memory. A File buffers only what its owner has added since the last Flush.
//
// There is one policy for a full disk. A write fails at once with SQLSTATE 53100 if it would take the space that the log reserves, if
// temporary data would take more than it leaves free, or if the file system refuses it. vfs.Scarce is true of that error, the structure
// loses nothing, and the call may be repeated. Work that follows from a durable append cannot fail, so its owner passes a function that
// waits and repeats (Terms.Retry). Only such work may use the reserve, which exists for it.
//
// Nothing is synced, and Close removes a structure's files. Damage is reported as SQLSTATE 58030 and never as errs.Corrupt: the contents
// can be computed again, so their loss must not stop a store.
//
// The package deliberately knows no rows or types. Keys are bytes in the order of bytes.Compare.
package spill
