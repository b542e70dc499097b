package route

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/version"
)

// This file chooses the version that a session reads. A version is the state of all stores at one Position of the log. Views follow the log
// with a delay, so the Reader remembers the newest Position that its session has written or read, and waits for a version that has it.

// Session is what a Reader needs from its session.
type Session interface {
	// Tx returns the open transaction or nil. Begin opens one if necessary.
	Tx() *txn.Tx
	Begin() *txn.Tx
	// InBlock reports whether the statement shares its transaction with others.
	InBlock() bool
	// Lock takes the lock that a statement needs on a relation.
	Lock(ctx context.Context, rel *catalog.Relation, mode txn.Mode) error
	LockTimeout() time.Duration
	// Catalog returns the definitions that the transaction sees.
	Catalog() *catalog.Snapshot
	// Restated returns the stored events of a stream as the transaction has changed them, or nil if it has not.
	Restated(*catalog.Relation) *columnar.Relation
	Modes() *Modes
	// ReadsAll reports whether the current role may read every row and column of a relation.
	ReadsAll(*catalog.Relation) bool
	// ReadsSince returns the Position from which the session may read the past of some relations.
	ReadsSince(...auth.Read) log.Position
	Format() row.Format
	// Context returns the context of the running statement.
	Context() context.Context
	// Computed returns the rows of a system catalog or a sequence.
	Computed(ctx context.Context, rel *catalog.Relation) ([]row.Row, error)
	// Warn sends the client a warning.
	Warn(state codes.Code, format string, args ...any)
	// Announce sends the client a notice at once, if its protocol can.
	Announce(*errs.Error)
	exec.ChangeSource
}

// Modes are the settings that decide what a query reads, and how.
type Modes struct {
	AsOf          string // miracledb.as_of; "" for the present
	Route         string // miracledb.route
	Latest, Stale bool   // miracledb.read; neither is set for the value session
	Replicates    bool   // the session is a subscription's own
	Settings      expr.Settings
	TempFileLimit limit.Bytes // 0 means no limit
}

// Reader chooses the versions that one session reads.
type Reader struct {
	*Stores
	session Session
	// seen is the newest Position that the session has written or read. Views are read at or after it.
	seen log.Position
	// lastExchangedRead describes the session's last read of a view that merges partial results from the shards. needed is the Position up
	// to which the view had to reflect its input, and seen is the value of Reader.seen after the read. If Reader.seen is still the same at
	// the next such read, that read need not wait for newer input (neededInput).
	lastExchangedRead struct{ needed, seen log.Position }
	// hasWrittenNewestRows is set from NoteWriteOfNewestRows until the transaction ends.
	hasWrittenNewestRows bool
	// txVersion is the version that a REPEATABLE READ or SERIALIZABLE transaction reads.
	txVersion Version
	// fixedVersion is the version that all queries of the session read, or nil.
	fixedVersion Version
	// exports has the ids of the snapshots that the transaction has exported.
	exports []string
	// cuts make the other shards keep their snapshots at the transaction's Positions until the transaction ends.
	cuts []*dist.Cut
	// places lets the session find rows by the ctid values that it has read.
	places expr.RowPlaces
	// newIndexes are the indexes that the transaction has created and used.
	newIndexes []newIndex
	results    openResults
}

// Reader returns the Reader of a new session.
func (d *Stores) Reader(s Session) *Reader {
	r := &Reader{Stores: d, session: s}
	r.results.mu.memory.Pool = d.o.Memory
	return r
}

// Fix makes all later queries of the session read the snapshot v, including the queries inside functions. The caller must keep v from being
// released, and must plan the queries against v's catalog.
func (s *Reader) Fix(v Version) { s.fixedVersion = v }

// Fixed returns the version that Fix has set, or nil.
func (s *Reader) Fixed() Version { return s.fixedVersion }

// AdvanceReadPosition makes later queries read views at or after p.
func (s *Reader) AdvanceReadPosition(p log.Position) {
	if s.seen.Less(p) {
		s.seen = p
	}
}

// NoteWriteOfNewestRows is called after a write that has worked on the newest rows of a table, such as an UPDATE. The session's later
// reads of materialized views must include those rows.
func (s *Reader) NoteWriteOfNewestRows() {
	s.AdvanceReadPosition(s.o.Log.End())
	s.hasWrittenNewestRows = s.session.Tx() != nil
}

