package catalog

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
)

// Random definitions replace and drop each other. Every snapshot, old ones too, must answer as a search of its relations does.
func TestIndexOfUsesFollowsDefinitions(t *testing.T) {
	const count = 6
	random := rand.New(rand.NewPCG(1, 1))
	some := func() delta.RelationID { return FirstID + delta.RelationID(random.IntN(count)) }
	c := New()
	var snapshots []*Snapshot
	for version := uint64(1); version < 300; version++ {
		id := some()
		rel := &Relation{Schema: "public", Name: strconv.Itoa(int(id)), Kind: MaterializedView, DependsOn: []delta.RelationID{some(), some()},
			ForeignKeys: []ForeignKey{{Table: some()}, {Table: some()}}, Timing: Timing{Final: random.IntN(2) == 0}}
		if random.IntN(2) == 0 {
			rel.Stage = &Stage{Parts: []ViewPart{{ID: id + count}}}
		}
		apply(t, c, &Record{ID: id, Version: version, Relation: rel, Dropped: random.IntN(4) == 0}, version)
		snapshots = append(snapshots, c.Current())
	}
	for _, s := range snapshots {
		expect := func(what string, got, among []*Relation, has func(*Relation) bool) {
			if want := slices.DeleteFunc(among, func(r *Relation) bool { return !has(r) }); !slices.Equal(got, want) {
				t.Fatalf("%s at %v: %v, want %v", what, s.Position(), got, want)
			}
		}
		id := some()
		expect("Timed", s.Timed(), s.WithInternal(), func(r *Relation) bool { return r.Final })
		expect("Dependents", s.Dependents(id), s.Relations(), func(r *Relation) bool { return slices.Contains(r.DependsOn, id) })
		expect("Referring", s.Referring(id), s.Relations(), func(r *Relation) bool { return r.ForeignKeys[0].Table == id || r.ForeignKeys[1].Table == id })
	}
}
