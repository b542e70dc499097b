package walsender

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// roundEvery is the least time between two rounds, in which the commits of a busy server gather.
	roundEvery = 5 * time.Millisecond
	// reportEvery is the least time between two keepalives that tell of commits without published changes.
	reportEvery = 200 * time.Millisecond
	// tendEvery is how often a stream checks the privileges and stores the confirmed Position. If that has passed no change, it is stored
	// after storeEvery, since each record moves the log's end again.
	tendEvery, storeEvery = time.Second, time.Minute
)

type held = *views.Held[*version.Version]

// stream sends the changes of one slot to its subscriber.
type stream struct {
	*Term
	by       session.SlotUser
	slot     *slot
	request  sql.ReplicationRequest
	encoder  encoder
	progress *progress

	// from is the Position up to which the changes have been read. The subscriber has the transactions up to skipped already.
	from, skipped log.Position
	// previous is the version at from, or nil if the stream has not held that.
	previous held
	// outputs are planned under the catalog planned. isContinuous says that the history of each leads on from the Position from.
	outputs      []*output
	planned      *catalog.Snapshot
	isContinuous bool
	// recordsCuts is set if they have a view, and the node is no member of a cluster.
	recordsCuts bool
	// checkedRoles are the roles under which the session may follow the outputs.
	checkedRoles *auth.Roles

	// reported is the last Position that the subscriber was told.
	reported                       log.Position
	reportedAt, tendedAt, storedAt time.Time
}

// Stream implements session.Slots.
func (t *Term) Stream(ctx context.Context, by session.SlotUser, r sql.ReplicationRequest, to sql.WALStream) error {
	sl, err := t.take(ctx, r.Slot, by.PID)
	if err != nil {
		return err
	}
	defer t.release(sl)
	s := &stream{Term: t, by: by, slot: sl, request: r, progress: newProgress(sl.stored.Confirmed), storedAt: time.Now()}
	s.encoder = encoder{to: to, isBinary: r.Binary}
	if err := s.open(ctx); err != nil {
		return err
	}
	t.mu.Lock()
	sl.progress = s.progress
	t.mu.Unlock()
	if err := to.Begin(s.progress.report); err != nil {
		return err
	}
	err = s.run(ctx)
	s.keep(nil)
	confirmed, _ := s.progress.takeConfirmed()
	_ = s.storeConfirmed(context.WithoutCancel(ctx), confirmed) // Without it, the subscriber's next start says how far it is.
	return err
}

// open checks the request, and finds where the changes begin.
func (s *stream) open(ctx context.Context) error {
	e := s.slot.stored
	switch {
	case e.Database != s.by.Database:
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "replication slot %q was not created in this database", s.slot.name)
	case s.isOfOtherLog(&e):
		return s.cannotContinue("This server was restored from a backup, so the subscriber may have changes that it lacks.")
	case s.statusOf(&e) == lost:
		return s.cannotContinue("It was further behind than --max-slot-lag.")
	case s.request.Start.Sequence() > s.o.Log.End().Sequence:
		return s.cannotContinue("The subscriber is at %v, ahead of this server.", s.request.Start)
	}
	// An LSN within a transaction does not say where the previous one has ended.
	s.from, s.skipped = e.Confirmed, later(e.Confirmed, log.Position{Epoch: e.Confirmed.Epoch, Sequence: s.request.Start.Sequence()})
	if sql.LSNOf(s.skipped) == s.request.Start {
		s.from = s.skipped
		s.progress.reach(end{at: s.from, sent: time.Now(), isCommit: true})
	}
	outputs, err := s.planOutputs(s.o.Catalog.Current().In(s.by.Database), s.request.Publications)
	if err != nil {
		return err
	}
	if err := s.checkPrivileges(outputs); err != nil || slices.Equal(e.Publications, s.request.Publications) {
		return err
	}
	e.Publications = s.request.Publications
	return s.store(ctx, s.slot, e)
}

func (s *stream) cannotContinue(detail string, args ...any) error {
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "can no longer get changes from replication slot %q", s.slot.name).WithDetail(detail, args...).
		WithHint("Drop the subscription, and subscribe again.")
}

func (s *stream) checkPrivileges(outputs []*output) error {
	for _, out := range outputs {
		if _, err := s.by.MayFollow(out.rel); err != nil {
			return err
		}
	}
	return nil
}

func (s *stream) run(ctx context.Context) error {
	s.encoder.begin = func(at log.Position) (time.Time, error) {
		committed, err := s.o.Log.TimeOf(at)
		if err != nil { // The log has forgotten the append.
			committed = s.o.Clock.Now()
		}
		return committed, s.secure(ctx, at)
	}
	for wanted := s.from; ctx.Err() == nil; {
		began := time.Now()
		waiting, cancel := context.WithTimeout(ctx, reportEvery)
		v, err := s.acquire(waiting, wanted, s.listInputs)
		isIdle := err != nil && waiting.Err() != nil
		cancel()
		if err == nil {
			err = s.advance(ctx, v)
			wanted = log.Position{Epoch: s.from.Epoch, Sequence: s.from.Sequence + 1}
		}
		if err != nil && !isIdle {
			return err
		}
		if err := errors.Join(s.report(ctx), s.tend(ctx)); err != nil {
			return err
		}
		clock.Sleep(ctx, roundEvery-time.Since(began))
	}
	return context.Cause(ctx)
}

