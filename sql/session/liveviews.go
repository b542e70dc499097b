package session

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/admin"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file is the session's side of materialized views. It computes a new view before its definition commits (the backfill), reports the
// views' state to the system catalogs, and implements verify_view. A circuit is the dataflow of operators that maintains one view.

// Circuits keeps the materialized views current. server/runner implements it.
type Circuits interface {
	admin.Circuits
	route.Circuits
	schemachange.Circuits
	// Follows reports whether this node is a follower, which only reads the log that another node writes.
	Follows() bool
	// Status returns the state of each materialized view.
	Status() []version.Status
	// Lag returns the age of the oldest change that a view has not processed yet.
	Lag(view delta.RelationID) time.Duration
}

// backfill computes the materialized views that a transaction is about to commit. It registers a running statement, so that the client can
// cancel it and statement_timeout applies. The server's own sessions skip it during startup, when the stores cannot be queried yet.
func (s *Session) backfill(ctx context.Context) (begun schemachange.Backfills, _ error) {
	if s.starting || !slices.ContainsFunc(s.tx.Records(), definesView) {
		return nil, nil
	}
	watched, done := s.resumeActivity(ctx)
	defer done()
	err := s.db.awaitStores(watched, func(ctx context.Context) (err error) {
		begun, err = s.changer.Backfill(ctx)
		return err
	})
	return begun, s.clientError(watched, err)
}

func definesView(r *catalog.Record) bool {
	return r.Relation != nil && r.Relation.Kind == catalog.MaterializedView
}

// followNewLabels may wait for locks, so it registers a running statement, which the client can cancel.
func (s *Session) followNewLabels(ctx context.Context) error {
	if !s.changer.ChangesAdmission() {
		return nil
	}
	watched, done := s.resumeActivity(ctx)
	defer done()
	return s.clientError(watched, s.changer.FollowNewLabels(watched))
}

// stage builds the new indexes of a transaction before its commit. It registers a running statement, so that the client can cancel it.
func (s *Session) stage(ctx context.Context, defined []*catalog.Record) (schemachange.Staged, error) {
	watched, done := s.resumeActivity(ctx)
	defer done()
	staged, err := s.changer.Stage(watched, defined)
	return staged, s.clientError(watched, err)
}

// onlyGrantsOrComments reports whether an uncommitted catalog record changes the privileges or the comment of a relation, and nothing else. A
// commit need not wait for a materialized view because of such a record.
func (s *Session) onlyGrantsOrComments(r *catalog.Record) bool {
	old, ok := s.db.o.Catalog.Current().ByID(r.ID)
	if !ok || r.Relation == nil {
		return false
	}
	if r.Relation.Comment == old.Comment && reflect.DeepEqual(r.Relation.Access, old.Access) {
		return false
	}
	return r.Relation.DiffersOnlyInAccess(old)
}

// LiveViews implements pgcatalog.LiveViews. It returns the state, the lag and the number of failing rows of each materialized view.
func (e *environment) LiveViews() (list []version.Status) {
	o := &e.s.db.o
	list = o.Circuits.Status()
	// Views are fed from the newest published snapshot of the database. If that snapshot is behind the log, every view lags at least as far, even
	// one that has no work of its own.
	waiting := time.Duration(0)
	if newest, ok := o.Versions.Newest(); ok {
		if appended, ok := log.TimeAfter(o.Log, newest.Value.At); ok {
			waiting = max(0, o.Clock.Now().Sub(appended))
		}
		_ = newest.Release() // Release only closes read-only snapshots, so its error does not matter.
	}
	for i := range list {
		v := &list[i]
		v.Lag = max(v.Lag, waiting)
		if v.Broken != nil || v.Backfilling {
			continue
		}
		// A snapshot of the view tells whether it has stopped, on how many rows its query fails (Faults), and whether such rows make it unreadable
		// (Failure).
		version.Inspect(o.Versions, v.Relation, func(at *version.Version) {
			v.Broken = dist.Stopped(at, v.Relation)
			v.Faults, _ = at.View(v.Relation.ID).Rows().Count(version.FaultsOf(v.Relation.ID))
			errors.As(at.Failure(v.Relation), &v.Failure)
		})
	}
	e.addShardStatus(o.Catalog.Current(), list)
	return list
}

