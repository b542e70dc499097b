package schemachange

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file is the catalog's part of erase_key. The materialized views over the relation are computed again, except those that would lose
// other rows by that (kept views). An erasure that accepts such views lists them as unreached, with the other copies that it cannot remove.
// A member is one relation of a publication.

// LockForErasure checks that the database can erase keys, and takes the catalog lock, so that no view is created from the rows meanwhile.
func (s *Changer) LockForErasure(ctx context.Context) error {
	switch {
	case s.db.shared():
		return errs.SQL(codes.FeatureNotSupported, "erase_key is not supported with --brokers").
			WithDetail("The server cannot remove records from the Kafka cluster's files.")
	case len(s.db.o.Catalog.Erasures()) >= log.MaxErasures:
		return errs.SQL(codes.ProgramLimitExceeded, "the database has recorded %d erasures, which is the limit", log.MaxErasures)
	}
	return s.Lock(ctx)
}

// RecordErasure adds an erasure from a relation to the transaction, and has the relation's views computed again with the commit. A retraction
// would not do: the circuits over a stream take none, and any circuit's memory and checkpoint may keep the bytes of a retracted row.
// repeated is set for an erasure that a restored server repeats as it starts, and that nothing may therefore refuse. Any other fails if a view
// would keep the rows, unless partial is set.
func (s *Changer) RecordErasure(ctx context.Context, rel *catalog.Relation, e *catalog.Erasure, repeated, partial bool) error {
	d, err := s.defineAlone(ctx)
	if err != nil {
		return err
	}
	if err := d.reportCascades(rel); err != nil { // A later tombstone would have the key.
		return err
	}
	snap := s.snapshot()
	isErased := func(r *catalog.Relation) bool { return r.ID == rel.ID || r.Of == rel.ID }
	kept := map[delta.RelationID]string{} // for each derived relation, why it is not computed again, or ""
	derived := slices.DeleteFunc(snap.Relations(), func(r *catalog.Relation) bool { return !slices.ContainsFunc(snap.WithSources(r), isErased) })
	targets := s.db.o.Catalog.SentTo(rel)
	for _, r := range derived {
		kept[r.ID] = d.keptAs(r)
		for _, m := range snap.Members(func(m *catalog.Member) bool { return m.Relation == r.ID }) {
			targets = append(targets, snap.Targets(m)...)
		}
	}
	for _, to := range targets {
		e.NoteUnreached(to.Kind, to.Name)
	}
	for _, view := range d.formerReaders(rel) {
		if _, isListed := kept[view.ID]; !isListed {
			derived, kept[view.ID] = append(derived, view), d.keptAs(view)
		}
	}
	for _, r := range derived {
		if kept[r.ID] != "" {
			keepInputs(snap, r, kept)
		}
	}
	var keeping []string
	derived = slices.DeleteFunc(derived, func(r *catalog.Relation) bool { return r.Kind != catalog.MaterializedView })
	for _, view := range derived {
		if slices.ContainsFunc(snap.WithSources(view), func(r *catalog.Relation) bool { return kept[r.ID] != "" }) {
			kind, name := cmp.Or(kept[view.ID], "view of an unreached view"), view.Schema+"."+view.Name
			e.NoteUnreached(kind, name)
			keeping = append(keeping, name+" ("+kind+")")
		}
	}
	if len(keeping) > 0 && !repeated && !partial {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "the key of %q would stay in views that cannot be computed again: %s", rel.Name, strings.Join(keeping, ", ")).
			WithHint("Drop these views first. To erase the key everywhere else, SET miracledb.partial_erasure = on.")
	}
	for _, view := range derived {
		if kept[view.ID] != "" {
			continue
		}
		e.Views = append(e.Views, view.ID)
		if err := d.computeWithout(view, repeated); err != nil {
			return err
		}
	}
	if history, ok := s.db.o.Log.Topic("__query_history"); ok { // the texts of statements over HTTP
		e.NoteUnreached(catalog.QueryHistory, history.Name)
	}
	e.ID, e.Role = d.id(), s.who().Role.Name
	return d.add(&catalog.Record{ID: e.ID, Erasure: e})
}

// formerReaders returns the relations whose past may have rows of a relation because an earlier definition has read it, and those that are
// computed from them. A view that an erasure has computed again since then has lost that past.
func (d *definer) formerReaders(rel *catalog.Relation) []*catalog.Relation {
	snap := d.s.snapshot()
	hasPast := func(view *catalog.Relation) bool {
		until, hasRead := view.FormerSources[rel.Topic]
		if committed, ok := d.s.db.o.Catalog.Current().ByID(cmp.Or(view.Replaces, view.ID)); view.Since.IsZero() && ok { // The transaction has replaced it.
			_, hadRead := committed.FormerSources[rel.Topic]
			return hadRead || slices.ContainsFunc(d.s.db.o.Catalog.Current().WithSources(committed), func(r *catalog.Relation) bool { return r.Topic == rel.Topic })
		}
		_, later := d.s.db.o.Catalog.SplitErasures(until)
		return hasRead && !slices.ContainsFunc(later, func(e *catalog.Erasure) bool { return slices.Contains(e.Views, view.ID) })
	}
	views := slices.DeleteFunc(snap.Relations(), func(r *catalog.Relation) bool { return r.Kind != catalog.MaterializedView || !hasPast(r) })
	return slices.DeleteFunc(snap.Relations(), func(r *catalog.Relation) bool {
		return !slices.ContainsFunc(snap.WithSources(r), func(in *catalog.Relation) bool { return slices.Contains(views, in) })
	})
}