// listInputs returns the stored relations of the stream's publications.
func (s *stream) listInputs(snap *catalog.Snapshot) []*catalog.Relation {
	if snap == s.planned {
		return inputsOf(s.outputs)
	}
	return relationsOf(snap, &entry{Database: s.by.Database, Publications: s.request.Publications})
}

// acquire returns a version at or after a Position that has the views among the relations of its catalog, and that all members share.
func (s *Slots) acquire(ctx context.Context, at log.Position, relations func(*catalog.Snapshot) []*catalog.Relation) (held, error) {
	need := views.Need{At: at}
	// addViews reports whether a catalog has views that were not asked for.
	addViews := func(snap *catalog.Snapshot) bool {
		asked := len(need.Views)
		for _, view := range viewsAmong(relations(snap)) {
			if !slices.Contains(need.Views, view.ID) {
				need.Views, need.Shared = append(need.Views, view.ID), true
			}
		}
		return len(need.Views) > asked
	}
	for addViews(s.o.Catalog.Current()); ; {
		v, err := s.o.Bus.Versions.AcquireFor(ctx, need)
		if err != nil || !addViews(v.Value.Catalog) {
			return v, err
		}
		_ = v.Release() // It only closes snapshots.
	}
}

func viewsAmong(relations []*catalog.Relation) []*catalog.Relation {
	return slices.DeleteFunc(relations, func(rel *catalog.Relation) bool { return rel.Kind != catalog.MaterializedView })
}

// advance sends the changes up to a version, and takes over the reference to it.
func (s *stream) advance(ctx context.Context, v held) error {
	defer s.keep(v)
	r := &round{stream: s, v: v, earlier: s.outputs}
	if snap := v.Value.Catalog; snap != s.planned {
		outputs, err := s.planOutputs(snap.In(s.by.Database), s.request.Publications)
		if err != nil {
			return err
		}
		s.outputs, s.planned, s.isContinuous, s.encoder.format = outputs, snap, false, s.by.Format()
		s.recordsCuts = !v.Value.Replicated && len(viewsAmong(inputsOf(outputs))) > 0
	}
	// Roles are not in the catalog. They are read after the version, so they have every revocation that precedes one of its changes.
	if roles := s.by.Roles(); roles != s.checkedRoles {
		if err := s.checkPrivileges(s.outputs); err != nil {
			return err
		}
		s.checkedRoles = roles
	}
	if s.from.Less(v.Value.At) {
		if err := r.send(ctx); err != nil {
			return err
		}
	}
	if !s.isContinuous {
		if err := s.notePresences(ctx); err != nil {
			return err
		}
	}
	s.from, s.isContinuous = v.Value.At, true
	s.progress.catchUp()
	return nil
}

// keep replaces the previous version.
func (s *stream) keep(v held) {
	if s.previous != nil {
		_ = s.previous.Release() // It only closes snapshots.
	}
	s.previous = v
}

// secure returns once the subscriber could resume at a Position after a crash.
func (s *stream) secure(ctx context.Context, at log.Position) error {
	if !s.recordsCuts {
		return nil
	}
	return s.recordCuts(ctx, at)
}

// report sends the transactions that are buffered, and from time to time tells the subscriber how far the log has none for it.
func (s *stream) report(ctx context.Context) error {
	at := s.encoder.sentThrough
	if s.previous != nil && s.reported != s.from && time.Since(s.reportedAt) >= reportEvery {
		if err := s.secure(ctx, s.from); err != nil {
			return err
		}
		at, s.reportedAt = s.from, time.Now()
	}
	if !s.reported.Less(at) {
		return nil
	}
	s.reported = at
	s.progress.reach(end{at: at, sent: time.Now()})
	return s.encoder.to.Reach(sql.LSNOf(at))
}

// tend does the work that is due by the clock.
func (s *stream) tend(ctx context.Context) error {
	if time.Since(s.tendedAt) < tendEvery {
		return nil
	}
	s.tendedAt = time.Now()
	if err := errors.Join(context.Cause(ctx), s.checkPrivileges(s.outputs)); err != nil {
		return err
	}
	confirmed, hasChanges := s.progress.takeConfirmed()
	if !hasChanges && time.Since(s.storedAt) < storeEvery {
		return nil
	}
	s.storedAt = time.Now()
	return s.storeConfirmed(ctx, confirmed)
}

func (s *stream) storeConfirmed(ctx context.Context, confirmed log.Position) error {
	e := s.slot.stored
	if confirmed == e.Confirmed {
		return nil
	}
	e.Confirmed = confirmed
	if next, ok := log.TimeAfter(s.o.Log, confirmed); ok {
		e.Time = next
	} else if confirmed == s.o.Log.End() {
		e.Time = s.o.Clock.Now()
	}
	if err := s.store(ctx, s.slot, e); err != nil || !s.isContinuous {
		return err
	}
	return s.notePresences(ctx)
}
