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
// Besides the rows, a batch writes one undo record per changed key, which holds the previous row. Undo records answer two questions about
// the Positions above UndoFloor: what changed between two Positions (Changes), and what the rows were at an earlier Position
// (Snapshot.AsOf). SetUndoFloor lets older records be removed. Large blocks of undo records may be kept in files outside Pebble
// (undofile.go).
//
// Relations may also advance separately, each with its own writer and its own Position (ahead.go). The store then records where a
// relation's past is unknown (unknown.go). A large write may go on in the background, beside the later batches (background.go).
//
// A relation without a key is a multiset: the whole encoded row is the key, and the value holds the number of its copies (Batch.AddWeight,
// SplitWeight).
//
// Reads of single rows do not take a Pebble snapshot (Store.Get), and may be cached; statements that read more use a Snapshot.
// Scans remember ranges that hold nothing but tombstones and old versions, such as the head of a queue, and jump over them (gaps.go).
// The changes of several appends are cheapest as one Run (Batch.Write).
// Many changes in key order go straight into sorted files (Batch.Load).
//
// docs/internals/format/heap.md specifies the format. In this package a "full key" is a Pebble key: a keyspace byte, the id of a relation
// or index, and the caller's key. The package deliberately knows no types: keys are bytes in an order-preserving encoding, and rows are
// bytes, both made by internal/row. It knows no catalog either, and its caller computes index entries.
//
// # Scans remember tombstones
//
// Pebble steps over each deleted key and old version until a compaction removes it, which cannot happen in a memtable or under a snapshot.
// A scan that takes 64 steps for one row records the empty range, and later scans seek past it (gaps.go). A write shrinks the range before
// it becomes visible.
package heap
