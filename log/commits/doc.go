// Package commits is the commit index. For every append it stores the Position, term and index, commit time, transaction id, and where the
// append's batches are in the segments. Segments alone hold neither the boundaries of appends nor the order between partitions. With this
// index, replay, --to-timestamp and as-of reads are exact.
//
// An append is a slot of SlotSize bytes, so a sequence is found by arithmetic and a time by binary search, without an index in memory. A slot
// has room for one batch, and further batches are listed in an overflow file. Files are named by their first sequence. Thin rewrites full
// files without the appends whose records are all gone. A thinned file is searched by binary search, and can still report the Position of a
// removed append.
//
// The index is written, synced and recovered like the segments: it is written after the journal, opened at a State that was synced, and
// written again from there by the replay.
//
// docs/internals/format/commits.md draws the format. The package deliberately does not read segments.
package commits
