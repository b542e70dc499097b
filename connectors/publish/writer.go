package publish

import (
	"context"
	"fmt"
	"time"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// gatherFor is the pause between two readings, in which the commits of a busy server gather into one append.
	gatherFor = 10 * time.Millisecond
	// flushEvery is that pause after the views' heap was flushed: each flush makes a file that has to be compacted.
	flushEvery = 500 * time.Millisecond
	// storeEvery is how often the positions of members without changes are stored, so that older history can be removed.
	storeEvery = time.Minute
)

// The headers of records.
const (
	positionHeader = "miracledb.position"
	// webhookHeader has the id of the publication whose webhook gets the record. Others may write to the same topic.
	webhookHeader = "miracledb.webhook"
	errorHeader   = "miracledb.error"
)

// writer writes the events of a job's members to their topics.
type writer struct {
	*job
	events  *bus.Subscription
	targets []target // by member
	// stored is when the places of all members were stored last, flushed when the views' heap was flushed last.
	stored, flushed time.Time
}

// write runs until it fails; nil: the publication has another definition.
func (j *job) write(ctx context.Context) error {
	sources := make([]bus.Source, len(j.members))
	for i, m := range j.members {
		sources[i] = bus.Source{Relation: m.Relation, From: j.ledger.of(m).Place}
	}
	events, err := j.o.Bus.Subscribe(ctx, sources...)
	if err != nil {
		return err
	}
	defer events.Close()
	w := &writer{job: j, events: events, targets: make([]target, len(sources))}
	for seen := (*catalog.Snapshot)(nil); seen == events.Catalog() || j.definedBy(events.Catalog()); {
		seen = events.Catalog()
		if err := w.catchUp(ctx); err != nil {
			return err
		}
		j.written.Store(new(events.Position()))
		clock.Sleep(ctx, max(gatherFor, flushEvery-time.Since(w.flushed)))
		if err := events.Advance(ctx, true); err != nil {
			return err
		}
	}
	return nil
}

// catchUp writes all events up to the subscription's Position.
func (w *writer) catchUp(ctx context.Context) error {
	for ctx.Err() == nil {
		batch, err := w.events.Next()
		if err != nil {
			return err
		}
		out := newOutput()
		counts, err := w.encode(ctx, out, batch)
		if err == nil {
			err = w.commit(ctx, out, counts)
		}
		if err != nil {
			return err
		}
		if w.report(&w.writeFault, nil); len(batch) == 0 {
			return nil
		}
	}
	return ctx.Err()
}

// encode adds the records of events to out, and counts the changes of each member.
func (w *writer) encode(ctx context.Context, out *output, batch []bus.Event) (map[int]int64, error) {
	wanted, counts, add := wantedOps(w.publication), map[int]int64{}, recordWriter(out.add)
	for i := range batch {
		e, t := &batch[i], &w.targets[batch[i].Source]
		if !wanted[e.Op] {
			continue
		}
		if counts[e.Source]++; counts[e.Source] == 1 {
			m := w.members[e.Source]
			err := w.o.Allowed(w.publication.OwnerID(), e.Shape.Relation, m.Topic)
			if err == nil {
				err = w.aim(ctx, t, m, e.Shape)
			}
			if err != nil {
				return nil, fmt.Errorf("%s: %w", e.Shape.Relation.Name, err)
			}
		}
		if t.movesKey(&e.Change) {
			t.write(add, &feed.Change{Op: feed.Delete, Before: e.Before, Position: e.Change.Position}, out.now)
		}
		t.write(add, &e.Change, out.now)
	}
	return counts, nil
}

// commit appends the records together with the places of the members that they are of.
func (w *writer) commit(ctx context.Context, out *output, counts map[int]int64) error {
	all := time.Since(w.stored) >= storeEvery
	if all {
		w.stored = time.Now()
	}
	made, views := map[delta.RelationID]*progress{}, false
	for i, m := range w.members {
		if all || counts[i] > 0 {
			made[m.ID] = &progress{Place: w.events.Place(i), Changes: w.ledger.of(m).Changes + counts[i]}
			rel, _ := w.events.Catalog().ByID(m.Relation)
			views = views || rel.Kind == catalog.MaterializedView
		}
	}
	if len(made) == 0 {
		return nil
	}
	if views && w.o.Views.DurablePosition().Less(w.events.Position()) {
		w.flushed = time.Now()
		if err := w.o.Views.Flush(); err != nil {
			return err
		}
	}
	return w.ledger.commit(ctx, w.term.Log, out, made)
}
