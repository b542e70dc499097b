package apply

import (
	"errors"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// Two kinds of append take effect with records that are elsewhere in the log, and so may bring any number of rows: the commit of a
// transaction that was written in pieces, and the declaration of a relation over an existing topic. The size of those rows is known only
// once they are decoded. Such an append is therefore alone in its tick, and the applier measures what it gathers:
//
//   - The changes of tables are dropped once they are too large, and the tick's readers get them from the heap's undo records.
//   - The rows of streams are dropped likewise, and the readers decode them from the log again (reread.go).
//
// So these changes need no temporary files, and the applier never waits for the tick's readers.

// tickSize is what the applier knows about the size of a tick's changes.
type tickSize int

const (
	// bounded is a tick whose appends bring only their own records, so that Cut has limited its size.
	bounded tickSize = iota
	// measured is a tick that may bring any number of rows, and whose changes of tables have fitted in memory so far.
	measured
	// large is a tick whose changes of tables do not fit in memory. Its readers get those of the touched relations from the heap.
	large
)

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
	return sumRecords(e, func(log.TopicID) int64 { return 1 }) > a.o.LargeTick
}

// beginMeasuring is called before the appends of a tick are applied.
func (a *Applier) beginMeasuring(entries []log.Entry) {
	switch first := &entries[0]; {
	case a.isLarge(first):
		a.size = large
	case isUnbounded(first):
		a.size = measured
	default:
		a.size = bounded
	}
	a.editBytes, a.streams = 0, streamParts{}
}

// keepEdits adds edits of a table to the tick, or notes that its readers must get them from the heap. It may keep the slice.
func (a *Applier) keepEdits(rel *catalog.Relation, edits []heap.Edit) {
	if a.size == measured {
		a.editBytes += tick.EditBytes(edits...)
		if a.editBytes > a.o.TickBytes() {
			a.dropEdits()
		}
	}
	switch earlier := a.edits[rel.ID]; {
	case a.size == large:
		a.touched[rel.ID] = rel
	case earlier != nil:
		a.edits[rel.ID] = append(earlier, edits...)
	case len(edits) > 0:
		a.edits[rel.ID] = edits
	}
}

// dropEdits makes the tick a large one.
func (a *Applier) dropEdits() {
	a.size = large
	for id := range a.edits {
		if rel, ok := a.o.Catalog.Current().ByID(id); ok {
			a.touched[id] = rel
		}
	}
	clear(a.edits)
}

// errLarge ends the reading of a replayed tick's changes.
var errLarge = errors.New("the changes do not fit in memory")

// readReplayed takes the changes of the tables of a replayed tick from the heap's undo records, unless they turn out to be too large.
func (a *Applier) readReplayed(t *tick.Tick) error {
	for _, rel := range a.touched {
		err := a.o.Tables.Changes(rel.ID, t.From, t.To, func(d heap.Difference) error {
			a.keepEdits(rel, []heap.Edit{{Key: d.Key, Row: d.New, Old: d.Old}})
			if a.size == large {
				return errLarge
			}
			return nil
		})
		if a.size == large {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}
