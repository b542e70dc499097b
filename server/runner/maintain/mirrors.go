package maintain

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

// The view maintainer fills a mirror in turns, and checks for new ticks between them. A turn lasts as long as the last
// tick did, between leastFillTurn and mostFillTurn, so that a busy view maintainer gives ticks and filling about equal
// time.
const (
	leastFillTurn = 5 * time.Millisecond
	mostFillTurn  = 100 * time.Millisecond
)

// A query waits for each turn about as long as it would run without the mirror: leastTurnWait, plus turnWaitPerRow for
// each row of the view.
const (
	leastTurnWait  = time.Second
	turnWaitPerRow = time.Microsecond
)

var errBusy = errors.New("the view maintainer is too busy to fill a mirror")

// mirrors holds the mirrors of all views. Their store takes no part in a replay: its Positions only count its own
// writes. The heap has all rows, so a mirror can simply be dropped after an error.
type mirrors struct {
	o    *options
	byID map[delta.RelationID]*mirror // nil until resume
}

// Mirror fills the mirror of a view. It returns when the newest version has the mirror, when filling has failed, or
// when the view maintainer is too busy to continue; none of these is an error. The next call continues unfinished work.
func (r *Views) Mirror(ctx context.Context, id delta.RelationID) error {
	held, err := r.o.Versions.Acquire(ctx, log.Position{})
	if err != nil {
		return err
	}
	_, done := held.Value.Mirrors.Read(id)
	var m *mirror
	for err = held.Release(); err == nil && !done; {
		waiting, cancel := context.WithTimeoutCause(ctx, leastTurnWait+time.Duration(r.o.Views.Stats(id).Rows)*turnWaitPerRow, errBusy)
		err = r.doAnyTime(waiting, func(context.Context) error {
			mt := r.maintainer
			if v := mt.find(id); m == nil && v != nil {
				m = mt.mirrors.begin(v.rel)
			}
			if done = m == nil || m != mt.mirrors.byID[id] || m.complete; !done {
				mt.mirrors.dropOnError(m, errs.Guard(func() error { return mt.fillOneTurn(m) }))
			}
			return nil
		})
		cancel()
		if err == errBusy {
			return nil
		}
	}
	return err
}

// fillOneTurn fills a mirror for one turn. If the mirror is then complete, it is added to the newest version.
func (mt *maintainer) fillOneTurn(m *mirror) error {
	held, err := mt.o.Versions.Acquire(canceled, mt.pos)
	if err != nil {
		return err
	}
	m.read.Store(true)
	turn := min(max(mt.time.ended.Sub(mt.time.began), leastFillTurn), mostFillTurn)
	for began := time.Now(); err == nil && !m.complete && time.Since(began) < turn; {
		err = m.fill(held.Value.Views)
	}
	if err == nil {
		err = m.publish(held.Value)
	}
	return errors.Join(err, held.Release())
}

// begin returns a view's mirror, and creates an empty mirror if the view has none. It returns nil before resume has
// run, and for a view without columns.
func (ms *mirrors) begin(rel *catalog.Relation) *mirror {
	if ms.byID != nil && ms.byID[rel.ID] == nil && len(rel.Columns) > 0 {
		ms.byID[rel.ID] = newMirror(ms.o, rel)
	}
	return ms.byID[rel.ID]
}

// dropOnError drops a mirror unless err is nil, and reports an unexpected error.
func (ms *mirrors) dropOnError(m *mirror, err error) {
	if err == nil {
		return
	}
	ms.drop(m.rel.ID)
	if err != errUnread && !errs.Is(err, errs.NotFound) {
		ms.o.ReportDelay(fmt.Errorf("mirror of view %q: %w", m.rel.Name, err))
	}
}

func (ms *mirrors) drop(id delta.RelationID) {
	delete(ms.byID, id)
	// This fails only if the store has stopped.
	_ = applyNext(ms.o.Mirrors, columnar.RelationChange{Relation: id, Drop: true})
}

func applyNext(store *columnar.Store, change columnar.RelationChange) error {
	return store.Apply(log.Position{Sequence: store.Position().Sequence + 1}, change)
}

// apply applies a change of a view to the view's mirror, if it has one. The change must already be written to b.
func (ms *mirrors) apply(v *view, d delta.Delta, b *heap.Batch) {
	if m := ms.byID[v.rel.ID]; m != nil {
		ms.dropOnError(m, errs.Guard(func() error { return m.apply(v, d, b) }))
	}
}

func (ms *mirrors) publish(v *version.Version) {
	for _, m := range ms.byID {
		ms.dropOnError(m, m.publish(v))
	}
}

// save marks the complete mirrors with a Position up to which the heap is durable, and flushes them. Any later change
// of a mirror removes its mark, so resume never keeps a mirror with rows that the heap has lost in a crash.
func (ms *mirrors) save(at log.Position) {
	ms.mark(at)
	ms.o.flushMirrors()
}

func (ms *mirrors) mark(at log.Position) {
	for id, m := range ms.byID {
		if m.complete && m.saved != at {
			m.saved = at
			ms.dropOnError(m, applyNext(ms.o.Mirrors, columnar.RelationChange{Relation: id, Mark: at}))
		}
	}
}

func (o *options) flushMirrors() {
	if err := o.Mirrors.Flush(); err != nil {
		o.ReportDelay(err)
	}
}

// resume brings the saved mirrors up to the heap's Position, and drops the mirrors that have no usable mark. snap is
// the catalog at that Position. resume must run before the first write to the heap after a start.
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
			ms.dropOnError(m, m.catchUp(columns.Mark))
		}
	}
	ms.save(ms.o.Views.Position())
	return nil
}
