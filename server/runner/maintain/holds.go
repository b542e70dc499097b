package maintain

import (
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/view"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Old log records and undo records (previous values of rows) can be removed only when nobody needs them. views.Holders is the registry of
// those needs, each of which is called a hold. This file has three jobs:
//
//   - It registers the holds of the next replay, of the --history window for time-travel queries, of views that are behind or stopped, and of
//     transactions that keep rows from expiring (registerHolds).
//   - It passes the oldest holds on to the stores: as pins of the log (retainFrom), and as the undo floor, which is the Position below which
//     a store discards its undo records (raiseUndoFloor).
//   - It detects disk space that only another tick, which is a batch of appends, would free (reclaimableSpace).

// These are the names under which this package registers, in views.Holders, which old records it still needs. viewsHolder is also the
// name of the pin with which the log retains the records for the next replay.
const (
	viewsHolder       = "views"
	windowHolder      = "--history"
	definitionsHolder = "definitions"
)

// historyStarts has the oldest Positions that two consumers of old records need: the replay at the next start, and time-travel queries.
type historyStarts struct {
	mu struct {
		sync.Mutex
		// replay is the Position from which the next start replays the log. window is the Position at the start of the --history window.
		replay, window log.Position
	}
}

// HistoryStart returns the oldest moment that --history covers. It is zero while nothing expires by age.
func (r *Views) HistoryStart() time.Time {
	o := &r.o
	now := o.Clock.Now()
	if o.Frozen || o.isExpirySuspended(catalog.Timing{Retention: o.Window}, now) {
		return time.Time{}
	}
	return now.Add(-o.Window)
}

// moveWindow moves the beginning of the --history window to the time start, and lets the stores discard the undo records (previous values
// of rows) from before it. The log translates the time to a Position, because it stores the times of appends. A restart therefore does
// not shorten the history.
func (c *source) moveWindow(start time.Time) {
	if start.IsZero() {
		return
	}
	window, err := c.o.Log.PositionAt(start)
	if err != nil {
		return // The undo records are kept until the next attempt.
	}
	p := &c.checkpoints.history
	p.mu.Lock()
	p.mu.window = window
	p.mu.Unlock()
	c.raiseUndoFloor()
}

// raiseUndoFloor lets the stores discard the undo records that no holder needs. A hold on one relation keeps only that relation's.
func (c *source) raiseUndoFloor() {
	tables, materialized := map[delta.RelationID]log.Position{}, map[delta.RelationID]log.Position{}
	var floor log.Position
	for _, h := range slices.Backward(c.o.Holders.Find(views.UndoRecords, 0)) { // The oldest hold comes last, and so counts.
		rel, exists := c.o.Catalog.Current().ByID(h.Relation)
		switch {
		case h.Relation == 0:
			floor = h.After
		case exists && rel.Kind == catalog.MaterializedView:
			materialized[rel.ID], materialized[version.Failures] = h.After, h.After
		default:
			tables[h.Relation] = h.After
		}
	}
	c.o.Tables.KeepUndo(tables, false)
	c.o.Views.KeepUndo(materialized, true)
	c.o.Tables.SetUndoFloor(floor)
	c.o.Views.SetUndoFloor(floor)
}

func (p *historyStarts) listReplay(delta.RelationID) []views.HistoryHold {
	p.mu.Lock()
	defer p.mu.Unlock()
	return []views.HistoryHold{{After: p.mu.replay}}
}

func (p *historyStarts) listWindow(delta.RelationID) []views.HistoryHold {
	p.mu.Lock()
	defer p.mu.Unlock()
	return []views.HistoryHold{{After: p.mu.window}}
}

func (c *source) registerHolds() {
	holders, p := c.o.Holders, &c.checkpoints.history
	holders.Register(viewsHolder, views.LogRecords, p.listReplay)
	holders.Register(viewsHolder, views.UndoRecords, p.listReplay)
	holders.Register(windowHolder, views.UndoRecords, p.listWindow)
	holders.Register(viewsHolder, views.WaitingChanges, c.o.scheduler.listBehind)
	holders.Register(viewsHolder, views.ExpiringRows, c.o.scheduler.listPaused)
	holders.Register(definitionsHolder, views.ExpiringRows, c.time.holds.list)
}

// listBehind returns a hold for each view that is behind. The hold has the view's Position, after which the view still needs the changes
// of its inputs. If id is not 0, listBehind considers only that view.
func (s *scheduler) listBehind(id delta.RelationID) (holds []views.HistoryHold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.eachAwake {
		isSelected := id == 0 || id == k.id
		if !k.isBackfill() && isSelected && k.from.At.Less(s.mu.newest.At) {
			holds = append(holds, views.HistoryHold{Relation: k.id, After: k.from.At})
		}
	}
	return holds
}

// listPaused returns a hold on each expiring input of each view that has stopped or waits: see view.Hold. If id is not 0, it considers only
// that input. The column store calls it, so it must not take the scheduler's mutex.
func (s *scheduler) listPaused(id delta.RelationID) (holds []views.HistoryHold) {
	for _, k := range *s.tasks.Load() {
		last := k.Latest()
		if last.Hold.Until.IsZero() || !s.o.Clock.Now().Before(last.Hold.Until) {
			continue
		}
		for _, in := range view.AppendDefinitionsRead(nil, last.Rel, s.o.Catalog.Current()) {
			if in.OnlyAdds() && in.Retention > 0 && (id == 0 || id == in.ID) {
				holds = append(holds, views.HistoryHold{Relation: in.ID, After: last.Hold.After})
			}
		}
	}
	return holds
}

// retainFrom records that the next start replays the log from p. It then lets the log and the stores discard the log records and undo
// records that nobody in views.Holders needs any more.
func (c *source) retainFrom(p log.Position) error {
	o, past := c.o, &c.checkpoints.history
	past.mu.Lock()
	past.mu.replay = p
	past.mu.Unlock()
	c.raiseUndoFloor()
	holds := o.Holders.Find(views.LogRecords, 0)
	var failed error
	for _, name := range o.Holders.Names(views.LogRecords) {
		// Only a failure to retain the records for the views' replay is returned. Any other consumer finds out that its Position is gone when it
		// reads from there.
		if err := c.pin(name, holds); name == viewsHolder {
			failed = err
		}
	}
	return failed
}

// pin passes one holder's holds on to the log. A hold on one relation keeps only that relation's topic. The oldest hold comes first.
func (c *source) pin(holder string, holds []views.HistoryHold) error {
	pinner, pinsTopics := c.o.Log.(log.TopicPinner)
	snap, topics := c.o.Catalog.Current(), map[log.TopicID]log.Position{}
	var whole *log.Position
	for _, h := range slices.Backward(holds) {
		if h.Holder != holder {
			continue
		}
		if h.Relation == 0 || !pinsTopics {
			whole = &h.After
		} else if rel, exists := snap.ByID(h.Relation); exists {
			topics[rel.Topic] = h.After
		}
	}
	if pinsTopics {
		pinner.PinTopics(holder, topics)
	}
	if whole != nil {
		return c.o.Log.Pin(holder, *whole)
	}
	c.o.Log.Unpin(holder)
	return nil
}

// reclaimableSpace tracks disk space that nobody needs any more, but that is freed only when another tick is applied. An idle server
// appends an event in order to cause such a tick: see sendHeartbeat.
type reclaimableSpace struct {
	// retired is the value of columnar.Store.Retired just before the newest snapshot of the database was taken. That value counts the flushes
	// that have dropped expired rows. The files that a later such flush replaces stay on disk while the snapshot is open.
	retired uint64
	// removals is likewise the value of countRemovals.
	removals uint64
	// undo is the end of the last tick that may have written undo records. It is reset to zero by the first tick after those records have
	// become obsolete. The stores remove obsolete undo records only as part of a write.
	undo log.Position
}

// noteReclaimable updates c.reclaimable for the tick t. It must be called before the tick's snapshot of the database is taken.
func (c *source) noteReclaimable(t *tick.Tick) {
	c.reclaimable.retired = c.o.Columnar.Retired()
	// This tick replaces the snapshot that still has the rows of dropped relations, so the flush of a checkpoint can then free their files.
	if removals := c.countRemovals(); removals != c.reclaimable.removals {
		c.reclaimable.removals = removals
		c.checkpoints.isWanted = true
	}
	// A tick that has changes of tables or streams, in any of these forms, may write undo records.
	if len(t.Edits)+len(t.Large)+len(t.Streams) > 0 || t.Parts != nil || t.Deferred != nil {
		c.reclaimable.undo = t.To
	} else if c.hasObsoleteUndo() {
		c.reclaimable.undo = log.Position{}
	}
}

// countRemovals counts how often the heaps have removed dropped relations.
func (c *source) countRemovals() uint64 { return c.o.Tables.Removals() + c.o.Views.Removals() }

func (c *source) hasObsoleteUndo() bool {
	return !c.reclaimable.undo.IsZero() && !c.o.Tables.UndoFloor().Less(c.reclaimable.undo)
}

// hasReclaimableSpace reports whether a tick without rows would free disk space.
func (c *source) hasReclaimableSpace() bool {
	return c.reclaimable.retired != c.o.Columnar.Retired() || c.reclaimable.removals != c.countRemovals() || c.hasObsoleteUndo()
}
