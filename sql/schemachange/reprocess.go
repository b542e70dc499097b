package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// To reprocess a materialized view is to compute it from its inputs as if it were new. Unlike any other change, that also replaces closed
// windows and the rows that an earlier query has left. The view keeps its identity, so its readers get the difference.

// Reprocessed is the result of reprocess().
type Reprocessed struct {
	// Events counts the events that have got other values, and Views names the materialized views that are computed again.
	Events int64    `json:"events"`
	Views  []string `json:"views"`
}

// Reprocess decodes the records of a stream again, by its present definition, and reprocesses the views above a stream or from a
// materialized view on. discards allows them to lose results that their inputs cannot give.
func (s *Changer) Reprocess(ctx context.Context, rel *catalog.Relation, discards bool) (done Reprocessed, err error) {
	err = s.followed(ctx, false, func() error {
		d, err := s.defineOver(ctx, rel)
		if err == nil && rel.Kind == catalog.Stream {
			done.Events, err = d.reread(rel)
		}
		if err != nil {
			return err
		}
		rel, _ = s.snapshot().ByID(rel.ID)
		list := listViewsAbove(s.snapshot(), rel)
		if rel.Kind == catalog.MaterializedView {
			list = slices.Insert(list, 0, rel)
		}
		done.Views, err = d.reprocess(list, func(*catalog.Relation) bool { return discards })
		return err
	})
	return done, err
}

// reread decodes the produced records of a stream again, and returns the number of events that change.
func (d *definer) reread(stream *catalog.Relation) (int64, error) {
	if err := d.checkRereadable(stream); err != nil {
		return 0, err
	}
	r := &catalog.Restatement{Produced: true}
	for i, c := range stream.Columns {
		switch {
		case c.Hidden || isIndexed(stream, i):
		case c.Generated != "":
			r.Generate = append(r.Generate, i)
		case c.Converted || d.s.sharesName(stream, i) || reusesLabel(d.s.snapshot(), c.Type):
			d.s.notice(codes.SuccessfulCompletion, "column %q keeps its values: it was converted, or its name or one of its labels has meant another", c.Name)
		default:
			r.Reread = append(r.Reread, i)
		}
	}
	if _, err := listGenerated(stream); err != nil {
		return 0, err
	}
	p, err := d.restateAlone(stream, r)
	if p == nil || err != nil {
		return 0, err
	}
	return p.Events, nil
}

// reusesLabel reports whether two labels of an enum in a type have had the same name, so that a record does not say which of them it means.
func reusesLabel(snap *catalog.Snapshot, t row.Type) bool {
	for _, enum := range t.AppendEnums(nil) {
		meant := map[string]int64{}
		for _, label := range snap.Enums().Lookup(enum.EnumOID()).Labels {
			for _, name := range append(slices.Clip(label.Former), label.Name) {
				if number, isTaken := meant[name]; isTaken && number != label.Number {
					return true
				}
				meant[name] = label.Number
			}
		}
	}
	return false
}

// listViewsAbove returns the materialized views that are computed from some relations, each after those that it reads.
func listViewsAbove(snap *catalog.Snapshot, relations ...*catalog.Relation) (list []*catalog.Relation) {
	for _, rel := range relations {
		for _, reader := range snap.Dependents(rel.ID) {
			if reader.Kind == catalog.Rejected { // Its rows stay.
				continue
			}
			for _, view := range snap.WithDependents(reader) {
				if !slices.Contains(list, view) {
					list = append(list, view)
				}
			}
		}
	}
	return slices.DeleteFunc(innermostFirst(list), func(view *catalog.Relation) bool { return view.Kind != catalog.MaterializedView })
}

