package bus

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// batchBytes is the size of rows in memory from which Next stops at the end of a transaction. At twice that size it stops within one.
const batchBytes = 1 << 20

// Bus opens subscriptions.
type Bus struct {
	Feed     *feed.Feed
	Log      log.Log
	Versions *views.Latest[*version.Version]
}

// Source is a relation and the place where its events begin.
type Source struct {
	Relation delta.RelationID
	From     feed.Place
	// Key is nil unless the subscriber identifies rows by other columns than the relation's key. The subscriber closes it.
	Key *feed.Key
	// Unique is feed.Shape.Unique.
	Unique []int
	// Now replaces From.After with the present.
	Now bool
	// IsNew says that nothing was read yet, so that From may move back to where a view's step began.
	IsNew bool
	// Exact makes it an error that an append-only view is computed again with other rows. Otherwise its later rows follow.
	Exact bool
	// HoldsRows makes that an error after an erasure too.
	HoldsRows bool
}

// Event is one change of one row.
type Event struct {
	feed.Change
	// Source is the index of its relation among the subscription's sources.
	Source int
}

// Subscription reads the events of its sources, one version after the other. It is for one goroutine at a time.
type Subscription struct {
	bus     *Bus
	sources []Source // From moves with the events that are read
	shapes  []*feed.Shape
	at      log.Position
	catalog *catalog.Snapshot
	held    *views.Held[*version.Version] // nil: the version is read to its end
	streams []*stream                     // those that have events left, by their next Position
	started bool
	// failure ends the subscription once the events before it have been returned.
	failure error
}

// stream is the events of one source up to the held version.
type stream struct {
	head Event
	next func() (feed.Change, bool)
	stop func()
	err  error
}

// Subscribe opens a subscription over all that is committed. The caller closes it.
func (b *Bus) Subscribe(ctx context.Context, sources ...Source) (*Subscription, error) {
	s := &Subscription{bus: b, sources: slices.Clone(sources), shapes: make([]*feed.Shape, len(sources))}
	if err := s.Advance(ctx, false); err != nil {
		s.Close() // an ended context fails after the version is acquired
		return nil, err
	}
	for i := range s.sources {
		if s.sources[i].Now {
			s.sources[i].From.After = s.at
		}
	}
	return s, nil
}

