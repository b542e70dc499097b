package maintain

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// previewPatience is how long a statement waits for a published version, which has indexes and columns, before each attempt at a preview.
const previewPatience = 20 * time.Millisecond

// errMustWait ends an attempt at a preview.
var errMustWait = errors.New("the views cannot be stepped early now")

// AcquireFor returns a version at or after a Position in which some tables and materialized views can be read. It is a published version,
// or a version.Preview if other views delay that. The caller releases it.
func (r *Views) AcquireFor(ctx context.Context, at log.Position, relations []*catalog.Relation) (*views.Held[*version.Version], error) {
	for {
		patient, cancel := context.WithTimeout(ctx, previewPatience)
		held, err := r.o.Versions.Acquire(patient, at)
		if cancel(); !errs.Is(err, errs.Canceled) || ctx.Err() != nil {
			return held, err
		}
		base, ok := r.o.Versions.Newest()
		if !ok {
			continue
		}
		p := &preview{r: r, mt: r.maintainer, base: base.Value, relations: relations}
		if err = p.compute(ctx, at, base); err == nil {
			held, err = p.hold(base)
		}
		if failure := base.Release(); err != errMustWait {
			return held, errors.Join(err, failure)
		}
	}
}

// preview is one attempt to compute views at a Position after the newest version, base.
type preview struct {
	r         *Views
	mt        *maintainer
	guest     *guest
	base      *version.Version
	relations []*catalog.Relation
	// views are the wanted views and the views that they read, in dependency order. sources are the tables and streams that those read.
	views   []*view
	sources []delta.RelationID

	at       log.Position
	time     time.Time
	overlays []*heap.Overlay
	added    map[delta.RelationID][]arrow.Record
}

// compute makes the attempt in another goroutine, because a step must not end with the statement.
func (p *preview) compute(ctx context.Context, at log.Position, base *views.Held[*version.Version]) error {
	if p.guest = p.r.o.gate.enter(); p.guest == nil {
		return errMustWait
	}
	done, kept := make(chan error, 1), base.Retain()
	go func() {
		defer p.guest.leave()
		done <- cmp.Or(errs.Guard(func() error { return p.reach(at) }), kept.Release())
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return errMustWait
	}
}

// reach steps the views through the tick that has a Position, and collects their changes.
func (p *preview) reach(at log.Position) error {
	ticks := append([]*tick.Tick{p.mt.current}, p.guest.queued...)
	last, _ := slices.BinarySearchFunc(ticks, at, func(t *tick.Tick, at log.Position) int { return t.To.Compare(at) })
	if p.base.At != p.mt.pos || last == len(ticks) || ticks[last].Catalog != p.base.Catalog {
		return errMustWait
	}
	for _, rel := range p.relations {
		if stored, ok := p.base.Catalog.ByID(rel.ID); rel.Kind == catalog.MaterializedView && (!ok || stored.Version != rel.Version || !p.include(rel.ID)) {
			return errMustWait
		}
	}
	first := last
	err := p.eachView(func(v *view) error {
		first = max(min(first, len(v.early)-1), 0) // the last step is looked at again, since it may be incomplete
		return nil
	})
	for i := first; i <= last && err == nil; i++ {
		err = p.take(ticks[i])
	}
	if err != nil {
		return err
	}
	p.at, p.time, p.added = ticks[last].To, ticks[last].Moment.Now, map[delta.RelationID][]arrow.Record{}
	return p.eachView(p.collect)
}

// include adds a relation and its inputs to the attempt. It reports false if one of them is a view that takes no early steps.
func (p *preview) include(id delta.RelationID) bool {
	v := p.mt.find(id)
	switch {
	case slices.Contains(p.sources, id), slices.Contains(p.views, v):
	case v == nil:
		p.sources = append(p.sources, id)
	case v.broken != nil || v.isRecomputed() || v.rel.Staged() || v.rel.Spread != nil || v.rel.SharedTime || mayViolateIndex(v.rel),
		p.base.Broken[id] != nil || p.base.Failure(v.rel) != nil || p.mt.isConsulted(v),
		slices.ContainsFunc(v.inputs, func(in delta.RelationID) bool { return !p.include(in) }):
		return false
	default:
		p.views = append(p.views, v)
	}
	return true
}

// mayViolateIndex reports whether a view has a unique index that its key does not imply. Only storing its rows finds a violation.
func mayViolateIndex(rel *catalog.Relation) bool {
	return slices.ContainsFunc(rel.Indexes, func(x catalog.Index) bool {
		return x.Unique && (!rel.Keyed() || slices.ContainsFunc(rel.Key, func(column int) bool { return !slices.Contains(x.Columns, column) }))
	})
}