// reprocess reprocesses some views, and returns their names. mayLose says whether a view may lose results that its inputs cannot give.
func (d *definer) reprocess(list []*catalog.Relation, mayLose func(*catalog.Relation) bool) (names []string, _ error) {
	switch {
	case d.s.db.shared():
		return nil, errs.SQL(codes.FeatureNotSupported, "reprocess() is not supported with --brokers").WithHint("Replace the view, or create it again.")
	case log.LevelOf(d.s.db.o.Log) < log.LevelExact:
		return nil, notUpgraded("reprocess()")
	}
	names = []string{}
	for _, view := range list {
		if !d.s.isReprocessed(view) && d.s.committedID(view) != 0 {
			if err := d.checkReprocessed(view, mayLose(view)); err != nil {
				return nil, err
			}
		}
		d.noteReprocessed(view)
	}
	for _, view := range list {
		next := nextGeneration(view)
		next.Reprocessed++
		if err := d.add(&catalog.Record{ID: next.ID, Relation: next}); err != nil {
			return nil, err
		}
		names = append(names, view.Schema+"."+view.Name)
	}
	return names, nil
}

// checkReprocessed refuses to reprocess a view that would lose results, or whose history is not the role's to replace.
func (d *definer) checkReprocessed(view *catalog.Relation, mayLose bool) error {
	if err := d.keepsSent(view); err != nil {
		return err
	}
	if !d.truncates && d.keptAs(view) != "" && !d.s.who().Owns(&view.Access) {
		return denied("must be owner of materialized view %s, whose history this would replace", view.Name)
	}
	p := d.compileIn(d.s.db.o.Catalog.Current(), view)
	if mayLose || p == nil || p.Class == ivm.Recompute {
		return nil
	}
	lost := d.findExpired(view)
	for _, id := range view.DependsOn {
		if in, ok := d.s.snapshot().ByID(id); ok && lost == nil && !in.OnlyAdds() && (view.Temporal || in.Expires() && p.Keeps(id)) {
			lost = in
		}
	}
	if lost == nil {
		return nil
	}
	return d.losesHistory(view, lost).WithHint("To give those results up, call reprocess('%s', true), before this statement and in its transaction.", view.Name)
}

// keepsSent refuses to compute an append-only view again whose events a publication has sent and cannot take back.
func (d *definer) keepsSent(view *catalog.Relation) error {
	m := d.findIrrevocable(view)
	if m == nil || !view.AppendOnly {
		return nil
	}
	if err := d.holdEvents(view); err != nil || !d.hasEmitted(view) {
		return err
	}
	return cannotCorrect(d.s.snapshot(), m, view)
}

// noteReprocessed exempts a view from the checks that protect its history.
func (d *definer) noteReprocessed(view *catalog.Relation) {
	if d.continued == nil {
		d.continued = map[delta.RelationID]bool{}
	}
	d.continued[view.ID] = true
}

// waivesHistory reports whether the transaction reprocesses a view, and then exempts it and all views above it from those checks.
func (d *definer) waivesHistory(view *catalog.Relation) bool {
	if !d.s.isReprocessed(view) {
		return false
	}
	for _, above := range d.s.snapshot().WithDependents(view) {
		d.noteReprocessed(above)
	}
	return true
}

// isReprocessed reports whether the transaction reprocesses a view.
func (s *Changer) isReprocessed(view *catalog.Relation) bool {
	committed, ok := s.db.o.Catalog.Current().ByID(s.committedID(view))
	return ok && view.Reprocessed > committed.Reprocessed
}

// keepReprocessed passes Relation.Reprocessed on to the next definition of a view. One that is reprocessed keeps no rows, whatever a later
// statement of the transaction has decided. next may be nil.
func (s *Changer) keepReprocessed(next *catalog.Relation) {
	if next == nil || next.Kind != catalog.MaterializedView {
		return
	}
	if old, exists := s.snapshot().ByID(next.ID); exists {
		next.Reprocessed = max(next.Reprocessed, old.Reprocessed)
	}
	for _, r := range s.records() {
		if r.Relation != nil && next.Replaces != 0 && r.ID == next.Replaces {
			next.Reprocessed = max(next.Reprocessed, r.Relation.Reprocessed)
		}
	}
	if s.isReprocessed(next) {
		next.KeepsRows, next.KeptForReaders, next.Unfilled = false, false, nil
	}
}
