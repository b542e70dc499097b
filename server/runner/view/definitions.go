package view

import (
	"context"
	"slices"
	"strconv"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file lets a view load its checkpoint after ALTER has changed a relation that it reads. The circuit keeps running after such a
// change, but at the next start the same query may compile to another plan, which cannot load the saved state. A checkpoint therefore
// includes the outdated definitions with which each circuit was compiled (findOutdated), and a start can compile the view with them again
// (openWith).

// AppendDefinitionsRead appends to list the relations that a view's query reads, directly or through plain views.
func AppendDefinitionsRead(list []*catalog.Relation, view *catalog.Relation, snap *catalog.Snapshot) []*catalog.Relation {
	for _, id := range view.DependsOn {
		if in, ok := snap.ByID(id); ok && in.PartOf == 0 && !slices.Contains(list, in) {
			list = append(list, in)
			if in.Kind == catalog.View {
				list = AppendDefinitionsRead(list, in, snap)
			}
		}
	}
	return list
}

// findOutdated returns those definitions with which the view's circuit was compiled that have since been changed in the catalog snap. The
// result includes the view's own earlier definition if the text of its query has changed, or the name of a type or label.
func (v *view) findOutdated(snap *catalog.Snapshot) []*catalog.Relation {
	list := slices.DeleteFunc(slices.Clone(v.definitions), func(r *catalog.Relation) bool { return r.Version == snap.Version(r.ID) })
	if len(list) == 0 && v.compiledFrom.Query == v.rel.Query {
		return nil
	}
	own := *v.compiledFrom
	if own.EarlierTypes = snap.RenamedSince(v.compiledIn); own.Query != v.rel.Query || len(own.EarlierTypes) > 0 {
		list = append(list, &own)
	}
	return list
}

// findCandidates returns the sets of outdated definitions with which Restore tries, in turn, to reproduce the plan that wrote a view's
// checkpoint. The parameter earlier has the definitions that the checkpoint has saved. The first set has only those of the inputs. Only
// the second set adds the view's own earlier query, because that query may name a type that has been renamed since.
func findCandidates(earlier []*catalog.Relation, view delta.RelationID) (lists [][]*catalog.Relation) {
	inputs := slices.DeleteFunc(slices.Clone(earlier), func(r *catalog.Relation) bool { return r.ID == view })
	if len(inputs) > 0 {
		lists = append(lists, inputs)
	}
	if len(inputs) < len(earlier) {
		lists = append(lists, earlier)
	}
	return lists
}

// freeName returns a catalog in which the outdated definition r can be restored under its old name. If another relation in snap has taken
// that name, the result is a copy of snap in which the other relation is renamed. Otherwise it is snap.
func freeName(snap *catalog.Snapshot, r *catalog.Relation) (*catalog.Snapshot, error) {
	// A definition whose Database is 0 belongs to the default database, catalog.DatabaseID.
	other, taken := snap.In(max(r.Database, catalog.DatabaseID)).Lookup(r.Schema, r.Name)
	if !taken || other.ID == r.ID {
		return snap, nil
	}
	moved := *other
	moved.Name = "moved aside " + strconv.FormatUint(uint64(other.ID), 10)
	return snap.With(&catalog.Record{ID: other.ID, Version: snap.Version(other.ID) + 1, Relation: &moved})
}

// withNamesOf returns a catalog in which some types have their earlier names.
func withNamesOf(earlier map[delta.RelationID]*catalog.UserType, snap *catalog.Snapshot) (_ *catalog.Snapshot, err error) {
	for id, was := range earlier {
		if is, exists := snap.TypeByID(row.OID(id)); exists && err == nil {
			snap, err = snap.With(&catalog.Record{ID: id, Version: snap.Version(id) + 1, Type: is.NamedAs(was)})
		}
	}
	return snap, err
}

// openWith compiles the view against the current catalog, with the definitions in earlier substituted for their current
// versions.
func (k *Task) openWith(earlier []*catalog.Relation) (err error) {
	v := k.v
	snap, current, source := k.catalog, v.rel, *v.rel
	for _, r := range earlier {
		if r.ID == current.ID {
			source.Query, source.Canonical = r.Query, r.Canonical
			if snap, err = withNamesOf(r.EarlierTypes, snap); err != nil {
				return err
			}
			continue
		}
		if snap, err = freeName(snap, r); err != nil {
			return err
		}
		version := r.Version
		if snap, err = snap.With(&catalog.Record{ID: r.ID, Version: snap.Version(r.ID) + 1, Relation: r}); err != nil {
			return err
		}
		// The definition keeps its old version number, so that it still counts as outdated and the next checkpoint saves it too.
		r.Version = version
	}
	v.open(k.o, &source, snap)
	v.rel = current
	return v.stopCause
}

// openLegacy replaces the view's circuit with the empty circuit that earlier releases compiled from its query, so
// that their checkpoint can be loaded.
func (v *view) openLegacy() error {
	return errs.Guard(func() error {
		p, err := v.program.CompileLegacy(context.Background())
		if err == nil {
			v.program, v.inputs = p, p.Circuit.Inputs()
		}
		return err
	})
}
