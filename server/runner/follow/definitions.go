package follow

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
)

// A circuit keeps running when ALTER changes a relation that it reads, but the same query may then compile to another plan, which
// cannot read the circuit's checkpoint. A checkpoint therefore holds the outdated definitions that its circuits were compiled with.

// definitionsRead adds the relations that a view's query names, also through plain views.
func definitionsRead(list []*catalog.Relation, view *catalog.Relation, snap *catalog.Snapshot) []*catalog.Relation {
	for _, id := range view.DependsOn {
		if in, ok := snap.ByID(id); ok && !slices.Contains(list, in) {
			if list = append(list, in); in.Kind == catalog.View {
				list = definitionsRead(list, in, snap)
			}
		}
	}
	return list
}

// outdated gives the definitions of a view's circuit that a catalog has changed since.
func (v *view) outdated(snap *catalog.Snapshot) []*catalog.Relation {
	return slices.DeleteFunc(slices.Clone(v.definitions), func(r *catalog.Relation) bool { return r.Version == snap.Version(r.ID) })
}

// openWith compiles a view with earlier definitions in the place of the current ones.
func (f *follower) openWith(v *view, earlier []*catalog.Relation) (err error) {
	snap := f.catalog
	for _, r := range earlier {
		version := r.Version
		if snap, err = snap.With(&catalog.Record{ID: r.ID, Version: snap.Version(r.ID) + 1, Relation: r}); err != nil {
			return err
		}
		r.Version = version // it stays outdated for the next checkpoint
	}
	return v.open(f.o, v.rel, snap).broken
}

// openReleased gives a view the empty circuit that earlier releases made of its query.
func (v *view) openReleased() error {
	return errs.Guard(func() error {
		p, err := v.program.Released(context.Background())
		if err == nil {
			v.program, v.inputs = p, p.Circuit.Inputs()
		}
		return err
	})
}
