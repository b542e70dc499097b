package publish

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// gatherFor is the pause between two reads of changes, during which the commits of a busy server gather into one append.
	gatherFor = 10 * time.Millisecond
	// flushEvery replaces gatherFor after a flush of the views' heap, because each flush creates a file that has to be compacted.
	flushEvery = 500 * time.Millisecond
	// storeEvery is how often the progress of published relations without changes is stored, so that older history can be removed.
	storeEvery = time.Minute
	// appendBytes is the size of records at which a batch of events continues in another append. A view can produce many records from each
	// event.
	appendBytes = 8 << 20
)

// The headers of records.
const (
	positionHeader = "miracledb.position"
	// webhookHeader has the id of the publication whose webhook gets the record. Others may write to the same topic.
	webhookHeader = "miracledb.webhook"
	errorHeader   = "miracledb.error"
)

// writer writes the changes of a publication's relations (members) to their topics. It reads them as batches of events from package bus,
// has each member's target encode them, and appends the records together with the members' new places, from which reading would resume.
type writer struct {
	*job
	events  *bus.Subscription
	targets []*target // by member; nil until it has had an event
	sources []bus.Source
	// last is the number of the batch of events that was read last.
	last int64
	// warned is when a skipped row was last logged.
	warned time.Time
	// stored is when the progress of all members was last stored, and storedAt is the Position at that time. flushed is when the views'
	// heap was last flushed.
	stored, flushed time.Time
	storedAt        log.Position
}

// newWriter returns a writer that resumes from the stored progress. The caller closes it.
func (j *job) newWriter(ctx context.Context) (*writer, error) {
	sources := make([]bus.Source, len(j.members))
	for i, m := range j.members {
		key, err := j.consumerKey(m)
		if err != nil {
			return nil, err
		}
		if m.Reconciles && j.ledger.get(m.ID).Version == 0 {
			err := j.reconcileTopic(ctx, m, key)
			key.Close()
			if rel, ok := j.o.Catalog.Current().ByID(m.Relation); err != nil && ok {
				return nil, fmt.Errorf("%s: %w", rel.Name, err)
			} else if err != nil {
				return nil, err
			}
		}
		sources[i] = bus.Source{Relation: m.Relation, From: j.ledger.of(m).Place, IsNew: j.ledger.get(m.ID).Version == 0, Key: key}
	}
	events, err := j.o.Bus.Subscribe(ctx, sources...)
	if err != nil {
		return nil, err
	}
	return &writer{job: j, events: events, targets: make([]*target, len(sources)), sources: sources}, nil
}

// consumerKey returns the key by which the consumers of a member's records identify a row, or nil if that is the relation's own key or if rows
// are only added. Rows in different topics are different rows.
func (j *job) consumerKey(m *catalog.Member) (*feed.Key, error) {
	if j.publication.Options[catalog.KeyOption] == "" {
		return nil, nil
	}
	r, err := schemachange.PlanRecords(j.o.Catalog.Current(), j.publication, m)
	if err != nil || !r.Retracts() {
		return nil, err
	}
	if r.Topic >= 0 && !slices.Contains(r.Key, r.Topic) {
		return feed.NewKey(append(r.Key, r.Topic)), nil
	}
	return feed.NewKey(r.Key), nil
}

func (w *writer) close() {
	w.events.Close()
	for _, source := range w.sources {
		source.Key.Close()
	}
}

// write runs the publication's writer until it fails. It returns nil when the publication's definition has changed.
func (j *job) write(ctx context.Context) error {
	w, err := j.newWriter(ctx)
	if err != nil {
		return err
	}
	events := w.events
	defer w.close()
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
		if err := w.writeBatch(ctx, batch); err != nil {
			return err
		}
		w.report(&w.writeFault, nil)
		if len(batch) == 0 {
			return nil
		}
	}
	return ctx.Err()
}

// part is the records of consecutive events, and what they add to the progress of each member that has any.
type part struct {
	*output
	// events counts the encoded events. made has, by the index of the member, the place after its last event and its numbers of sent and
	// skipped rows.
	events int
	made   map[int]*progress
}

// writeBatch writes a batch of events. When an event cannot be sent, all before it are written first, so the publication stops at that event.
func (w *writer) writeBatch(ctx context.Context, batch []bus.Event) error {
	if err := w.prepare(batch); err != nil {
		return err
	}
	for {
		p, fault := w.encode(ctx, batch)
		if fault != nil { // The failed event may have added some of its records, so encode again without it.
			var err error
			if p, err = w.encode(ctx, batch[:p.events]); err != nil {
				return err
			}
		}
		batch = batch[p.events:]
		if err := w.commit(ctx, p, len(batch) == 0); err != nil || fault != nil || len(batch) == 0 {
			return cmp.Or(err, fault)
		}
	}
}

