package schemachange

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/restate"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has the statements that change the stored events of a stream: ALTER TABLE, remove_events() and TRUNCATE. Each describes its
// change as a catalog.Restatement (restate.go), and has the views computed again that the change concerns (reprocess.go).

// alterEvents is alterInPlace for a stream whose stored events may change.
func (d *definer) alterEvents(st *plan.Alter, old, next *catalog.Relation) error {
	s, before := d.s, d.s.snapshot()
	next.Columns = slices.Clone(next.Columns)
	r := &catalog.Restatement{Generate: st.Generate, Reread: d.chooseFilled(old, next, st.Reread), Convert: map[int]string{}}
	for _, c := range st.Convert {
		if isIndexed(old, c.Column) && !keepsInteger(c.SetColumn) {
			return cannotChangeIndexed(old, c.Column)
		}
		r.Convert[c.Column] = c.Text
		next.Columns[c.Column].Before = nil // every event has the column now
		if !keepsIdentity(c.Expr, c.Column) || mayRound(c.Expr) {
			next.Columns[c.Column].Converted = true
		}
	}
	if len(r.Convert) > 0 {
		var err error
		if r.Generate, err = listGenerated(next); err != nil {
			return err
		}
	}
	var p *restate.Program
	var isNeeded bool
	var err error
	switch {
	case len(r.Columns()) == 0:
	case !s.isCommitted(old):
		err = s.checkUnstored(old, slices.ContainsFunc(next.Columns, func(c catalog.Column) bool { return c.Converted }))
	default:
		if err = s.checkRestatable(old); err == nil {
			p, isNeeded, err = d.restate(old, next, r)
		}
	}
	if err == nil {
		err = d.lockTables(alterLocks(s.snapshot(), st)...)
	}
	if err != nil {
		return err
	}
	if p != nil && p.Unread > 0 {
		s.notice(codes.SuccessfulCompletion, "the topic of %q no longer has the records of %d events, which get the default of each new column", old.Name, p.Unread)
	}
	if !isNeeded {
		if err := d.alterInPlace(d.ctx, st, old, next, nil); err != nil || !st.RetypesViews {
			return err
		}
		return d.retypeViews(d.ctx, next.ID)
	}
	if err := d.keepsPublished(old, next, p); err != nil {
		return err
	}
	if err := d.alterInPlace(d.ctx, st, old, next, r); err != nil {
		return err
	}
	for i, was := range old.Columns { // A circuit is compiled for the types of its input, even if that has no events yet.
		p.Changed[i] = p.Changed[i] || !was.Type.Same(next.Columns[i].Type)
	}
	return d.followColumns(before, old, p.Changed, st.RetypesViews)
}

// mayRound reports whether a chain of casts may round a number or cut a text, where it could also have failed.
func mayRound(e expr.Expr) bool {
	cast, isCast := e.(*expr.Cast)
	if !isCast {
		return false
	}
	scaleOf := func(t row.Type) int32 {
		if t.OID == row.Int2 || t.OID == row.Int4 || t.OID == row.Int8 {
			return 0
		}
		if _, scale, isBounded := t.PrecisionScale(); isBounded && t.OID == row.Numeric {
			return scale
		}
		return math.MaxInt32
	}
	from := cast.Arg.Type()
	rounds := scaleOf(cast.To) < scaleOf(from) && (from.OID == row.Numeric || cast.To.OID == row.Numeric) // A text is no integer unless it is whole.
	length, isBounded := cast.To.Length()
	was, wasBounded := from.Length()
	cuts := cast.To.OID == row.VarChar && isBounded && cast.Context == expr.Explicit && (!wasBounded || length < was)
	return rounds || cuts || mayRound(cast.Arg)
}

// checkUnstored is for a stream that the transaction has created, and that so reads its topic by its last definition. differs says that the
// statement would give events other values than their records have.
func (s *Changer) checkUnstored(stream *catalog.Relation, differs bool) error {
	if differs && stream.Starts != nil {
		return errs.SQL(codes.FeatureNotSupported, "cannot change the events of %q in the transaction that declares it over its topic", stream.Name).WithHint("Commit first.")
	}
	return s.refuseOwnEvents(stream)
}

// chooseFilled returns those of a stream's new columns that its stored records can fill.
func (d *definer) chooseFilled(old, next *catalog.Relation, added []int) []int {
	s := d.s
	if len(added) == 0 || !s.isCommitted(old) || !hasRecords(old) {
		return nil
	}
	skip := func(column int, why string) bool {
		if s.db.o.Estimate(old) > 0 {
			s.notice(codes.SuccessfulCompletion, "column %q is not filled from the stored records of %q: %s", next.Columns[column].Name, old.Name, why)
		}
		return true
	}
	refusal := d.checkRereadable(old)
	return slices.DeleteFunc(slices.Clone(added), func(column int) bool {
		if refusal != nil {
			return skip(column, refusal.Error())
		}
		return s.sharesName(next, column) && skip(column, "their field of that name may be another column's")
	})
}

