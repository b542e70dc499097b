package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
)

// drainWithin is how long a statement that ends a relation waits for its publications. It holds the catalog's lock meanwhile.
const drainWithin = 30 * time.Second

// lookWithin is how long the statement then looks for unsent changes, for which a view may have to catch up.
const lookWithin = 5 * time.Second

// Status reports what a publication is doing.
func (p *Publisher) Status(pub *catalog.Publication) pgcatalog.PublicationStatus {
	end, j := p.o.Log.End(), cmp.Or(p.jobs()[pub.ID], &job{})
	if !pub.Active() {
		return pgcatalog.PublicationStatus{State: "inactive"}
	}
	p.follow()
	hook := p.ledger.get(pub.ID)
	s := pgcatalog.PublicationStatus{State: "streaming", Position: end, Delivered: hook.Delivered, Dead: hook.Dead, Unsettled: hook.Dead - hook.Settled}
	written := j.written.Load()
	for _, m := range p.o.Catalog.Current().MembersOf(pub) {
		stored := p.ledger.of(m)
		at := stored.Place.After
		if written != nil && !written.Less(at) {
			at = *written
		} else if stored.Place.Snapshot {
			s.State = "copying"
		}
		s.Skipped += stored.Skipped
		s.Changes += stored.Changes
		if at.Less(s.Position) {
			s.Position = at
		}
	}
	if p.term.Load() == nil { // A standby cannot tell the lag, because the leader stores no progress while nothing is sent.
		s.State = "standby"
	} else if s.Position.Less(end) {
		s.Lag = p.ageAfter(s.Position, end)
	}
	if topic, ok := p.o.Log.Topic(pub.Option("topic")); ok {
		if bounds, err := p.o.Log.Bounds(log.Partition{Topic: topic.ID}); err == nil {
			s.Pending = max(0, bounds.End-max(bounds.Start, hook.Offset, j.sent.Load()))
		}
	}
	if !pub.Is("enabled") {
		s.State = "disabled"
	} else if err := cmp.Or(j.writeFault.Load(), j.sendFault.Load()); err != nil {
		s.State, s.Error = "failing", (*err).Error()
	} else if len(pub.Lost) > 0 {
		s.State = "failing"
		s.Error = fmt.Sprintf("dropped while published: %s; add another relation with ALTER PUBLICATION ... ADD TABLE, or name the others with SET TABLE",
			strings.Join(pub.Lost, ", "))
	}
	return s
}

// Unfit returns the reason why this node, which has become the leader, cannot continue a publication that another node of the cluster could.
// It returns nil if this node can continue all publications.
func (p *Publisher) Unfit(ctx context.Context) (err error) {
	held, err := p.o.Bus.Versions.AcquireFor(ctx, views.Need{At: p.o.Log.End()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, held.Release()) }()
	p.follow()
	snap := held.Value.Catalog
	for _, m := range snap.Members(func(m *catalog.Member) bool { return m.Topic != "" }) {
		pub := snap.PublicationByID(m.Publication)
		if rel, ok := snap.ByID(m.Relation); ok && pub != nil && pub.Is("enabled") {
			if err := held.Await(ctx, rel.ID); err != nil {
				return err
			}
			if err := held.Value.View(rel.ID).Broken; err != nil {
				return fmt.Errorf("publication %q cannot continue with %q on this node: %w", pub.Name, rel.Name, err)
			}
			if err := p.o.Bus.Feed.Continues(rel, p.ledger.of(m).Place); err != nil {
				return fmt.Errorf("publication %q cannot continue with %q on this node: %w", pub.Name, rel.Name, err)
			}
		}
	}
	return nil
}

// Alarms calls fn for each publication that fails, has dead letters or has lost its queue. The reason is left out, because not every role may see it.
func (p *Publisher) Alarms(fn func(severity, message, hint string)) {
	for _, pub := range p.o.Catalog.Current().Publications() {
		st := p.Status(pub)
		if len(pub.Lost) > 0 && st.Error != "" {
			fn("warning", fmt.Sprintf("publication %q has lost a relation", pub.Name), "Its owner can see which in miracledb_publications, and adds another or drops the publication.")
		} else if st.Error != "" {
			fn("warning", fmt.Sprintf("publication %q is failing", pub.Name), "Its owner can see the reason in miracledb_publications.")
		}
		if p.hasLostQueue(pub) {
			fn("warning", fmt.Sprintf("the webhook of publication %q has not got the changes that were queued at the restored time", pub.Name),
				"Its owner sets another topic to send all rows again, and calls discard_dead_letters to end this alarm.")
		}
		if st.Unsettled > 0 && pub.Endpoint != "" {
			fn("warning", fmt.Sprintf("publication %q has %d dead letters", pub.Name, st.Unsettled), "Its owner calls replay_dead_letters or discard_dead_letters.")
		}
	}
}

