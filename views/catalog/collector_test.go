package catalog

import (
	"fmt"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

func collect(t *testing.T, records ...*Record) *Collector {
	c := NewCollector()
	for i, r := range records {
		if err := c.add(r, log.Position{Sequence: uint64(i + 1)}); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

func relation(id delta.RelationID, rel Relation) *Record {
	rel.ID = id
	return &Record{ID: id, Relation: &rel}
}

func drop(id delta.RelationID) *Record { return &Record{ID: id, Dropped: true} }

func TestCollectorKeepsWhatAReplayNeeds(t *testing.T) {
	const a, b, c, enum = 20000, 20010, 20020, 1_100_000_000
	type ids = []delta.RelationID
	topic := log.TopicID{0xab}
	created, dropped := &log.TopicRecord{ID: topic.String()}, &log.TopicRecord{ID: topic.String(), Dropped: true}
	first, last := &Record{ID: a, Relation: &Relation{Name: "t"}, Topic: created}, &Record{ID: a, Dropped: true, Topic: dropped}
	function := func(id delta.RelationID, name, body string) *Record {
		return &Record{ID: id, Routine: &Routine{Name: name, Body: body, Volatility: "immutable"}}
	}
	successor := relation(b, Relation{Kind: MaterializedView, Replaces: a})
	for name, test := range map[string]struct {
		records []*Record
		want    ids
	}{
		"a table with its rejected records": {[]*Record{first, relation(b, Relation{Of: a}), drop(b), last}, ids{a, b}},
		"a name that is used again":         {[]*Record{function(a, "f", ""), drop(a), function(b, "f", "")}, ids{a}},
		"a name that is swapped":            {[]*Record{first, relation(b, Relation{Name: "t"}), last}, ids{a}},
		"a replaced view":                   {[]*Record{relation(a, Relation{}), drop(a), successor}, ids{a}},
		"a view whose OID lives on":         {[]*Record{relation(a, Relation{}), drop(a), relation(b, Relation{Kind: MaterializedView, Replaces: a, InheritedOID: a})}, ids{a}},
		"a view with parts":                 {[]*Record{relation(a, Relation{Stage: &Stage{Parts: []ViewPart{{ID: b}}}}), drop(a)}, ids{a, b}},
		"a load that has failed":            {[]*Record{{ID: a, Topic: created}, {ID: a, Topic: dropped}}, ids{a}},

		"a load that is open":          {[]*Record{{ID: a, Topic: created}}, nil},
		"an uncommitted sequence":      {[]*Record{{ID: a, Count: &Count{}}}, nil},
		"a topic that stays":           {[]*Record{first, drop(a)}, nil},
		"the schema public":            {[]*Record{drop(PublicID)}, nil},
		"a former input":               {[]*Record{first, relation(b, Relation{DependsOn: ids{a}}), relation(b, Relation{}), last}, nil},
		"a replaced tier":              {[]*Record{relation(c, Relation{Timing: Timing{Retention: 1}}), relation(a, Relation{DependsOn: ids{c}}), drop(a), successor}, nil},
		"a former child":               {[]*Record{first, relation(b, Relation{ForeignKeys: []ForeignKey{{Table: a}}}), drop(b)}, nil},
		"former rejected records":      {[]*Record{first, relation(b, Relation{Of: a}), drop(b)}, nil},
		"a table with an erasure":      {[]*Record{first, {ID: b, Erasure: &Erasure{Erased: log.Erased{Topic: topic}}}, last}, nil},
		"a function in a body":         {[]*Record{function(a, "g", "SELECT\nF(1)"), function(b, "f", ""), drop(b)}, nil},
		"a function without a word":    {[]*Record{function(a, "g", `SELECT "+"(1)`), function(b, "+", ""), drop(b)}, nil},
		"a row type in a body":         {[]*Record{first, function(b, "f", "DECLARE r t%ROWTYPE"), last}, nil},
		"an array of an enum":          {[]*Record{{ID: enum, Type: &UserType{Name: "e"}}, relation(a, Relation{Columns: []Column{{Type: row.T(enum + 1)}}}), drop(enum)}, nil},
		"the successors of a row type": {[]*Record{relation(a, Relation{}), {ID: c, Routine: &Routine{Result: row.CompositeOID(a)}}, drop(a), successor, drop(b)}, nil},
	} {
		if got := collect(t, test.records...).Find(log.Position{Sequence: 100}, 100); !slices.Equal(got, test.want) {
			t.Errorf("%s: %v are pruned, want %v", name, got, test.want)
		}
	}
}

func TestCollectorLeavesNoReaderWithoutItsInput(t *testing.T) {
	const table, view, other = 20000, 20010, 20020
	c := collect(t, relation(table, Relation{}), relation(view, Relation{DependsOn: []delta.RelationID{table}}), relation(other, Relation{}),
		drop(table), drop(other), drop(view))
	for _, test := range []struct {
		until  uint64
		enough int
		want   string
	}{{4, 9, "[]"}, {5, 9, "[20020]"}, {6, 1, "[20020]"}, {6, 2, "[20000 20010 20020]"}} {
		if got := fmt.Sprint(c.Find(log.Position{Sequence: test.until}, test.enough)); got != test.want {
			t.Errorf("%+v: got %s", test, got)
		}
	}
}

func TestPruneFreesTheCatalog(t *testing.T) {
	const id = 20000
	whole, compacted := New(), New()
	apply(t, whole, table(id, 1, "public", "t"), 1)
	apply(t, whole, &Record{ID: id, Version: 2, Dropped: true}, 2)
	prune := whole.NewPrune([]delta.RelationID{id}, log.Position{Sequence: 2})
	for _, c := range []*Catalog{whole, compacted} {
		apply(t, c, prune, 3)
		if s := c.Current(); s.NextID() != id+2 || s.versions.len() != 0 || len(c.mu.history.vacated) != 0 {
			t.Errorf("the next id is %d, and %d versions and the names %v are left", s.NextID(), s.versions.len(), c.mu.history.vacated)
		}
	}
}
