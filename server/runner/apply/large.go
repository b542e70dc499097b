package apply

import (
	"errors"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// This file decides whether the changes of a tick fit in memory, and whether they take so long that a background job must apply them. Their
// size is known only once they are decoded and their old rows are read, so the applier measures them as it goes:
//
//   - Once the changes of tables are too large, the tick stops holding them. Its readers get them from the heap's undo records.
//   - Once the rows of streams are too large, the tick stops holding them too. Its readers decode them from the log again (reread.go).
//
// So the applier writes no temporary files for these changes, and never waits for the tick's readers.
//
// The rows of streams are measured only in an "unbounded" append, which makes any number of earlier records take effect. That is the commit of
// a transaction that was written in several appends, or the creation of a relation over an existing topic. Such an append is alone in its
// tick.

// tickSize is what the applier knows about the size of a tick.
type tickSize struct {
	// isUnbounded says that the tick is one append, which may bring any number of rows.
	isUnbounded bool
	// isLarge says that the changes of tables do not fit in memory. The tick's readers then get them from the heap's undo records.
	isLarge bool
	// isSlow says that the tick is one append, which takes so long to apply that other relations should not wait for it (background.go).
	isSlow bool
	// editBytes is the size of the table changes that the tick has gathered so far.
	editBytes int64
}

// isLargeAppend reports whether the tick is a single append of any size, whose changes of tables have turned out not to fit in memory.
func (s tickSize) isLargeAppend() bool { return s.isUnbounded && s.isLarge }

// smallTransaction is the most records that a Kafka transaction may have and still share a tick with other appends. For so few records, a
// separate tick would cost more than applying them.
const smallTransaction = 32

// isUnbounded reports whether an append may add far more rows than it has records. That is so if it commits a transaction whose many records
// are in earlier appends, or if it changes the catalog, which may create a relation over an existing topic.
func isUnbounded(e *log.Entry) bool {
	records := int64(0)
	for _, r := range e.Commits {
		// The offsets from the transaction's first record to its commit marker bound the number of its records.
		records += r.Marker - r.First
	}
	return records > smallTransaction || definesRelations(e)
}

// isLarge reports whether the number of an append's records alone shows that its changes do not fit in memory.
func (a *Applier) isLarge(e *log.Entry) bool {
	return countRecords(e) > a.o.LargeTick
}

// heapCost is the cost of applying a row that is written to the heap, relative to a row of a stream without a key.
const heapCost = 8

// SetContended says whether clients may be waiting for several relations. It applies to the ticks that CountNextTick chooses afterwards.
func (a *Applier) SetContended(isContended bool) { a.isContended = isContended }

// isSlow reports whether an append takes so long to apply that a background job should do it.
func (a *Applier) isSlow(e *log.Entry) bool {
	if a.isLarge(e) {
		return true
	}
	// Without contention a producer's appends stay in the main Applier, which is faster because it merges them into larger ticks.
	if isProduced := e.Txn == 0; isProduced {
		return a.isContended && a.countHeapRows(e) > int64(a.o.SlowRows)
	}
	heapRows := a.countHeapRows(e)
	cost := heapRows*heapCost + countRecords(e) - heapRows
	// A SQL commit is slow if its records are in earlier appends (e.Commits), or if it has too many rows or bytes.
	return len(e.Commits) > 0 || cost > int64(a.o.SlowRows)*heapCost || batchBytes(e) > txn.SlowBytes
}

// countHeapRows returns how many records of an append go to tables and keyed streams.
func (a *Applier) countHeapRows(e *log.Entry) int64 {
	return sumRecords(e, func(topic log.TopicID) int64 {
		rel, isKnown := a.o.Catalog.Current().ByTopic(topic)
		// A SQL commit may fill a table that it creates itself.
		mayBeNewTable := !isKnown && e.Txn != 0
		if mayBeNewTable || isKnown && rel.AsTable().Kind == catalog.Table {
			return 1
		}
		return 0
	})
}

func batchBytes(e *log.Entry) (n int64) {
	for _, b := range e.Batches {
		n += int64(len(b.Batch))
	}
	return n
}

// beginMeasuring classifies a tick by its first append, and resets what was measured of the previous tick.
func (a *Applier) beginMeasuring(entries []log.Entry) {
	e := &entries[0]
	isSlow := a.isSlow(e)
	a.size = tickSize{isUnbounded: isSlow || isUnbounded(e), isLarge: a.isLarge(e), isSlow: isSlow}
	a.streams = streamParts{}
}

// maxEditBytes returns how many bytes of table changes the tick may hold in memory. The limit for a slow append is at most twice
// tick.MaxPieceBytes. Copying a huge column cannot be preempted, so it would make all goroutines wait for the garbage collector.
func (a *Applier) maxEditBytes() int64 {
	most := max(a.o.TickBytes(), tick.Overhead)
	if a.size.isSlow {
		return min(most, 2*tick.MaxPieceBytes)
	}
	return most
}

// keepEdits adds row changes of a table to the tick. If the tick is too large for memory, it only records that the table's changes must be
// read from the heap's undo records. It may keep the slice.
func (a *Applier) keepEdits(rel *catalog.Relation, edits []heap.Edit) {
	if a.size.isLarge {
		a.touched[rel.ID] = rel
		return
	}
	if earlier := a.edits[rel.ID]; earlier != nil {
		a.edits[rel.ID] = append(earlier, edits...)
	} else if len(edits) > 0 {
		a.edits[rel.ID] = edits
	}
	a.size.editBytes += tick.EditBytes(edits...) + int64(len(edits)*tick.PaddingBytes(rel))
	if a.size.editBytes > a.maxEditBytes() {
		a.dropEdits()
	}
}

// dropEdits frees the edits that the tick has gathered, and marks the tick as large, so that its readers get the changes from the heap.
func (a *Applier) dropEdits() {
	a.size.isLarge = true
	snap := a.o.Catalog.Current()
	a.widths.learnEdits(snap, a.edits)
	for id := range a.edits {
		if rel, ok := snap.ByID(id); ok {
			a.touched[id] = rel
		}
	}
	clear(a.edits)
}

// errLarge stops readReplayed when the changes that it reads exceed the tick's memory.
var errLarge = errors.New("the changes do not fit in memory")

// readReplayed reads the table changes of a replayed tick from the heap's undo records, and adds them to the tick. It stops if they do not fit
// in memory. It includes the keys whose changes cancel out, because a crash may have left an intermediate version of such a row in the column
// store.
func (a *Applier) readReplayed(t *tick.Tick) error {
	for _, rel := range a.touched {
		err := a.o.Tables.Writes(rel.ID, t.From, t.To, func(d heap.Difference) error {
			a.keepEdits(rel, []heap.Edit{{Key: d.Key, Row: d.New, Old: d.Old}})
			if a.size.isLarge {
				return errLarge
			}
			return nil
		})
		if a.size.isLarge {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}