// maxFaultsLag bounds the wait of ViewFaults for a view to catch up, including the lag that the view already has. After that, the failing rows
// are listed as the view last stored them. The system catalog lists all views, so one slow view must not delay it.
const maxFaultsLag = 2 * time.Second

// ViewFaults implements pgcatalog.LiveViews. It returns the first rows on which a view's query fails, and the argument most limits their number.
// It first waits until the view has processed every commit, unless the view is too far behind.
func (e *environment) ViewFaults(view *catalog.Relation, most int) ([]version.Fault, error) {
	o := &e.s.db.o
	ctx, cancel := context.WithTimeout(e.s.statementContext(), maxFaultsLag-o.Circuits.Lag(view.ID))
	defer cancel()
	held, err := e.s.reader.Durable(ctx, view)
	if err != nil {
		// The wait has failed. A Need without a Position accepts a snapshot of any age.
		held, err = o.Versions.AcquireFor(ctx, views.Need{Views: version.IDs(view)})
	}
	if err != nil {
		return nil, nil // The view has no rows yet, or the server is stopping.
	}
	defer func() { _ = held.Release() }()
	list, _ := version.Faults(held.Value.View(view.ID).Rows(), view.ID, most) // A query of the view reports any error in its stored data.
	return e.withShardFaults(view, list, most)
}

// ReadsAll implements route.Session. It reports whether the session's role may read every row and column of a relation.
func (s routeAdapter) ReadsAll(rel *catalog.Relation) bool { return s.readsAll(rel) }

func (s *Session) readsAll(rel *catalog.Relation) bool { return s.who().ReadsAll(s.snapshot())(rel) }

// verifyView implements verify_view(regclass). It runs a materialized view's query on the newest committed data, and returns whether the result
// equals the view's stored rows.
func (s *Session) verifyView(id delta.RelationID) (_ row.Value, err error) {
	rel, err := s.relationOf(id)
	if err != nil {
		return row.Null, err
	}
	if rel.Kind != catalog.MaterializedView {
		return row.Null, errs.SQL(codes.WrongObjectType, "%q is not a materialized view", rel.Name)
	}
	// The plan is not used. Planning a query of the view checks that the role may read it.
	if _, _, err := s.prepareNested("TABLE "+sql.Quote(rel.Schema)+"."+sql.Quote(rel.Name), nil); err != nil {
		return row.Null, err
	}
	ctx := s.statementContext()
	held, err := s.reader.Durable(ctx, append(s.snapshot().PartsOf(rel), rel)...)
	if err != nil {
		return row.Null, err
	}
	defer func() { err = errors.Join(err, held.Release()) }()
	committed, ok := held.Value.Catalog.ByID(rel.ID)
	if !ok {
		return row.Null, errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q has no committed rows to verify", rel.Name)
	}
	if err := route.CheckViewsReadable(held.Value, []*catalog.Relation{committed}); err != nil {
		return row.Null, version.Disclose(err, s.readsAll)
	}
	// RefusePartial serves only as a test here. A staged view merges the partial results of the shards, and its parts are the internal views that
	// compute those results. The parts are verified after the view itself.
	hasOnlyOneShard := s.reader.RefusePartial(rel, "") != nil
	if hasOnlyOneShard || (rel.Staged() && s.db.o.Shards.Partial()) {
		s.warn(codes.Warning, "verify_view checks only this node's shard of materialized view %q", rel.Name)
	}
	missing, extra, err := s.db.o.Circuits.Verify(ctx, held.Value, committed)
	for _, part := range held.Value.Catalog.PartsOf(committed) {
		if err == nil && missing+extra == 0 {
			missing, extra, err = s.db.o.Circuits.Verify(ctx, held.Value, part)
		}
	}
	if err == nil && missing+extra > 0 {
		s.warn(codes.Warning, "materialized view %q differs from its query at position %v: %d rows are missing, %d are extra", rel.Name, held.Value.At, missing, extra)
	}
	return row.NewBool(missing+extra == 0), err
}
