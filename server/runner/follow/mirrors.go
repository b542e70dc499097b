package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// leastFillTurn is how long the follower fills a mirror before it looks for ticks again. A turn takes as long as the last tick did,
// up to mostFillTurn, so that a busy follower gives both about the same time.
const (
	leastFillTurn = 5 * time.Millisecond
	mostFillTurn  = 100 * time.Millisecond
)

// A query waits for each turn about as long as it would take without the mirror: leastTurnWait, and turnWaitPerRow for each row of the view.
const (
	leastTurnWait  = time.Second
	turnWaitPerRow = time.Microsecond
)

var errBusy = errors.New("the follower has no turn for a mirror")

// mirrors are the follower's mirrors. Their store takes no part in a replay: its Positions only count its writes. The heap has all
// rows, so a mirror that meets an error is dropped.
type mirrors struct {
	o    *options
	byID map[delta.RelationID]*mirror // nil until resume
}

// Mirror returns when the newest version has a view as columns, when the attempt has failed, or when the follower is too busy.
// Unfinished work is kept for the next call.
func (r *Views) Mirror(ctx context.Context, id delta.RelationID) error {
	held, err := r.o.Versions.Acquire(ctx, log.Position{})
	if err != nil {
		return err
	}
	_, done := held.Value.Mirrors.Read(id)
	var m *mirror
	for err = held.Release(); err == nil && !done; {
		waiting, cancel := context.WithTimeoutCause(ctx, leastTurnWait+time.Duration(r.o.Views.Stats(id).Rows)*turnWaitPerRow, errBusy)
		err = r.do(waiting, func(context.Context) error {
			f := r.follower
			if v := f.find(id); m == nil && v != nil {
				m = f.mirrors.begin(v.rel)
			}
			if done = m == nil || m != f.mirrors.byID[id] || m.complete; !done {
				f.mirrors.check(m, errs.Guard(func() error { return f.fillTurn(m) }))
			}
			return nil
		})
		if cancel(); err == errBusy {
			return nil
		}
	}
	return err
}

// fillTurn fills a mirror for one turn, and adds it to the newest version if that completes it.
func (f *follower) fillTurn(m *mirror) error {
	held, err := f.o.Versions.Acquire(canceled, f.pos)
	if err != nil {
		return err
	}
	m.read.Store(true)
	turn := min(max(f.time.ended.Sub(f.time.began), leastFillTurn), mostFillTurn)
	for began := time.Now(); err == nil && !m.complete && time.Since(began) < turn; {
		err = m.fill(held.Value.Views)
	}
	if err == nil {
		err = m.publish(held.Value)
	}
	return errors.Join(err, held.Release())
}

// begin gives a view's mirror, which is empty if the view had none; nil when it cannot have one.
func (ms *mirrors) begin(rel *catalog.Relation) *mirror {
	if ms.byID != nil && ms.byID[rel.ID] == nil && len(rel.Columns) > 0 {
		ms.byID[rel.ID] = newMirror(ms.o, rel)
	}
	return ms.byID[rel.ID]
}

// check drops a mirror after an error.
func (ms *mirrors) check(m *mirror, err error) {
	if err == nil {
		return
	}
	if ms.drop(m.rel.ID); err != errUnread && !errs.Is(err, errs.NotFound) {
		ms.o.ReportDelay(fmt.Errorf("mirror of view %q: %w", m.rel.Name, err))
	}
}

func (ms *mirrors) drop(id delta.RelationID) {
	delete(ms.byID, id)
	_ = applyNext(ms.o.Mirrors, columnar.RelationChange{Relation: id, Drop: true}) // only a store that has stopped keeps the rows
}

func applyNext(store *columnar.Store, change columnar.RelationChange) error {
	return store.Apply(log.Position{Sequence: store.Position().Sequence + 1}, change)
}

// follow gives a view's change, which b has already, to its mirror.
func (ms *mirrors) follow(v *view, d delta.Delta, b *heap.Batch) {
	if m := ms.byID[v.rel.ID]; m != nil {
		ms.check(m, errs.Guard(func() error { return m.follow(v, d, b) }))
	}
}

func (ms *mirrors) publish(v *version.Version) {
	for _, m := range ms.byID {
		ms.check(m, m.publish(v))
	}
}

// save marks the complete mirrors with a Position that the heap has on disk, and flushes them. Any later change removes the mark,
// so a mirror with rows that a crash takes from the heap is never resumed.
func (ms *mirrors) save(at log.Position) {
	for id, m := range ms.byID {
		if m.complete && m.saved != at {
			m.saved = at
			ms.check(m, applyNext(ms.o.Mirrors, columnar.RelationChange{Relation: id, Mark: at}))
		}
	}
	if err := ms.o.Mirrors.Flush(); err != nil {
		ms.o.ReportDelay(err)
	}
}

// resume brings the saved mirrors to the heap's Position, whose catalog is snap, and drops the others. It runs before the heap's first
// write of this start.
func (ms *mirrors) resume(snap *catalog.Snapshot) error {
	ms.byID = map[delta.RelationID]*mirror{}
	store := ms.o.Mirrors
	if err := store.Apply(slices.MaxFunc(store.Positions(), log.Position.Compare)); err != nil {
		return err
	}
	saved, err := store.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = saved.Close() }()
	for _, id := range saved.Relations() {
		columns, _ := saved.Relation(id)
		if rel, ok := snap.ByID(id); !ok || columns.Mark == (log.Position{}) || ms.o.Views.Position().Less(columns.Mark) {
			ms.drop(id)
		} else if m := ms.begin(rel); m != nil {
			ms.check(m, m.catchUp(columns.Mark))
		}
	}
	ms.save(ms.o.Views.Position())
	return nil
}