// EndTransaction releases the versions that the transaction holds.
func (s *Reader) EndTransaction() {
	s.hasWrittenNewestRows = false
	if s.txVersion != nil {
		_ = s.txVersion.Release()
		s.txVersion = nil
	}
	for _, cut := range s.cuts {
		cut.Release()
	}
	s.cuts = nil
	s.dropNewIndexes()
	s.EndExports()
}

// Durable waits for a version (a snapshot of all stores) that includes every append that is durable now. The version covers all tables and
// streams, and the materialized views among relations.
func (s *Reader) Durable(ctx context.Context, relations ...*catalog.Relation) (Version, error) {
	return s.acquire(ctx, false, relations...)
}

// Spill says where the session's temporary files go, and what bounds them.
func (s *Reader) Spill() exec.Spill {
	return exec.Spill{Space: s.o.Spill, Limit: s.session.Modes().TempFileLimit}
}

// minReadPosition returns the oldest Position whose snapshot a statement may read. That is the durable end of the log, unless the
// statement reads materialized views (withViews) and its session accepts the newest Position that it has written or read. The result is never
// older than the current catalog, against which the statement may have been planned.
func (s *Reader) minReadPosition(withViews bool) log.Position {
	at := s.seen
	isLatest := !withViews || s.session.Modes().Latest || s.holdsNewestRows()
	if end := s.o.Log.End(); isLatest && at.Less(end) {
		at = end
	}
	if p := s.o.Catalog.Current().Position(); at.Less(p) {
		at = p
	}
	return at
}

// holdsNewestRows reports whether the transaction has locked or written rows, of which it must not see an older state.
func (s *Reader) holdsNewestRows() bool {
	tx := s.session.Tx()
	return tx != nil && (s.hasWrittenNewestRows || tx.LocksRows())
}

// acquireStale returns the newest version that has the views among relations, however old it is. It returns nil if that version is before
// since, or a relation had another definition in it.
func (s *Reader) acquireStale(ctx context.Context, since log.Position, relations []*catalog.Relation) (Version, error) {
	h, err := s.awaitVersion(ctx, log.Position{}, relations...)
	if err != nil {
		return nil, err
	}
	redefined := func(rel *catalog.Relation) bool { return h.Value.Catalog.Version(rel.ID) != rel.Version }
	if h.Value.At.Less(since) || slices.ContainsFunc(relations, redefined) {
		return nil, h.Release()
	}
	return h, nil
}

// awaitVersion waits for a version at or after a Position that includes the views among relations.
func (d *Stores) awaitVersion(ctx context.Context, at log.Position, relations ...*catalog.Relation) (h Version, err error) {
	err = d.o.AwaitStores(ctx, func(ctx context.Context) (err error) {
		h, err = d.o.Versions.AcquireFor(ctx, views.Need{At: at, Views: version.IDs(relations...)})
		return err
	})
	return h, err
}

// awaitViewsIn waits until the materialized views among relations have reached the Position of the snapshot h. A view is added to a snapshot
// only when it gets there. The wait is needed when a transaction, or the caller of a function, has acquired h without knowing which views
// would be read.
func (s *Reader) awaitViewsIn(ctx context.Context, h Version, relations []*catalog.Relation) error {
	// A version of the past reads from the snapshots of a later version, Of, so the views must be in that one.
	if h.Value.Of != nil {
		h = h.Value.Of
	}
	ids := version.IDs(relations...)
	if h.Has(ids...) {
		return nil
	}
	defer s.announceLongWait(h.Value.At, relations)()
	return s.o.AwaitStores(ctx, func(ctx context.Context) error { return h.Await(ctx, ids...) })
}

// awaitTables waits until the tables' heap has applied a Position.
func (d *Stores) awaitTables(ctx context.Context, at log.Position) error {
	return d.o.AwaitStores(ctx, func(ctx context.Context) error { return d.o.WaitApplied(ctx, at) })
}

// awaitCommits waits until the heap has the commits to the tables that the session must see, or to all tables if none is given. Those are
// the acknowledged commits, and the commits of the earlier holders of the transaction's locks.
func (s *Reader) awaitCommits(ctx context.Context, tables ...*catalog.Relation) error {
	if err := s.session.Tx().AwaitPredecessors(ctx, tables...); err != nil {
		return err
	}
	return s.o.Sequencer.AwaitAcknowledged(ctx, tables...)
}

