// Package heap is the row store: rows of tables and of materialized views by key, and secondary indexes, in Pebble.
//
// The rows live in one Pebble instance whose own WAL is off: the log is the WAL. One goroutine writes, a batch at a
// Position:
//
//	b, _ := store.Begin(pos)
//	old, existed, _ := b.Set(rel, key, row)
//	b.Commit()
//
// A Pebble batch enters one memtable as a whole, memtables reach disk in order, and the Position is a key of the batch:
// so what survives a power cut is the state after some batch, with exactly that batch's Position, and replay starts
// there. DurablePosition reads the key through an iterator that sees flushed tables only.
//
// Besides the rows, a batch writes one undo record per changed key: what was there before. They answer two questions
// about the kept past (above UndoFloor): what changed between two Positions (Changes), and what was there at an earlier
// one (Snapshot.AsOf). SetUndoFloor says what nobody needs any more. Large blocks of undo records may be kept in files beside Pebble (undofile.go).
//
// Relations may also advance separately, each with its own writer and its own Position (ahead.go). The store then records where a
// relation's past is unknown (unknown.go). A large write may go on in the background, beside the later batches (background.go).
//
// A relation without a key is a multiset: the whole encoded row is the key and the value holds how often it is there
// (Batch.AddWeight, SplitWeight).
//
// Reads of single rows do not take a Pebble snapshot (Store.Get), and may be cached; statements that read more use a Snapshot.
// Scans remember ranges that hold nothing but tombstones and old versions, such as the head of a queue, and jump over them (gaps.go).
// The changes of several appends are cheapest as one Run (Batch.Write).
// Many changes in key order go straight into sorted files (Batch.Load).
//
// docs/internals/format/heap.md is the format. The package deliberately knows no types: keys are bytes in order-preserving
// encoding, rows are bytes, both made by internal/row; it knows no catalog, and its caller computes index entries.
//
// # Scans remember tombstones
//
// Pebble steps over each deleted key and old version until a compaction removes it, which none does in a memtable or under a snapshot. A
// scan that takes 64 steps for one row notes the empty range, and later scans seek past it (gaps.go). A write shrinks the range before it
// is visible.
package heap