// SubscribeTo opens a subscription over all that is committed up to a version, which has the sources' views.
func (b *Bus) SubscribeTo(ctx context.Context, v *views.Held[*version.Version], sources ...Source) (*Subscription, error) {
	s := &Subscription{bus: b, sources: slices.Clone(sources), shapes: make([]*feed.Shape, len(sources)), held: v.Retain()}
	if err := s.awaitTables(ctx); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Advance moves the subscription to a newer version of the database, up to which Next then reads. Without wait, that version has all
// commits so far. With wait, it has at least one commit after Position, to any relation.
func (s *Subscription) Advance(ctx context.Context, wait bool) (err error) {
	s.Close()
	to := s.bus.Log.End()
	if wait {
		to = log.Position{Epoch: s.at.Epoch, Sequence: s.at.Sequence + 1}
	}
	need := views.Need{At: to}
	for _, source := range s.sources {
		need.Views = append(need.Views, source.Relation)
	}
	if s.held, err = s.bus.Versions.AcquireFor(ctx, need); err != nil {
		return err
	}
	if v := s.held.Value; v.Replicated && s.hasView(v.Catalog) {
		s.Close()
		need.Shared = true
		if s.held, err = s.bus.Versions.AcquireFor(ctx, need); err != nil {
			return err
		}
	}
	return s.awaitTables(ctx)
}

// awaitTables waits until the held version has the rows of all sources, because Next cannot be canceled.
func (s *Subscription) awaitTables(ctx context.Context) error {
	for _, source := range s.sources {
		if err := s.held.Value.Tables.Await(ctx, source.Relation); err != nil {
			return err
		}
	}
	s.at, s.catalog = s.held.Value.At, s.held.Value.Catalog
	return ctx.Err()
}

// hasView reports whether a source is a materialized view or is sharded. In a cluster, the changes of such a source are read only up to
// Positions at which all members compute all views (shared cuts).
func (s *Subscription) hasView(snap *catalog.Snapshot) bool {
	return slices.ContainsFunc(s.sources, func(source Source) bool {
		rel, ok := snap.ByID(source.Relation)
		return ok && (rel.Kind == catalog.MaterializedView || snap.Sharded(rel))
	})
}

// Position returns the Position up to which Next reads.
func (s *Subscription) Position() log.Position { return s.at }

// Catalog is the catalog at Position.
func (s *Subscription) Catalog() *catalog.Snapshot { return s.catalog }

// Place returns the position of a source after the events that Next has returned.
func (s *Subscription) Place(source int) feed.Place { return s.sources[source].From }

// Next returns the next events, ordered by Position and source, and then as by feed.NetChanges; none when all up to Position are read. An error ends the subscription:
// NotFound when the changes are no longer kept, Conflict when a relation was dropped or a view has stopped, 23505 while a Key is not unique.
func (s *Subscription) Next() ([]Event, error) { return s.next(batchBytes) }

func (s *Subscription) next(enough int64) (events []Event, err error) {
	if s.held == nil || s.failure != nil {
		return nil, s.failure
	}
	if !s.started {
		if err := s.start(); err != nil {
			return nil, err
		}
	}
	for size := int64(0); len(s.streams) > 0; {
		first := s.streams[0]
		e := first.head
		if size >= 2*enough || size >= enough && e.Position != events[len(events)-1].Position {
			return events, nil
		}
		events, size = append(events, e), size+e.Before.Bytes()+e.After.Bytes()
		s.sources[e.Source].From = e.Resume
		s.streams = slices.Delete(s.streams, 0, 1)
		if s.failure = s.pull(first); s.failure != nil {
			return events, nil
		}
	}
	for i := range s.sources {
		s.sources[i].From = feed.Place{After: s.at}
	}
	s.Close()
	return events, nil
}

var errStopped = errors.New("the subscriber has stopped reading")

func (s *Subscription) start() error {
	s.started = true
	for i := range s.sources {
		if err := s.startSource(s.held.Value, i); err != nil {
			return &StartError{i, err}
		}
	}
	return nil
}

// StartError says why the changes of a source cannot be read. Next returns it before any event of its version.
type StartError struct {
	Source int
	error
}

func (e *StartError) Unwrap() error { return e.error }

func (s *Subscription) startSource(v *version.Version, i int) (err error) {
	source := s.sources[i]
	rel, ok := v.Catalog.ByID(source.Relation)
	if !ok {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "the relation was dropped or rewritten while its changes were followed")
	}
	if s.shapes[i] == nil || s.shapes[i].Relation != rel {
		s.shapes[i] = feed.ShapeOf(rel)
		s.shapes[i].Unique = source.Unique
	}
	if err := s.checkRows(v, rel, source); err != nil {
		return err
	}
	if source.IsNew && !source.From.Snapshot {
		if source.From, err = s.bus.Feed.BeginningOf(rel, source.From.After); err != nil {
			return err
		}
	}
	s.sources[i].IsNew = false
	st := &stream{head: Event{Source: i}}
	st.next, st.stop = iter.Pull(func(yield func(feed.Change) bool) {
		// The stream outlives each call of Next, and reads only what is there.
		st.err = s.bus.Feed.NetChanges(context.Background(), v, s.shapes[i], source.Key, source.From, func(c feed.Change) error {
			if !yield(c) {
				return errStopped
			}
			return nil
		})
	})
	return s.pull(st)
}

// checkRows fails if the rows of an append-only view were replaced, and its source must know that.
func (s *Subscription) checkRows(v *version.Version, rel *catalog.Relation, source Source) error {
	switch {
	case source.HoldsRows:
		return feed.Restarted(v, rel, source.From.After)
	case source.Exact:
		return s.bus.Feed.Outdated(v, rel, source.From.After)
	}
	return nil
}

// pull reads a stream's next event and, if there is one, inserts the stream into s.streams in the order of that event.
func (s *Subscription) pull(st *stream) error {
	var ok bool
	if st.head.Change, ok = st.next(); !ok {
		return st.err
	}
	i, _ := slices.BinarySearchFunc(s.streams, st, func(a, b *stream) int {
		return cmp.Or(a.head.Position.Compare(b.head.Position), a.head.Source-b.head.Source)
	})
	s.streams = slices.Insert(s.streams, i, st)
	return nil
}

// Close releases the version that is being read.
func (s *Subscription) Close() {
	for _, st := range s.streams {
		st.stop()
	}
	if s.held != nil {
		_ = s.held.Release() // it only closes snapshots
	}
	s.held, s.streams, s.started = nil, nil, false
}
