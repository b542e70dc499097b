package apply

import (
	"errors"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// The size of a tick's changes is known only once they are decoded and their old rows are read, so the applier measures what it gathers:
//
//   - The changes of tables are dropped once they are too large, and the tick's readers get them from the heap's undo records.
//   - The rows of streams are dropped likewise, and the readers decode them from the log again (reread.go).
//
// So the applier writes no temporary files for these changes, and never waits for the tick's readers.
//
// Streams are measured only in an unbounded append, whose records are elsewhere in the log: the commit of a transaction that was written in
// pieces, or the declaration of a relation over an existing topic. Such an append is alone in its tick.

// tickSize is what the applier knows about the size of a tick.
type tickSize struct {
	// isUnbounded says that the tick is one append, which may bring any number of rows.
	isUnbounded bool
	// isLarge says that the changes of tables do not fit in memory. The tick's readers get those of the touched relations from the heap.
	isLarge bool
	// isSlow says that the tick is one append, which takes too long for other relations to wait: see background.go.
	isSlow bool
	// editBytes is the size of the edits so far.
	editBytes int64
}

// isLargeAppend reports whether the tick is one unbounded append that has turned out to be large.
func (s tickSize) isLargeAppend() bool { return s.isUnbounded && s.isLarge }

// smallTransaction is the number of records up to which a Kafka transaction shares its tick, because a tick costs more than they do.
const smallTransaction = 32

// isUnbounded reports whether an append may bring far more than its own records.
func isUnbounded(e *log.Entry) bool {
	records := int64(0)
	for _, r := range e.Commits {
		records += r.Marker - r.First
	}
	return records > smallTransaction || definesRelations(e)
}

// isLarge reports whether the number of an append's records alone shows that its changes do not fit in memory.
func (a *Applier) isLarge(e *log.Entry) bool {
	return countRecords(e) > a.o.LargeTick
}

// A row that goes to the heap takes about as long to apply as heapCost rows of a stream without a key.
const heapCost = 8

// isSlow reports whether an append takes too long for other relations to wait. Produced records are slow only if they are large: SQL writers
// wait for a table that is behind, whereas producers could keep it behind for ever.
func (a *Applier) isSlow(e *log.Entry) bool {
	if isLarge := a.isLarge(e); isLarge || e.Txn == 0 {
		return isLarge
	}
	cost := sumRecords(e, func(topic log.TopicID) int64 {
		if rel, ok := a.o.Catalog.Current().ByTopic(topic); ok && rel.AsTable().Kind != catalog.Table {
			return 1
		}
		return heapCost
	})
	return len(e.Commits) > 0 || cost > int64(a.o.SlowRows)*heapCost || batchBytes(e) > txn.SlowBytes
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

// maxEditBytes is the size up to which a tick holds its edits. A slow tick holds little more than one piece of a scan
// (tick.MaxPieceBytes), because copying a huge column cannot be preempted, and so makes all goroutines wait for the garbage collector.
func (a *Applier) maxEditBytes() int64 {
	most := max(a.o.TickBytes(), tick.Overhead)
	if a.size.isSlow {
		return min(most, 2*tick.MaxPieceBytes)
	}
	return most
}

// keepEdits adds edits of a table to the tick, or notes that its readers must get them from the heap. It may keep the slice.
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

// errLarge ends the reading of a replayed tick's changes.
var errLarge = errors.New("the changes do not fit in memory")

// readReplayed takes the changes of the tables of a replayed tick from the heap's undo records, unless they turn out to be too large. It
// includes the keys whose changes cancel out, because a crash may have left one of their other versions in the column store.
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
