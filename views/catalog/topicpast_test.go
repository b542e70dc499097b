package catalog

import (
	"slices"
	"testing"

	"github.com/miracledb/miracledb/log"
)

func TestAPruneKeepsWhereRowsWereSent(t *testing.T) {
	const table, member = 20000, 20010
	apply := func(c *Catalog, r *Record, version uint64) {
		r.Version = version
		if _, err := c.ApplyAll(log.Position{Sequence: version}, r); err != nil {
			t.Fatal(err)
		}
	}
	declare := func() (*Catalog, *Relation) {
		c, rel := New(), &Relation{ID: table, Name: "t", Kind: Table}
		apply(c, &Record{ID: table, Relation: rel, Topic: &log.TopicRecord{ID: log.TopicID{1}.String()}}, 1)
		return c, rel
	}
	whole, _ := declare()
	m := &Member{ID: member, Relation: table, Topic: "out"}
	apply(whole, &Record{ID: member, Member: m}, 2)
	apply(whole, &Record{ID: member, Member: m, Dropped: true}, 3)

	compacted, rel := declare()
	apply(compacted, whole.NewPrune(nil, log.Position{}), 4)
	if got := compacted.SentTo(rel); !slices.Equal(got, []Copy{{PublishedTopic, "out"}}) {
		t.Errorf("without the member's records: %v", got)
	}
}
