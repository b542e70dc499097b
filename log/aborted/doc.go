// Package aborted stores the aborted transactions of one partition on disk, in the order of their markers. Readers of committed records and
// compaction use it to find the records to skip between two offsets.
//
// An Index is a queue of slots of SlotSize bytes, in files that are named by the marker of their first slot. Transactions are added at its
// end, and removed from its front (Forget) by whole files. As in Kafka's .txnindex, each slot has the last stable offset of its time: no
// transaction that ended later has a record below it. So a query knows when it can stop. For the files that were queried, memory holds a
// 24-byte summary (fence) of each group of slots (stride).
//
// The index is written, synced and recovered like the partition's segments: it is written after the journal, opened at a State that was
// synced, and written again from there by the replay.
//
// docs/internals/format/aborted.md draws the format. The package deliberately does not read segments.
package aborted
