package schemachange

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// FindUnreloadable returns a relation whose rows would differ if a stream's present rows were inserted into a new database, and the reason.
// It returns nil for none.
func (s *Changer) FindUnreloadable(ctx context.Context, stream *catalog.Relation, statuses func() []version.Status) (_ *catalog.Relation, why string) {
	d, snap := &definer{s: s, ctx: ctx}, s.snapshot()
	programOf := d.programs(snap)
	hasExpired := func(rel *catalog.Relation) bool {
		return rel.OnlyAdds() && rel.Expires() && d.stored(rel, hasLostRows)
	}
	if stream.Events != nil && hasExpired(stream) {
		return stream, "has revisions that count expired events"
	}
	for _, view := range snap.WithDependents(stream) {
		p := programOf(view)
		if p == nil {
			continue
		}
		preserved := ivm.Preserves(view, snap, programOf)
		switch {
		case view.KeepsRows && !view.KeptForReaders:
			return view, "has rows of an earlier query"
		case preserved != nil && (!preserved.OnlyAdds() || !preserved.Expires()):
			return view, "has rows that its inputs no longer give"
		case view.Final && d.hasEmitted(view) && slices.ContainsFunc(statuses(), func(v version.Status) bool { return v.Relation.ID == view.ID && v.Late > 0 }):
			return view, "has left out late events"
		}
		for _, id := range view.DependsOn {
			in, ok := snap.ByID(id)
			switch {
			case ok && p.Class != ivm.Recompute && hasExpired(in):
				return view, "counts expired events"
			case ok && view.Final && in.Kind == catalog.Table && d.hasEmitted(view):
				return view, "has closed windows that have joined a table"
			}
		}
	}
	return nil, ""
}
