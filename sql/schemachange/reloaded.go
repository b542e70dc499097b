package schemachange

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/log"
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
		switch preserved := ivm.Preserves(view, snap, programOf); {
		case view.KeepsRows && !view.KeptForReaders:
			return view, "has rows of an earlier query"
		case preserved != nil && preserved.OnlyAdds() != preserved.Expires(): // It reads late events, or keeps the expired groups of a view.
			return view, "has rows that its inputs no longer give"
		case view.Final && d.hasEmitted(view) && slices.ContainsFunc(statuses(), func(v version.Status) bool { return v.Relation.ID == view.ID && v.Late > 0 }):
			return view, "has left out late events"
		}
		for _, id := range view.DependsOn {
			in, ok := snap.ByID(id)
			switch {
			case !ok:
			case p.Class != ivm.Recompute && hasExpired(in):
				return view, "counts expired events"
			case (view.Temporal || view.Final && in.Kind == catalog.Table) && in.Kind != catalog.View && !in.OnlyAdds() && s.hasChangedSince(in, stream):
				return view, "has joined rows that have changed since"
			}
		}
	}
	return nil, ""
}

// hasChangedSince reports whether a relation may have changed since the first event of a stream.
func (s *Changer) hasChangedSince(rel, stream *catalog.Relation) bool {
	l := s.db.o.Log
	first := l.End()
	for i, end := range s.stableOffsets(stream) {
		// A record whose Position is forgotten is older than all others.
		if at, _ := l.PositionOf(log.Partition{Topic: stream.Topic, Index: int32(i)}, 0); end > 0 && at.Less(first) {
			first = at
		}
	}
	for _, source := range s.snapshot().WithSources(rel) {
		for i, end := range s.stableOffsets(source) {
			if at, _ := l.PositionOf(log.Partition{Topic: source.Topic, Index: int32(i)}, end-1); end > 0 && !at.Less(first) {
				return true
			}
		}
	}
	return false
}