// checkRereadable fails if the records of a stream's events cannot be found, or may differ among the members of a cluster.
func (d *definer) checkRereadable(stream *catalog.Relation) error {
	if err := d.s.checkRestatable(stream); err != nil {
		return err
	}
	if !restate.CanFindRecords(stream) {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "declared columns hide the system columns of %q, which lead to its records", stream.Name)
	}
	if t, ok := d.s.db.o.Log.TopicByID(stream.Topic); ok && d.s.equalOnMembers(stream, t) != nil {
		return errs.SQL(codes.FeatureNotSupported, "each member of the cluster compacts the topic of %q at its own time", stream.Name)
	}
	return nil
}

// sharesName reports whether another column of a stream has had one of the names of a column. Fields match names whatever their case.
func (s *Changer) sharesName(stream *catalog.Relation, column int) bool {
	var taken []string
	if committed, ok := s.db.o.Catalog.Current().ByID(stream.ID); ok {
		taken = slices.Clone(stream.AppendDroppedNames(committed.DroppedNames, committed))
	}
	for i, c := range stream.Columns {
		if i != column && !c.Hidden {
			taken = append(append(taken, c.Name), c.Former...)
		}
	}
	own := stream.Columns[column]
	return slices.ContainsFunc(append(slices.Clip(own.Former), own.Name), func(name string) bool {
		return slices.ContainsFunc(taken, func(other string) bool { return strings.EqualFold(name, other) })
	})
}

// isIndexed reports whether a column has the key, the event id or the tags of a keyed stream, by which events were numbered and found unique.
func isIndexed(stream *catalog.Relation, column int) bool {
	e := stream.Events
	return e != nil && slices.Contains([]int{e.Key, e.ID, e.Tags}, column)
}

func cannotChangeIndexed(stream *catalog.Relation, column int) error {
	return errs.SQL(codes.FeatureNotSupported, "cannot change the values of column %q, which has the key, the event id or the tags of keyed stream %q",
		stream.Columns[column].Name, stream.Name).WithHint("It can only get another integer type.")
}

// listGenerated returns the generated columns of a stream, all of which are computed again when another column changes.
func listGenerated(stream *catalog.Relation) (columns []int, _ error) {
	for i := range stream.Columns {
		if stream.Columns[i].Generated == "" {
			continue
		}
		if isIndexed(stream, i) {
			return nil, cannotChangeIndexed(stream, i)
		}
		columns = append(columns, i)
	}
	return columns, nil
}

// keepsPublished refuses to change events that a publication has sent, because a stream's feed has no corrections. Its consumers can take
// a new column or a wider type in later events, but an export must have each event's values, and its files have one type for a column.
func (d *definer) keepsPublished(old, next *catalog.Relation, p *restate.Program) error {
	snap := d.s.snapshot()
	for _, m := range findMembers(snap, old) {
		differs := p.Remove != ""
		for column, hasChanged := range p.Changed[:len(old.Columns)] {
			_, isRetyped := p.Convert[column]
			isOnlyRetyped := isRetyped && !next.Columns[column].Converted && m.Table == ""
			differs = differs || hasChanged && !isOnlyRetyped
		}
		if differs && m.Topic+m.Table != "" {
			return cannotCorrect(snap, m, old)
		}
		if i := slices.Index(p.Changed[len(old.Columns):], true); i >= 0 && m.Table != "" {
			return cannotCorrect(snap, m, old).WithDetail("The exported events would lack their values of column %q. With OPTIONS (backfill 'false'), "+
				"a column that is not generated gets values only in later events.", next.Columns[len(old.Columns)+i].Name)
		}
	}
	return nil
}

