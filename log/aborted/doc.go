// Package aborted stores the aborted transactions of one partition on disk, in the order of their markers. Readers of committed records
// and compaction use it to find the records to skip between two offsets.
//
// An Index is a queue of slots of SlotSize bytes, in files that are named by the marker of their first slot: transactions are added at
// its end, and removed from its front (Forget) by whole files. Each slot says below which offset no transaction has records that ended
// after it (Kafka's last stable offset in a .txnindex), so that a reader knows when it has seen all that concern it. Memory holds 24
// bytes for every stride slots of the files that were queried.
//
// It is written, synced and recovered like the partition's segments: behind the journal, opened at a State that was
// synced, written again from there on.
//
// docs/internals/format/aborted.md draws the format. The package deliberately does not read segments.
package aborted