// Lag returns the age of the oldest commit that a publication has yet to write. It also works before this node has begun to run the
// publication.
func (p *Publisher) Lag(pub *catalog.Publication) time.Duration {
	if at, end := p.Status(pub).Position, p.o.Log.End(); pub.Active() && at.Less(end) {
		return p.ageAfter(at, end)
	}
	return 0
}

// ageAfter is the age of the first append in (after, end] that the log still has.
func (p *Publisher) ageAfter(after, end log.Position) (age time.Duration) {
	kept := func(i int) bool {
		t, err := p.o.Log.TimeOf(log.Position{Epoch: end.Epoch, Sequence: after.Sequence + 1 + uint64(i)})
		if err == nil {
			age = max(age, time.Since(t))
		}
		return err == nil
	}
	if !kept(0) {
		sort.Search(int(end.Sequence-after.Sequence), kept)
	}
	return age
}

// timeOf returns the time of an append, or the current time if the log does not know it.
func (p *Publisher) timeOf(at log.Position) time.Time {
	if t, err := p.o.Log.TimeOf(at); err == nil {
		return t
	}
	return time.Now()
}

// HasPlace implements schemachange.Publisher.
func (p *Publisher) HasPlace(m *catalog.Member) bool {
	p.follow()
	stored := p.ledger.get(m.ID)
	return stored.Version != 0 && !stored.Place.Snapshot
}

// Drain waits until a published relation's topic or Iceberg table has all that is committed, and reports whether it has. It gives up on a
// publication that is disabled, fails or takes too long.
func (p *Publisher) Drain(ctx context.Context, m *catalog.Member) bool {
	// An idle member does not wait for the others. One without a stored place waits for that, so that a successor can take it.
	return p.HasPlace(m) && p.owesNothing(ctx, m) || p.awaitWritten(ctx, m) || p.owesNothing(ctx, m)
}

// owesNothing reports whether a member has no change to send after its stored place.
func (p *Publisher) owesNothing(ctx context.Context, m *catalog.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, lookWithin)
	defer cancel()
	p.follow()
	pub, stored := p.o.Catalog.Current().PublicationByID(m.Publication), p.ledger.of(m)
	if pub == nil || m.Reconciles && stored.Version == 0 {
		return false
	}
	events, err := p.o.Bus.Subscribe(ctx, bus.Source{Relation: m.Relation, From: stored.Place})
	if err != nil {
		return false
	}
	defer events.Close()
	for wanted := wantedOps(pub); ctx.Err() == nil; {
		batch, err := events.Next()
		if err != nil || slices.ContainsFunc(batch, func(e bus.Event) bool { return wanted[e.Op] }) {
			return false
		}
		if len(batch) == 0 {
			return true
		}
	}
	return false
}

// awaitWritten waits a limited time until the publication of a member has written all that is committed, and reports whether it has.
func (p *Publisher) awaitWritten(ctx context.Context, m *catalog.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, drainWithin)
	defer cancel()
	pub := p.o.Catalog.Current().PublicationByID(m.Publication)
	if term := p.starting.Load(); term != nil {
		return p.writeBacklog(ctx, *term, pub)
	}
	if p.o.Paused {
		return false
	}
	for end := p.o.Log.End(); pub != nil && pub.Is("enabled") && ctx.Err() == nil; clock.Sleep(ctx, gatherFor) {
		j := p.jobs()[pub.ID]
		if j == nil || j.publication != pub {
			continue
		}
		if at := j.written.Load(); at != nil && !at.Less(end) {
			return true
		}
		if j.writeFault.Load() != nil {
			break
		}
		select {
		case j.hurry <- struct{}{}:
		default:
		}
	}
	return false
}