// followColumns computes the views again that read a column of a stream whose values have changed. before is the catalog with the stream's
// definition old. retypes says that their own columns may get other types.
func (d *definer) followColumns(before *catalog.Snapshot, old *catalog.Relation, changed []bool, retypes bool) error {
	readsChanged := func(view *catalog.Relation) bool {
		p := d.compileIn(before, view)
		if p == nil || p.Class == ivm.Recompute || old.EventTime() >= 0 && changed[old.EventTime()] {
			return slices.Contains(changed[:len(old.Columns)], true)
		}
		return slices.ContainsFunc(p.Inputs, func(in ivm.Input) bool {
			return in.Relation == old.ID && slices.ContainsFunc(in.Columns, func(column int) bool { return changed[column] })
		})
	}
	// The readers of an append-only view get no retractions from it either.
	var concerned []*catalog.Relation
	for _, view := range listViewsAbove(before, old) {
		readsConcerned := slices.ContainsFunc(concerned, func(in *catalog.Relation) bool { return in.AppendOnly && slices.Contains(view.DependsOn, in.ID) })
		if readsConcerned || slices.Contains(view.DependsOn, old.ID) && readsChanged(view) {
			concerned = append(concerned, view)
		}
	}
	d.before = before
	for _, view := range concerned {
		if err := d.keepsSent(view); err != nil {
			return err
		}
		if d.s.isReprocessed(view) {
			d.noteReprocessed(view)
		} else if view.Temporal || d.keepsExpired(view) != nil || d.recomputable(view) != nil {
			return errs.SQL(codes.ObjectNotInPrerequisiteState, "this would compute materialized view %q again, whose rows are history", view.Name).
				WithHint("To compute it again from the stored events, call reprocess() of it first, in the same transaction.")
		}
	}
	if retypes {
		if err := d.retypeViews(d.ctx, old.ID); err != nil {
			return err
		}
	}
	for _, was := range concerned {
		if view, exists := d.s.snapshot().ByID(was.ID); exists && view.SameRows(was) {
			if err := d.computeAgain(view); err != nil {
				return err
			}
		}
	}
	return nil
}

// RemoveEvents removes the events of a stream that meet a condition, which is stored SQL text, and reprocesses the views above the stream. It
// returns the number of those events.
func (s *Changer) RemoveEvents(ctx context.Context, stream *catalog.Relation, condition string) (events int64, err error) {
	if condition == catalog.AllEvents { // That text would skip the events without counting them.
		condition = "NOT false"
	}
	err = s.followed(ctx, false, func() error {
		d, err := s.defineOver(ctx, stream)
		if err != nil {
			return err
		}
		p, err := d.restateAlone(stream, &catalog.Restatement{Remove: condition})
		if p == nil || err != nil {
			return err
		}
		events = p.Events
		_, err = d.reprocess(listViewsAbove(s.snapshot(), stream), func(*catalog.Relation) bool { return false })
		return err
	})
	return events, err
}

// TruncateStreams removes all events of some streams, which the caller has locked, and reprocesses the views above them.
func (s *Changer) TruncateStreams(ctx context.Context, streams []*catalog.Relation, size func(*catalog.Relation) (rows, bytes int64)) error {
	return s.followed(ctx, false, func() error {
		d, err := s.defineShared(ctx)
		if err != nil {
			return err
		}
		for _, stream := range streams {
			if _, err := d.restateAlone(stream, &catalog.Restatement{Remove: catalog.AllEvents}); err != nil {
				return err
			}
			if err := s.SupersedeRejected(ctx, stream, size); err != nil {
				return err
			}
		}
		// What expired events have left in a view goes too, unless some of it is from other streams.
		isOther := func(r *catalog.Relation) bool {
			return r.Kind == catalog.Stream && !slices.ContainsFunc(streams, func(truncated *catalog.Relation) bool { return truncated.ID == r.ID })
		}
		d.truncates = true
		_, err = d.reprocess(listViewsAbove(s.snapshot(), streams...), func(view *catalog.Relation) bool {
			return !slices.ContainsFunc(s.snapshot().WithSources(view), isOther)
		})
		return err
	})
}

// defineOver starts the records of a function that works on the rows of a relation, which its caller has found before any lock.
func (s *Changer) defineOver(ctx context.Context, rel *catalog.Relation) (*definer, error) {
	d, err := s.defineShared(ctx)
	if err == nil && rel.Kind == catalog.Stream {
		err = d.lockToRestate(rel)
	}
	if err == nil && s.snapshot().Version(rel.ID) != rel.Version {
		err = ErrStale
	}
	return d, err
}

// restateAlone defines a restatement that leaves the stream's columns as they are. The result is nil if no event changes.
func (d *definer) restateAlone(stream *catalog.Relation, r *catalog.Restatement) (*restate.Program, error) {
	if !d.s.isCommitted(stream) && hasRecords(stream) {
		return nil, d.s.checkUnstored(stream, r.Remove != "")
	}
	if err := d.s.checkRestatable(stream); err != nil {
		return nil, err
	}
	next := clone(stream)
	p, isNeeded, err := d.restate(stream, next, r)
	if err != nil || !isNeeded {
		return nil, err
	}
	if d.s.snapshot().Version(stream.ID) != stream.Version {
		return nil, ErrStale
	}
	if err := d.keepsPublished(stream, next, p); err != nil {
		return nil, err
	}
	return p, d.add(&catalog.Record{ID: next.ID, Relation: next, Topic: d.s.topicOf(stream), Restatement: r})
}
