package watchdog

import (
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
)

const stream, slow, reader, successor delta.RelationID = 1, 2, 3, 4

// view returns a version of a view, whose query differs from that of every other version.
func view(id delta.RelationID, version uint64, input delta.RelationID, changes ...func(*catalog.Relation)) *catalog.Record {
	rel := &catalog.Relation{ID: id, Version: version, Kind: catalog.MaterializedView, Query: string(rune('a' + version)), DependsOn: []delta.RelationID{input}}
	rel.Semantics = catalog.WatermarkSemantics
	for _, change := range changes {
		change(rel)
	}
	return &catalog.Record{ID: id, Version: version, Relation: rel}
}

func drop(id delta.RelationID, version uint64) *catalog.Record {
	return &catalog.Record{ID: id, Version: version, Dropped: true}
}

func events(version uint64, retention time.Duration) *catalog.Record {
	rel := &catalog.Relation{ID: stream, Version: version, Kind: catalog.Stream}
	rel.Retention = retention
	return &catalog.Record{ID: stream, Version: version, Relation: rel}
}

func TestPatienceForASupersededStep(t *testing.T) {
	type commits = [][]*catalog.Record
	final := func(r *catalog.Relation) { r.Final = true }
	succeeds := func(r *catalog.Relation) { r.Replaces = slow }
	granted := func(r *catalog.Relation) { r.Query = view(slow, 1, stream).Relation.Query }
	released := func(r *catalog.Relation) { r.Semantics = catalog.ReferenceSemantics }
	replaced, finalReader := view(slow, 2, stream), view(reader, 1, slow, final)
	for name, c := range map[string]struct {
		later commits
		want  time.Duration
	}{
		"nothing":                                {nil, never},
		"the same rows":                          {commits{{view(slow, 2, stream, granted)}}, never},
		"a drop":                                 {commits{{drop(slow, 2)}}, 0},
		"a replacement":                          {commits{{view(reader, 1, slow)}, {replaced}}, 0},
		"an altered input":                       {commits{{events(2, 0), replaced}}, StallTimeout},
		"an input that expires":                  {commits{{events(2, time.Hour)}, {replaced}}, StallTimeout},
		"a drop of a view whose input expires":   {commits{{events(2, time.Hour)}, {replaced}, {drop(slow, 3)}}, 0},
		"a successor that keeps the rows":        {commits{{drop(slow, 2), view(successor, 1, stream, succeeds, final)}}, StallTimeout},
		"a final reader":                         {commits{{finalReader}, {replaced}}, never},
		"a final reader that is dropped later":   {commits{{finalReader}, {replaced}, {drop(reader, 2)}}, 0},
		"a final reader that is created later":   {commits{{replaced}, {finalReader}, {view(slow, 3, stream)}}, 0},
		"a final reader that has left the view":  {commits{{finalReader}, {view(reader, 2, stream, final)}, {drop(slow, 2)}}, never},
		"a drop with the final reader":           {commits{{finalReader}, {drop(slow, 2), drop(reader, 2)}}, 0},
		"a replacement by an earlier release":    {commits{{finalReader}, {view(slow, 2, stream, released)}}, 0},
		"a final reader of a reader":             {commits{{view(reader, 1, slow)}, {view(successor, 1, reader, final)}, {replaced}}, never},
		"a final reader of the view's successor": {commits{{drop(slow, 2), view(successor, 1, stream, succeeds), view(reader, 1, successor, final)}}, never},
	} {
		d, first := newDefinitions(nil), view(slow, 1, stream)
		for _, records := range append(commits{{events(1, 0)}, {first}}, c.later...) {
			d.addCommit(records)
		}
		if got, _ := d.findPatience(first.Relation); got != c.want {
			t.Errorf("after %s a step may run for %v, want %v", name, got, c.want)
		}
	}
}