// eachView calls fn with each view under its mutex. It does not wait for a mutex, since that view may be the slow one.
func (p *preview) eachView(fn func(*view) error) (err error) {
	for i := 0; i < len(p.views) && err == nil; i++ {
		v := p.views[i]
		if !v.mu.TryLock() {
			return errMustWait
		}
		err = errs.Guard(func() error { return fn(v) })
		v.mu.Unlock()
	}
	return err
}

// take gives each view a complete earlyStep for a tick.
func (p *preview) take(t *tick.Tick) error {
	if !p.canTake(t) {
		return errMustWait
	}
	deltas, loaded := map[delta.RelationID]delta.Delta{}, false
	return p.eachView(func(v *view) error {
		switch {
		case v.hasTaken(t.To):
		case !v.synced || !p.guest.isWelcome() || p.r.o.earlyBytes.Load() > p.r.o.queueBytes():
			return errMustWait
		case t == p.mt.current && (!v.isDue(t.To) || v.failed != nil || v.divided == t.To):
			if !v.noteStepped(t) {
				return errMustWait
			}
		default:
			if !loaded {
				if err := p.load(t, deltas); err != nil {
					return err
				}
			}
			loaded = true
			p.mt.stepEarly(p.guest.running, v, t, deltas)
		}
		s := v.early[v.findEarly(t.To)]
		if deltas[v.rel.ID] = s.out; !s.complete {
			return errMustWait
		}
		return nil
	})
}

// canTake reports whether a tick needs nothing of the views but a step with changes that fit into memory.
func (p *preview) canTake(t *tick.Tick) bool {
	for _, c := range t.Bulk.Commits {
		if rel, ok := t.Catalog.ByTopic(c.Partition.Topic); ok && slices.Contains(p.sources, rel.ID) {
			return false
		}
	}
	return t.Tables != nil && t.Orders.Backfill == nil && p.r.o.Split.At.Less(t.From) && p.r.o.Split.Until.Less(t.From) &&
		!slices.ContainsFunc(t.Large, func(rel *catalog.Relation) bool { return slices.Contains(p.sources, rel.ID) })
}

// load adds the changes of the sources in a tick to deltas.
func (p *preview) load(t *tick.Tick, deltas map[delta.RelationID]delta.Delta) error {
	if t != p.mt.current {
		copied, err := p.r.copyInputs(p.guest.running, t, p.sources)
		maps.Copy(deltas, copied)
		return err
	}
	for _, id := range p.sources {
		deltas[id] = t.Deltas[id]
	}
	return nil
}

// collect adds the changes of a view up to p.at to the result, if the statement reads the view.
func (p *preview) collect(v *view) error {
	if !slices.ContainsFunc(p.relations, func(rel *catalog.Relation) bool { return rel.ID == v.rel.ID }) {
		return nil
	}
	steps := slices.DeleteFunc(slices.Clone(v.early[:v.findEarly(p.at)+1]), func(s *earlyStep) bool { return s.out.Len() == 0 })
	changes := 0
	for _, s := range steps {
		if changes += s.out.Len(); v.rel.AppendOnly {
			p.added[v.rel.ID] = append(p.added[v.rel.ID], s.out.Rows)
		}
	}
	if v.rel.AppendOnly || changes == 0 {
		return nil
	}
	// The last overlay is continued, unless it is too new, too old, or mostly has rows that are stored by now.
	o := v.overlay
	if o == nil || p.at.Less(o.At) || o.At.Less(p.base.At) || o.Len() > 2*changes {
		o = &heap.Overlay{Relation: v.rel.ID, At: p.base.At}
	}
	encoder, from := &view{rel: v.rel, schema: v.schema}, o.At // the view's own buffers may be in use
	if to := steps[len(steps)-1].to; from.Less(to) {
		o = o.CloneAt(to)
	}
	for _, s := range steps {
		if from.Less(s.to) {
			if err := o.Edit(p.base.Views, encoder.encode(s.out)); err != nil {
				return err
			}
		}
	}
	v.overlay, p.overlays = o, append(p.overlays, o)
	return nil
}

// hold returns the version of an attempt that has succeeded.
func (p *preview) hold(base *views.Held[*version.Version]) (*views.Held[*version.Version], error) {
	newest, err := p.r.o.Tables.Snapshot()
	if err != nil {
		return nil, err
	}
	tables, err := newest.AsOf(p.at)
	if err != nil {
		return nil, errors.Join(err, newest.Close())
	}
	return views.Hold(&version.Version{At: p.at, Time: p.time, Catalog: p.base.Catalog, Tables: tables, Views: p.base.Views.Under(p.at, p.overlays),
		Columnar: p.base.Columnar, Of: base.Retain(), Preview: &version.Preview{Added: p.added, Tables: newest}}), nil
}
