// Package journal is the write-ahead log that all partitions of a node share. An entry is durable after Sync, and nothing is acknowledged
// before that.
//
// A journal is a sequence of entries in numbered files of one size. Each entry carries a CRC, its term and index, the CRC of the entry before
// it (the chain), the random salt of its file, and the place up to which the journal was synced when the entry was written. That place is
// what distinguishes a power cut from damage: see Open.
//
// Files are zero-filled ahead of use and recycled under a new salt, so that in the steady state a sync changes no metadata. The header of a
// file names where the previous file ends, and is synced before the first entry is written. The journal moves to a new file only when the old
// one is fully synced. So only the last file can have a torn tail.
//
// The remains of a failed or torn write are never erased. The next entry overwrites their beginning, and any valid-looking entry after it is
// rejected because it does not continue the chain.
//
// An error of Sync is final: the journal refuses everything after it. A failed Write (disk full) is not: the entry is not in the journal and
// Write may be tried again.
//
// A single node appends to a Journal. A member of a cluster has a Log over the same files, whose entries also carry a kind and the known
// commit index. Files stay append-only: an entry whose index is not above the last replaces that entry and all later ones. A Log reads by
// index, and keeps released files for members that lag.
//
// docs/internals/format/journal.md draws the format. The package deliberately knows nothing of what an entry holds.
package journal
