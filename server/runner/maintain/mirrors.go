package maintain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// A query fills a mirror in turns, between which the view takes its steps. A turn lasts as long as the last step did, between leastFillTurn
// and mostFillTurn, so that a busy view gives steps and filling about equal time.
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

var errBusy = errors.New("the view is too busy to fill its mirror")

// mirrors holds the mirrors of all views, each of which belongs to the owner of its view's task. Their store takes no part in a replay: its
// Positions only count its own writes. The heap has all rows, so a mirror can simply be dropped after an error.
type mirrors struct {
	o    *options
	byID sync.Map
	// writing orders the writes of the store. isReady is set once all its relations are at one Position.
	writing iolock.Mutex
	isReady bool
}

func (ms *mirrors) find(id delta.RelationID) *mirror {
	if m, ok := ms.byID.Load(id); ok {
		return m.(*mirror)
	}
	return nil
}

// Mirror fills the mirror of a view. It returns when the view's next version has the mirror, when filling has failed, or when the view is
// too busy to continue; none of these is an error. The next call continues unfinished work.
func (r *Views) Mirror(ctx context.Context, id delta.RelationID) error {
	current, err := r.o.Versions.AcquireFor(ctx, views.Need{Views: []delta.RelationID{id}})
	if err != nil {
		return err
	}
	_, done := current.Value.Mirror(id)
	release(current)
	s := r.o.scheduler
	var m *mirror
	for k := s.find(id); k != nil && !done; {
		waiting, cancel := context.WithTimeoutCause(ctx, leastTurnWait+time.Duration(r.o.Views.Stats(id).Rows)*turnWaitPerRow, errBusy)
		err := s.claim(waiting, k)
		cancel()
		if err == errBusy {
			return nil
		} else if err != nil {
			return err
		}
		if m == nil && k.resumed && k.v != nil && k.v.rel.ID == id {
			m = r.o.mirrors.begin(k.v.rel)
		}
		if done = m == nil || m != r.o.mirrors.find(id); !done {
			r.o.mirrors.dropOnError(m, errs.Guard(func() error { return k.fillOneTurn(m) }))
			done = m.complete.Load()
		}
		s.unclaim(k)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

// fillOneTurn fills a mirror for one turn. If the mirror is then complete, it is added to the newest version that has the view.
func (k *task) fillOneTurn(m *mirror) error {
	m.read.Store(true)
	turn := min(max(k.v.flow.last, leastFillTurn), mostFillTurn)
	for began := time.Now(); !m.complete.Load() && time.Since(began) < turn; {
		if err := m.fill(k.o.Views); err != nil {
			return err
		}
	}
	s := k.s
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !k.place.Awake() && s.mu.last != nil:
		return m.publish(s.mu.last.Value)
	case k.shown != nil && k.shown.Value.At == k.from.at:
		return m.publish(k.shown.Value)
	}
	return nil
}

// begin returns a view's mirror, and creates an empty mirror if the view has none. It returns nil for a view without columns.
func (ms *mirrors) begin(rel *catalog.Relation) *mirror {
	if ms.find(rel.ID) == nil && len(rel.Columns) > 0 {
		ms.byID.Store(rel.ID, newMirror(ms.o, rel))
	}
	return ms.find(rel.ID)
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
	ms.byID.Delete(id)
	_ = ms.write(columnar.RelationChange{Relation: id, Drop: true}) // This fails only if the store has stopped.
}

// write applies changes to the store.
func (ms *mirrors) write(changes ...columnar.RelationChange) error {
	ms.writing.Lock()
	defer ms.writing.Unlock()
	store := ms.o.Mirrors
	if !ms.isReady {
		if err := store.Apply(slices.MaxFunc(store.Positions(), log.Position.Compare)); err != nil {
			return err
		}
		ms.isReady = true
	}
	if len(changes) == 0 {
		return nil
	}
	return store.Apply(log.Position{Sequence: store.Position().Sequence + 1}, changes...)
}

// apply applies a change of a view to the view's mirror, if it has one. The change must already be written to b.
func (ms *mirrors) apply(v *view, d delta.Delta, b *heap.Batch) {
	if m := ms.find(v.rel.ID); m != nil {
		ms.dropOnError(m, errs.Guard(func() error { return m.apply(v, d, b) }))
	}
}

// add adds a view's mirror to a version, if it has one.
func (ms *mirrors) add(id delta.RelationID, to *version.Version) {
	if m := ms.find(id); m != nil {
		ms.dropOnError(m, m.publish(to))
	}
}

// addIdle adds the mirrors of the views that a new version has from the start. The next owner of its task drops a damaged mirror.
func (ms *mirrors) addIdle(to *version.Version) {
	for id, m := range ms.byID.Range {
		if _, missing := to.Missing[id.(delta.RelationID)]; !missing {
			_ = m.(*mirror).publish(to)
		}
	}
}

// mark marks a view's complete mirror with a Position up to which the heap is about to be durable. Any later change of a mirror removes its
// mark, so resumeMirror never keeps a mirror with rows that the heap has lost in a crash.
func (ms *mirrors) mark(id delta.RelationID, at log.Position) {
	if m := ms.find(id); m != nil && m.complete.Load() && m.saved != at {
		m.saved = at
		ms.dropOnError(m, ms.write(columnar.RelationChange{Relation: id, Mark: at}))
	}
}

func (o *options) flushMirrors() {
	if err := o.Mirrors.Flush(); err != nil {
		o.ReportDelay(err)
	}
}

// findSaved returns the mark of each mirror in the store.
func (ms *mirrors) findSaved(ids ...delta.RelationID) (map[delta.RelationID]log.Position, error) {
	if err := ms.write(); err != nil {
		return nil, err
	}
	saved, err := ms.o.Mirrors.Snapshot()
	if err != nil {
		return nil, err
	}
	if ids == nil {
		ids = saved.Relations()
	}
	marks := map[delta.RelationID]log.Position{}
	for _, id := range ids {
		if columns, ok := saved.Relation(id); ok {
			marks[id] = columns.Mark
		}
	}
	return marks, saved.Close()
}

// resumeMirror brings the view's saved mirror up to its stored rows, or drops it if it has no usable mark. It must run when the task has
// reached those rows, before it first changes them.
func (k *task) resumeMirror() {
	if k.resumed || k.v == nil || k.o.WithoutViews {
		return
	}
	k.resumed = true
	ms, rel := &k.o.mirrors, k.v.rel
	marks, err := ms.findSaved(rel.ID)
	if err != nil {
		k.o.ReportDelay(err)
	}
	mark, isSaved := marks[rel.ID]
	stored := k.o.Views.PositionOf(rel.ID)
	switch {
	case !isSaved:
	case mark.IsZero() || stored.Less(mark):
		ms.drop(rel.ID)
	case ms.begin(rel) != nil:
		m := ms.find(rel.ID)
		ms.dropOnError(m, m.catchUp(mark))
		ms.mark(rel.ID, stored)
	}
}

// dropOrphans drops the saved mirrors whose views no longer exist.
func (ms *mirrors) dropOrphans(snap *catalog.Snapshot) {
	marks, err := ms.findSaved()
	if err != nil {
		ms.o.ReportDelay(err)
	}
	for id := range marks {
		if _, ok := snap.ByID(id); !ok && ms.find(id) == nil {
			ms.drop(id)
		}
	}
}
