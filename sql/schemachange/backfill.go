package schemachange

import (
	"context"
	"errors"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/sql/backfill"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Before its commit, a transaction has its materialized views computed beside their old rows, from their inputs as it will leave them. The
// commit switches all at one Position. A backfill is only a head start: a replay and the other members compute the view at that Position, and
// so does this node if the backfill was impossible or has failed.
//
// A backfill can take long, so the transaction lends the locks of the relations that it has only redefined. It takes them back afterwards, and
// converts the events that have arrived meanwhile.

// Backfills are those that a transaction has begun. They must be released whether or not it commits.
type Backfills []backfill.Run

// Release ends each backfill before those that it reads.
func (list Backfills) Release() {
	for _, run := range slices.Backward(list) {
		run.Release()
	}
}

// Backfill precedes a commit, and returns when the views have caught up with the log.
func (s *Changer) Backfill(ctx context.Context) (begun Backfills, err error) {
	requests := s.listBackfills()
	lendable := s.findLendable(requests)
	// await ignores the failure of a tentative backfill, because the commit may remove its cause.
	await := func(i int, err error) error {
		if err == nil {
			err = begun[i].Await(ctx)
		}
		if requests[i].IsTentative && ctx.Err() == nil {
			return nil
		}
		return s.disclose(requests[i].View, err)
	}
	// All must begin while the drafts stand still. Without lending they take turns, which needs less memory.
	for i, request := range requests {
		run, err := s.db.o.Circuits.Backfill(ctx, request)
		begun = append(begun, run)
		if err != nil || len(lendable) == 0 {
			err = await(i, err)
		}
		if err != nil {
			return begun, err
		}
	}
	if len(lendable) == 0 {
		return begun, nil
	}
	reclaim, err := s.session.Tx().Lend(ctx, lendable, s.session.LockTimeout())
	for i := 0; i < len(begun) && err == nil; i++ {
		err = await(i, nil)
	}
	if err != nil {
		return begun, err
	}
	return begun, s.resumeConversions(ctx, lendable, reclaim)
}

// disclose returns the error of a view's backfill, which may be nil, as the role may see it. The view may be another role's.
func (s *Changer) disclose(view *catalog.Relation, err error) error {
	e, isSQL := errors.AsType[*errs.Error](err)
	if !isSQL || processors.DataError(err) == nil {
		return err
	}
	fault, isDisclosed := version.Fault{State: string(e.State)}.Disclosed(s.snapshot(), view, s.who().ReadsAll(s.snapshot()))
	if isDisclosed {
		return err
	}
	return errs.SQL(e.State, "materialized view %q has an error: %s", view.Name, fault.Message).
		WithDetail("The failing row is shown to roles that may read all rows of its relations.")
}

// listChangedViews returns the materialized views that the transaction defines, each after those that it reads.
func (s *Changer) listChangedViews() (list []*catalog.Relation) {
	for _, r := range s.records() {
		if view, ok := s.snapshot().ByID(r.ID); ok && view.Version == r.Version && view.Kind == catalog.MaterializedView {
			list = append(list, view)
		}
	}
	return innermostFirst(list)
}

// mayBackfill is false for a transaction that erases keys, whose rows a backfill would still read, or adds labels, which it could not use.
func (s *Changer) mayBackfill() bool {
	addsLabels := func(r *catalog.Record) bool { return s.changesAdmission(r) && r.Type.Domain == nil }
	return len(s.session.Tx().Erasures()) == 0 && !slices.ContainsFunc(s.records(), addsLabels)
}

func (s *Changer) listBackfills() (requests []backfill.Request) {
	if !s.mayBackfill() {
		return nil
	}
	snap, committed, tx := s.snapshot(), s.db.o.Catalog.Current().In(s.session.Database()), s.session.Tx()
	isRedefined := func(id delta.RelationID) bool {
		input, ok := snap.ByID(id)
		return !ok || input.Kind != catalog.View && snap.Version(id) != committed.Version(id)
	}
	// The committed rows of such an input may break its new constraints.
	isMended := func(id delta.RelationID) bool { return isRedefined(id) && tx.Changed(id) && committed.Version(id) > 0 }
	views, changesTypes := s.listChangedViews(), s.ChangesAdmission()
	// Nobody waits for a new view. The producers of a Kafka cluster cannot be held back while a backfill begins.
	usesDrafts := !s.db.shared() && slices.ContainsFunc(views, func(view *catalog.Relation) bool {
		_, replaces := findPredecessor(committed, view)
		return replaces
	})
	for _, view := range views {
		readsRedefined := slices.ContainsFunc(view.DependsOn, isRedefined)
		if (readsRedefined || changesTypes) && !usesDrafts || slices.ContainsFunc(view.DependsOn, isMended) {
			continue
		}
		old, _ := findPredecessor(committed, view)
		request := backfill.Request{View: view, Catalog: snap, Old: old, Drafts: s.listDrafts(view),
			IsTentative: readsRedefined || changesTypes || slices.ContainsFunc(view.DependsOn, tx.Changed)}
		if !view.Staged() {
			requests = append(requests, request)
			continue
		}
		for _, request.View = range snap.PartsOf(view) { // The view merges the partial results of the shards, which are computed here.
			requests = append(requests, request)
		}
	}
	return requests
}

// findPredecessor returns the id of the committed view that a new definition replaces, or else the view's own. It searches by id first,
// because the transaction may have renamed views. The search by name finds a view that was dropped and created again.
func findPredecessor(committed *catalog.Snapshot, view *catalog.Relation) (_ delta.RelationID, exists bool) {
	for _, id := range []delta.RelationID{view.ID, view.Replaces} {
		if _, ok := committed.ByID(id); ok {
			return id, true
		}
	}
	if old, ok := committed.Lookup(view.Schema, view.Name); ok {
		return old.ID, true
	}
	return view.ID, false
}

func (s *Changer) listDrafts(view *catalog.Relation) map[delta.RelationID]backfill.Draft {
	drafts := map[delta.RelationID]backfill.Draft{}
	for _, id := range view.DependsOn {
		in, _ := s.snapshot().ByID(id)
		if events := s.findRestated(id); events != nil {
			draft := backfill.Draft{Events: events}
			for _, r := range s.records() {
				if r.ID == id && r.Restatement != nil {
					draft.Restatements = append(draft.Restatements, r.Restatement)
				}
			}
			drafts[id] = draft
		} else if in.Kind == catalog.Table && !s.isCommitted(in) {
			drafts[id] = backfill.Draft{EachRow: func(ctx context.Context, fn func(row.Row) error) error { return s.eachRow(ctx, in, fn) }}
		}
	}
	return drafts
}

// findLendable returns the tables and streams whose writers the transaction keeps out although it does not rely on their rows, if a backfill
// may take long.
func (s *Changer) findLendable(requests []backfill.Request) (lendable []delta.RelationID) {
	tx := s.session.Tx()
	// A publication begins or ends with the rows that its relation has under the lock.
	if slices.ContainsFunc(s.records(), func(r *catalog.Record) bool { return r.Member != nil }) {
		return nil
	}
	var used []*catalog.Relation
	for _, request := range requests {
		committed, isCommitted := s.db.o.Catalog.Current().ByID(request.View.ID)
		if request.IsTentative && (!isCommitted || !committed.SameRows(request.View)) && s.isLongWork(request.View) {
			used = append(used, s.snapshot().WithSources(request.View)...)
		}
	}
	if len(used) == 0 {
		return nil
	}
	// A writer that has got a lent lock and waits for a kept one would be in a deadlock with the commit.
	for _, r := range s.records() {
		if rel, ok := s.snapshot().ByID(r.ID); ok {
			used = append(used, rel)
		}
	}
	hasRewrittenParent := func(fk catalog.ForeignKey) bool {
		parent, ok := s.snapshot().ByID(fk.Table)
		return ok && !s.isCommitted(parent)
	}
	for _, in := range used {
		isFree := !slices.Contains(s.reliedOn, in.ID) && !tx.Changed(in.ID) && !tx.Truncated(in.ID) && !slices.ContainsFunc(in.ForeignKeys, hasRewrittenParent)
		if hasRecords(in) && s.isCommitted(in) && tx.ExcludesWriters(in.ID) && isFree && !slices.Contains(lendable, in.ID) {
			lendable = append(lendable, in.ID)
		}
	}
	return lendable
}

// isLongWork reports whether a view is computed from many rows.
func (s *Changer) isLongWork(view *catalog.Relation) bool {
	return slices.ContainsFunc(s.snapshot().WithSources(view), func(in *catalog.Relation) bool {
		stored, ok := s.db.o.Catalog.Current().ByID(s.committedID(in))
		return ok && hasRecords(stored) && s.db.o.Estimate(stored) >= s.db.o.LongWork
	})
}

// resumeConversions takes lent locks back, and converts the events that have arrived meanwhile. It fails if those call for other definitions
// than the statements have made.
func (s *Changer) resumeConversions(ctx context.Context, lent []delta.RelationID, reclaim func(context.Context) error) (err error) {
	list := slices.DeleteFunc(slices.Clone(s.conversions), func(c *conversion) bool { return !slices.Contains(lent, c.stream().ID) })
	var changed [][]bool
	for _, c := range list {
		changed = append(changed, slices.Clone(c.program.Changed[:len(c.stream().Columns)]))
	}
	for i, c := range list {
		if err := s.approach(ctx, c); err != nil {
			return c.explain(err, changed[i])
		}
	}
	if err := reclaim(ctx); err != nil {
		return err
	}
	d := &definer{s: s, ctx: ctx}
	for i, c := range list {
		if err := c.explain(d.finish(c), changed[i]); err != nil {
			return err
		}
	}
	return nil
}

// explain returns the error of a resumed conversion, which has ended with err. changed says which columns it had changed before.
func (c *conversion) explain(err error, changed []bool) error {
	if !errors.Is(err, errFound) && (err != nil || slices.Equal(changed, c.program.Changed[:len(changed)])) {
		return err
	}
	return errs.SQL(codes.SerializationFailure, "%q has got events that this change affects in another way than the earlier ones", c.stream().Name).
		WithHint("Retry the transaction.")
}

// RenewAppendOnly precedes a commit. It gives a new id to each large append-only view that is computed again, because the rows of a backfill
// can be stored beside the old ones only under another id.
func (s *Changer) RenewAppendOnly(ctx context.Context) error {
	if s.overlay == nil || s.db.shared() || log.LevelOf(s.db.o.Log) < log.LevelExact || !s.mayBackfill() {
		return nil
	}
	for _, listed := range s.listChangedViews() {
		view, _ := s.snapshot().ByID(listed.ID) // It may read a successor by now.
		d := &definer{s: s, ctx: ctx}
		if !d.gainsByRenewal(view) {
			continue
		}
		// The statements have made sure that these views may be computed again.
		for _, above := range s.snapshot().WithDependents(view) {
			d.noteReprocessed(above)
		}
		next := clone(view)
		if err := d.succeedView(view, next); err != nil {
			return err
		}
		if err := d.add(&catalog.Record{ID: next.ID, Relation: next}); err != nil {
			return err
		}
	}
	return nil
}

// gainsByRenewal reports whether a view would get a backfill under a new id, and nothing but its subscribers would notice that id.
func (d *definer) gainsByRenewal(view *catalog.Relation) bool {
	s, snap := d.s, d.s.snapshot()
	isComputedAgain := func(v *catalog.Relation) bool {
		committed, isCommitted := s.db.o.Catalog.Current().ByID(v.ID)
		return !v.KeepsRows && (!isCommitted || !committed.SameRows(v))
	}
	if !view.AppendOnly || !s.isCommitted(view) || !isComputedAgain(view) || !s.isLongWork(view) {
		return false
	}
	if view.Temporal || view.Expires() || view.Spread != nil || view.Final && !s.isReprocessed(view) {
		return false
	}
	for _, above := range snap.WithDependents(view) {
		takesEvents := above.Kind == catalog.MaterializedView && slices.Contains(above.DependsOn, view.ID)
		if takesEvents && !isComputedAgain(above) || above.AppendOnly && len(findMembers(snap, above)) > 0 {
			return false
		}
	}
	p := d.compileIn(snap, view)
	return p != nil && !p.FillsByTime()
}
