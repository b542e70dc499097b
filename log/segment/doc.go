// Package segment stores the records of one partition: plain Kafka record batches, as the client sent them, in files that are named by their
// first offset.
//
// One goroutine writes batches to a Store (Append, Flush) after the journal has made them durable. The Store is synced (Sync) only before the
// journal releases the same bytes. Until then a crash may leave anything in the files, so recovery opens the Store at a State that was synced
// and writes the later batches again. Bytes beyond the State's size are ignored, except for large batches that WriteAhead has synced there
// and that the journal refers to.
//
// Each file of batches has a sparse index: one entry about every IndexInterval bytes, or every SequenceStride appends of the whole log, with
// the file position, the highest timestamp before it, and the sequence of the append. So it answers three questions: where is an offset,
// which is the first record at or after a time, and around which append was an offset written.
//
// The aborted transactions that ended in the partition are stored with it, and share its lifecycle (package aborted).
//
// Every batch read is checked by its CRC: a mismatch is errs.Corrupt with the file and the range.
//
// docs/internals/format/segment.md draws the format. The package deliberately knows nothing of topics, of what is durable, and of the order
// between partitions.
package segment
