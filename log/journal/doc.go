// Package journal is the one sequential file set that every partition of a node shares: what is in it after Sync is
// durable, and nothing is acknowledged before.
//
// A journal is a chain of entries over numbered files of one size. Each entry carries a CRC, its term and index,
// the CRC of the entry before it (the chain), the salt of its file, and
// the place up to which the journal was synced when the entry was written. The last is what distinguishes a power cut from
// damage: see Open.
//
// Files are zero-filled ahead of use and recycled under a new salt, so that in the steady state a sync changes no
// metadata. The header of a file names where the file before it ends, and is synced before the first entry goes in; a
// file is left only when all of it is synced. So only the last file can have a torn tail.
//
// What remains of a failed or torn write is never erased: the next entry overwrites its beginning, and the chain makes
// whatever valid-looking entry follows it unacceptable.
//
// An error of Sync is final: the journal refuses everything after it. A failed Write (disk full) is not:
// the entry is not in the journal and Write may be tried again.
//
// A single node appends to a Journal. A member of a cluster has a Log over the same files, whose entries also carry a kind
// and the known commit index. Files stay append-only: an entry whose index is not above the last replaces that entry and
// all later ones. A Log reads by index, and keeps released files for members that lag.
//
// docs/internals/format/journal.md draws the format. The package deliberately knows nothing of what an entry holds.
package journal