// inheritErasures prepares a relation that is declared over an existing topic.
func (s *Changer) inheritErasures(rel *catalog.Relation, topic string) {
	rel.KeyEra = s.db.o.Catalog.KeyEraOf(rel)
	if slices.ContainsFunc(s.db.o.Catalog.SkippedErasures(), func(e *catalog.Erasure) bool { return e.Topic == rel.Topic }) {
		s.warn(codes.Warning, "a restore by an earlier release has brought erased keys back into topic %q: erase them again", topic)
	}
}

// keepsIdentity reports whether the new value of a key column is a cast of the old value that no setting affects. The text of an old key then
// names the same row under the new type, or none.
func keepsIdentity(e expr.Expr, column int) bool {
	plain := []row.OID{row.Int2, row.Int4, row.Int8, row.Numeric, row.Text, row.VarChar, row.UUID}
	switch e := e.(type) {
	case *expr.Column:
		return e.Index == column
	case *expr.Cast:
		return slices.Contains(plain, e.To.OID) && slices.Contains(plain, e.Arg.Type().OID) && keepsIdentity(e.Arg, column)
	}
	return false
}

// keepInputs leaves the append-only views alone that a kept view reads. Replacing their rows would empty its circuit, which would then miss
// or repeat rows of other keys.
func keepInputs(snap *catalog.Snapshot, view *catalog.Relation, kept map[delta.RelationID]string) {
	for _, id := range view.DependsOn {
		in, _ := snap.ByID(id)
		if kind, derived := kept[id]; derived && in.AppendOnly && kind == "" {
			kept[id] = "input of an unreached view"
			keepInputs(snap, in, kept)
		}
	}
}

// findSendingMembers returns the members that have begun to send the rows of an append-only view.
func findSendingMembers(snap *catalog.Snapshot, view *catalog.Relation) []*catalog.Member {
	return snap.Members(func(m *catalog.Member) bool {
		return view.AppendOnly && m.Relation == view.ID && m.Topic+m.Table != "" && !m.Since.IsZero()
	})
}

// holdEvents keeps new events from a published append-only view until the commit replaces its rows. Its publications could not tell unsent
// rows from sent ones afterwards.
func (d *definer) holdEvents(view *catalog.Relation) error {
	snap := d.s.snapshot()
	if len(findSendingMembers(snap, view)) == 0 {
		return nil
	}
	streams := slices.DeleteFunc(snap.WithSources(view), func(r *catalog.Relation) bool { return r.Kind != catalog.Stream })
	for _, stream := range streams {
		if err := d.freeze(stream.ID); err != nil {
			return err
		}
	}
	if !d.hasEmitted(view) {
		return nil
	}
	for _, stream := range streams {
		d.s.session.Tx().ForbidNewRows(stream.ID,
			errs.SQL(codes.FeatureNotSupported, "cannot append to %q in a transaction that computes the published view %q again", stream.Name, view.Name).
				WithHint("Append in another transaction."))
	}
	return nil
}

// quiesce waits until the publications of an append-only view have sent all its rows. If one cannot catch up, the erasure is refused.
// A repeated erasure must not be refused, so the view is then removed from that publication. It is also removed if the transaction would have
// to write the deletes, because a server that is starting runs no publisher yet.
func (d *definer) quiesce(view *catalog.Relation, repeated bool) error {
	if err := d.holdEvents(view); err != nil {
		return err
	}
	snap := d.s.snapshot()
	for _, m := range findSendingMembers(snap, view) {
		if d.s.db.o.Publisher.Drain(d.ctx, m) && !(repeated && d.needsRetraction(m)) {
			continue
		}
		if !repeated {
			return errs.SQL(codes.ObjectInUse, "cannot erase the key while publication %q has yet to send rows of %q", snap.PublicationByID(m.Publication).Name, view.Name).
				WithHint("Enable the publication and let it catch up.")
		}
		if _, err := d.passSelection(m, view, nil); err != nil {
			return err
		}
		if err := d.dropMembers(forgiven, m); err != nil {
			return err
		}
	}
	return nil
}

// needsRetraction reports whether a member takes rows back, and cannot find them in its topic.
func (d *definer) needsRetraction(m *catalog.Member) bool {
	snap := d.s.snapshot()
	plan, err := planUnchecked(snap, snap.PublicationByID(m.Publication), m)
	return err == nil && m.Topic != "" && d.takesBack(plan) && !(d.canReconcile(m) && d.inspectTopic(m.Topic).isComplete)
}

// keptAs returns the kind of a materialized view that would lose other rows if it were computed again; otherwise "".
func (d *definer) keptAs(view *catalog.Relation) string {
	switch {
	case view.Kind != catalog.MaterializedView:
		return ""
	case view.Final:
		return "final view"
	case !view.Temporal && d.s.snapshot().FindExpiringInput(view) == nil && d.recomputable(view) == nil:
		return ""
	}
	if p, err := InspectView(view, d.s.snapshot()); err == nil {
		if _, ok := p.Tier(); ok {
			return "tier"
		}
	}
	return "view with history"
}

// computeWithout has a view computed again without the erased rows, once in a transaction.
func (d *definer) computeWithout(view *catalog.Relation, repeated bool) error {
	if committed, ok := d.s.db.o.Catalog.Current().ByID(view.ID); !ok || committed.Generation != view.Generation {
		return nil
	}
	if err := d.quiesce(view, repeated); err != nil {
		return err
	}
	view, _ = d.s.snapshot().ByID(view.ID)
	d.s.migrates = true // The commit takes the erased rows back where it can. No erasure is refused for the others.
	return d.add(&catalog.Record{ID: view.ID, Relation: nextGeneration(view)})
}
