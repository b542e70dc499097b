package view

import (
	"context"
	"slices"
	"strconv"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
)

// A circuit keeps running when ALTER changes a relation that it reads, but the same query may then compile to another plan, which
// cannot read the circuit's checkpoint. A checkpoint therefore holds the outdated definitions that its circuits were compiled with.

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

// findOutdated returns the definitions that the view's circuit was compiled with and that have another version in snap.
// The view's own definition is among them if its text has changed.
func (v *view) findOutdated(snap *catalog.Snapshot) []*catalog.Relation {
	list := slices.DeleteFunc(slices.Clone(v.definitions), func(r *catalog.Relation) bool { return r.Version == snap.Version(r.ID) })
	if v.compiledFrom.Query != v.rel.Query {
		list = append(list, v.compiledFrom)
	}
	return list
}

// findCandidates returns the sets of earlier definitions with which Restore tries to recompile the plan that wrote a view's checkpoint. The
// first set has only the inputs' definitions. The view's own earlier query is added only in the second set, because it may name a type that
// has been renamed since.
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

// freeName frees the name of the earlier definition r in snap: if another relation has taken that name, freeName returns a catalog in which that
// relation is renamed.
func freeName(snap *catalog.Snapshot, r *catalog.Relation) (*catalog.Snapshot, error) {
	other, taken := snap.In(max(r.Database, catalog.DatabaseID)).Lookup(r.Schema, r.Name)
	if !taken || other.ID == r.ID {
		return snap, nil
	}
	moved := *other
	moved.Name = "moved aside " + strconv.FormatUint(uint64(other.ID), 10)
	return snap.With(&catalog.Record{ID: other.ID, Version: snap.Version(other.ID) + 1, Relation: &moved})
}

// openWith compiles the view against the current catalog, with the definitions in earlier substituted for their current
// versions.
func (k *Task) openWith(earlier []*catalog.Relation) (err error) {
	v := k.v
	snap, current, source := k.catalog, v.rel, *v.rel
	for _, r := range earlier {
		if r.ID == current.ID {
			source.Query, source.Canonical = r.Query, r.Canonical
			continue
		}
		if snap, err = freeName(snap, r); err != nil {
			return err
		}
		version := r.Version
		if snap, err = snap.With(&catalog.Record{ID: r.ID, Version: snap.Version(r.ID) + 1, Relation: r}); err != nil {
			return err
		}
		r.Version = version // keep the old version number, so that the next checkpoint saves this definition too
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
