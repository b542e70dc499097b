package schemachange

import (
	"reflect"
	"slices"

	"github.com/miracledb/miracledb/views/catalog"
)

// A RETURN or BEGIN ATOMIC body keeps the meaning that it had at its creation. Changes that would give it another are refused.

// routinesUsing lists the routines whose standard bodies or defaults name a relation.
func routinesUsing(snap *catalog.Snapshot, rel *catalog.Relation) []*catalog.Routine {
	return slices.DeleteFunc(snap.Routines(), func(r *catalog.Routine) bool {
		return !slices.ContainsFunc(snap.RelationsUsedBy(r), func(used *catalog.Relation) bool { return used.ID == rel.ID })
	})
}

// keepsBodies refuses a new definition of a relation under which a name in such a body would be missing, or would mean another column.
func (d *definer) keepsBodies(old, next *catalog.Relation) error {
	for _, r := range d.s.snapshot().Routines() {
		use := r.Uses.Of(old)
		if use == nil {
			continue
		}
		lost := func(name string) bool {
			was, is := old.ColumnIndex(name), next.ColumnIndex(name)
			if was < 0 {
				return false
			}
			if is < 0 || !old.Columns[was].Type.Same(next.Columns[is].Type) {
				return true
			}
			// The columns of a table keep their places as long as it keeps its id, so another place means another column.
			keepsPlaces := old.ID == next.ID && old.Query == ""
			return keepsPlaces && is != was
		}
		captured := func(name string) bool { return old.ColumnIndex(name) < 0 && next.ColumnIndex(name) >= 0 }
		if r.Uses.Of(next) != use || slices.ContainsFunc(use.Columns, lost) || slices.ContainsFunc(r.Uses.BareNames, captured) {
			return d.cannotChange(old.Kind.Word()+" "+old.Name, &textOwner{name: d.describeRoutine(r)})
		}
	}
	return nil
}

// keepsTypeNames refuses to rename a type, or one of its labels, while such a body uses the type.
func (d *definer) keepsTypeNames(old, next *catalog.UserType) error {
	keepsName := old.Schema == next.Schema && old.Name == next.Name
	gainsLabel := len(old.Labels) < len(next.Labels)
	if keepsName && (gainsLabel || reflect.DeepEqual(old.Labels, next.Labels)) {
		return nil
	}
	for _, r := range d.s.snapshot().Routines() {
		if slices.Contains(r.Uses.Types, old.ID) {
			return d.cannotChange("type "+old.Name, &textOwner{name: d.describeRoutine(r)})
		}
	}
	return nil
}