// awaitProduced waits until the heap has the acknowledged records that change the relations, if the session reads the latest state.
func (s *Reader) awaitProduced(ctx context.Context, relations ...*catalog.Relation) error {
	if !s.session.Modes().Latest {
		return nil
	}
	if at := s.o.Sequencer.Unapplied(relations); !at.IsZero() {
		return s.awaitTables(ctx, at)
	}
	return nil
}

// awaitRecent waits for a version at or after minReadPosition.
func (s *Reader) awaitRecent(ctx context.Context, withViews bool, relations ...*catalog.Relation) (Version, error) {
	if err := s.session.Tx().AwaitPredecessorsDurable(ctx); err != nil {
		return nil, err
	}
	at := s.minReadPosition(withViews)
	defer s.announceLongWait(at, relations)()
	return s.awaitVersion(ctx, at, relations...)
}

// acquire is awaitRecent for a version that the session is certain to read.
func (s *Reader) acquire(ctx context.Context, withViews bool, relations ...*catalog.Relation) (Version, error) {
	h, err := s.awaitRecent(ctx, withViews, relations...)
	if err == nil && s.seen.Less(h.Value.At) {
		s.seen = h.Value.At
	}
	return h, err
}

// withState returns the text of an error, followed by its SQLSTATE if it has one.
func withState(err error) string {
	for e, ok := errors.AsType[*errs.Error](err); ok; e, ok = errors.AsType[*errs.Error](e.Err) {
		if e.State != "" {
			return fmt.Sprintf("%v (SQLSTATE %s)", err, e.State)
		}
	}
	return err.Error()
}

// CheckViewsReadable fails if one of the relations is a materialized view that is no longer maintained, or whose query has failed on some
// input rows. Its rows are then stale or incomplete, and the client could not tell.
func CheckViewsReadable(v *version.Version, relations []*catalog.Relation) error {
	return checkViews(v, relations, false)
}

// checkViews is CheckViewsReadable for a session. If that accepts stale rows, it may read the stopped views that are marked Readable.
func checkViews(v *version.Version, relations []*catalog.Relation, acceptsStale bool) error {
	for _, rel := range relations {
		// Only a statement that acquired the snapshot before the replacement committed gets here, so a retry succeeds.
		if errors.Is(v.View(rel.ID).Broken, version.ErrSuperseded) {
			return errs.SQL(codes.SerializationFailure, "materialized view %q, or a view that it reads, was replaced before it reached position %v", rel.Name, v.At).
				WithHint("Retry the transaction.")
		}
		if v.View(rel.ID).Readable && acceptsStale {
			continue
		}
		if err := v.View(rel.ID).Broken; err != nil {
			stopped := errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q has stopped following its query", rel.Name).WithDetail("%s", withState(err))
			if errors.Is(err, version.ErrInexact) {
				return stopped.WithHint(version.AdviceIfInexact)
			}
			if exec.OutOfMemory(err) {
				return stopped.WithHint("Raise --memory, or correct the data or the query. Then run CREATE OR REPLACE MATERIALIZED VIEW.")
			}
			if e, ok := errors.AsType[*errs.Error](err); ok && e.State == codes.Io {
				return stopped.WithHint("Check the disk. If the view does not resume by itself within a minute, run CREATE OR REPLACE MATERIALIZED VIEW.")
			}
			if ivm.IsRunaway(err) {
				return stopped.WithHint("If the rows form a cycle, delete it. CREATE OR REPLACE MATERIALIZED VIEW then computes the view without waiting for its next attempt.")
			}
			return stopped.WithHint("Correct the data or the query, then run CREATE OR REPLACE MATERIALIZED VIEW.")
		}
		if err := v.Failure(rel); err != nil {
			return err
		}
	}
	return nil
}

// AwaitViews waits until a view reflects everything that this session has written or read.
func (s *Reader) AwaitViews(ctx context.Context, view *catalog.Relation) error {
	h, err := s.awaitVersion(ctx, s.seen, view)
	if err != nil {
		return err
	}
	return h.Release()
}
