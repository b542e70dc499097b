package schemachange

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/views/catalog"
)

// The catalog stores expressions as text, so a renamed label must be rewritten wherever a literal has it. The plan of ALTER TYPE brings
// the rewritten relations and domains. This file rewrites the other definitions. It runs before the type's own record is added, because the
// old texts can be bound only to the old labels.

// renamesLabel reports whether a new version of an enum has another name for a label.
func renamesLabel(old, next *catalog.UserType) bool {
	sameName := func(a, b row.Label) bool { return a.Name == b.Name }
	return len(old.Labels) == len(next.Labels) && !slices.EqualFunc(old.Labels, next.Labels, sameName)
}

// respell rewrites the row filters of publications and the defaults of parameters for an enum with a renamed label.
func (d *definer) respell(renamed *catalog.UserType) error {
	snap := d.s.snapshot()
	change := bind.TypeChange{Catalog: snap, New: renamed}
	var records []*catalog.Record
	for _, p := range snap.Publications() {
		next := respellFilters(snap, p, func(t bind.Text) (changed bool) {
			changed, _ = change.RespellAll(t)
			return changed
		})
		if !maps.Equal(next.Selections, p.Selections) {
			records = append(records, &catalog.Record{ID: p.ID, Publication: next})
		}
	}
	for _, r := range snap.Routines() {
		next, defaults := bind.RoutineTexts(r, snap)
		if changed, _ := change.RespellAll(defaults...); changed {
			records = append(records, &catalog.Record{ID: r.ID, Routine: next})
		}
	}
	return d.add(records...)
}

// respellFilters returns a copy of a publication, which shares the selections that need no change.
func respellFilters(snap *catalog.Snapshot, p *catalog.Publication, rewrite func(bind.Text) (changed bool)) *catalog.Publication {
	next := *p
	next.Selections = maps.Clone(p.Selections)
	for id, selection := range p.Selections {
		rel, ok := snap.ByID(id)
		if !ok || selection == nil || selection.Where == "" {
			continue
		}
		where := selection.Where
		if rewrite(bind.Text{Part: bind.CheckPart, SQL: &where, Of: selection.Scope(rel)}) {
			next.Selections[id] = &catalog.Selection{Where: where, Names: selection.Names, Columns: selection.Columns}
		}
	}
	return &next
}