// prepare brings the encoders (targets) of the relations in a batch up to date.
func (w *writer) prepare(batch []bus.Event) error {
	w.last++
	for i := range batch {
		e, t := &batch[i], w.targets[batch[i].Source]
		if t != nil && t.batch == w.last {
			continue
		}
		if err := w.prepareTarget(e); err != nil {
			return w.annotateError(e, err)
		}
	}
	return nil
}

// prepareTarget readies the encoder (target) of a published relation, at that relation's first event in a batch. It plans the target again
// if the relation has been redefined, and checks the owner's privileges for a view or a row filter.
func (w *writer) prepareTarget(e *bus.Event) (err error) {
	m, snap, t := w.members[e.Source], w.events.Catalog(), w.targets[e.Source]
	if t == nil || t.planned != snap && schemachange.Redefined(t.planned, snap, m.Published()) {
		if t, err = w.newTarget(snap, m); err != nil {
			return err
		}
	}
	w.targets[e.Source], t.planned, t.batch = t, snap, w.last
	if t.query != nil { // no row may be evaluated without the privilege, because even the error could reveal it
		if err := w.o.Allowed(w.publication.OwnerID(), t.authority, ""); err != nil {
			return err
		}
		t.conceals = m.View != 0 && errs.Is(w.o.Allowed(w.publication.OwnerID(), t.records.Source, ""), errs.Denied)
	}
	return nil
}

// annotateError adds the relation's name to an error, and for a rowFault also the Position of the commit.
func (w *writer) annotateError(e *bus.Event, err error) error {
	rel, ok := w.events.Catalog().ByID(w.members[e.Source].Published())
	if !ok {
		rel = e.Shape.Relation
	}
	if isRowFault(err) && e.Op != feed.Snapshot {
		return fmt.Errorf("%s: a row at position %v: %w", rel.Name, e.Position, err)
	}
	return fmt.Errorf("%s: %w", rel.Name, err)
}

// encode makes the records of the first events of a batch, for one append. After an error, the part counts the events before the failed one.
func (w *writer) encode(ctx context.Context, batch []bus.Event) (part, error) {
	p := part{output: newOutput(), made: map[int]*progress{}}
	add, skips := recordWriter(p.addAt), w.publication.Option("on_fault") == catalog.SkipOnFault
	var e *bus.Event
	faulty := func(err error) error {
		if !skips {
			return err
		}
		p.made[e.Source].Skipped++
		if time.Since(w.warned) >= storeEvery {
			w.warned = time.Now()
			w.o.Logger.Warn("a publication skips rows that it cannot send", "publication", w.publication.Name, "error", w.annotateError(e, err))
		}
		return nil
	}
	for ; p.events < len(batch) && p.size < appendBytes; p.events++ {
		e = &batch[p.events]
		t, made := w.targets[e.Source], p.made[e.Source]
		if made == nil && !t.wanted[e.Op] {
			continue
		} else if made == nil {
			made = &progress{}
			p.made[e.Source] = made
		}
		made.Place = e.Resume
		if !t.wanted[e.Op] {
			continue
		}
		sent, err := t.send(ctx, add, &e.Change, p.now, faulty)
		if err != nil {
			return p, w.annotateError(e, err)
		}
		made.Changes += sent
	}
	return p, nil
}

// commit appends the records of p together with the new progress of their relations. whole says that p ends the batch that was read last.
func (w *writer) commit(ctx context.Context, p part, whole bool) error {
	var erased log.Position // the purge of an erasure waits until the stored progress has passed it
	if list := w.o.Catalog.Erasures(); len(list) > 0 {
		erased = list[len(list)-1].At
	}
	all := whole && (time.Since(w.stored) >= storeEvery || w.storedAt.Less(erased) && !w.events.Position().Less(erased))
	if all {
		w.stored, w.storedAt = time.Now(), w.events.Position()
	}
	made := map[delta.RelationID]*progress{}
	var views []delta.RelationID
	for i, m := range w.members {
		if !all && p.made[i] == nil {
			continue
		}
		next, before := *cmp.Or(p.made[i], &progress{}), w.ledger.of(m)
		next.Changes, next.Skipped = next.Changes+before.Changes, next.Skipped+before.Skipped
		if whole {
			next.Place = w.events.Place(i)
		}
		made[m.ID] = &next
		if rel, _ := w.events.Catalog().ByID(m.Relation); rel.Kind == catalog.MaterializedView {
			views = append(views, rel.ID)
		}
	}
	if len(made) == 0 {
		return nil
	}
	if len(views) > 0 && w.o.Views.DurablePosition().Less(w.events.Position()) {
		w.flushed = time.Now()
		if err := w.o.Views.FlushReached(w.events.Position(), views...); err != nil {
			return err
		}
	}
	return w.ledger.commit(ctx, w.term.Log, p.output, made)
}
