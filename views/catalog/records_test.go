package catalog

import (
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

// earlier are records as releases before sequences and users' types wrote them.
var earlier = []string{
	`{"namespace":{"id":16390,"name":"s"},"id":16390,"version":1,"owner":"miracledb"}`,
	`{"relation":{"id":16384,"version":1,"schema":"public","name":"t","kind":"table","columns":[{"name":"id","type":{"OID":23,"Mod":0},` +
		`"not_null":true,"default":"7","const":"7"}],"key":[0],"key_name":"t_pkey","key_id":16385,"checks":[{"id":16386,"name":"t_check","expr":"id \u003e 0"}]},` +
		`"id":16384,"version":1,"owner":"miracledb"}`,
}

// Records of earlier releases mean what they meant, and are written again byte by byte.
func TestRecordsOfEarlierReleases(t *testing.T) {
	c := New()
	for i, text := range earlier {
		r, err := DecodeRecord([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if again, err := r.Encode(); err != nil || string(again) != text {
			t.Errorf("it is written again as\n%s, %v", again, err)
		}
		if _, _, err := c.Apply(r, log.Position{Sequence: uint64(i + 1)}); err != nil {
			t.Fatal(err)
		}
	}
	if r, ok := c.Current().Lookup("public", "t"); !ok || len(r.Columns) != 1 || r.Columns[0].Type.OID != row.Int4 {
		t.Errorf("the table is %+v", r)
	}
}

// How far a sequence is changes no definition, and is forgotten when the sequence begins anew.
func TestCounts(t *testing.T) {
	c := New()
	sequence := func(version, counter uint64) *Record {
		return &Record{ID: 16384, Version: version, Relation: &Relation{Schema: "public", Name: "s", Kind: Sequence, Columns: SequenceColumns,
			Sequence: &SequenceInfo{Type: row.Int8, Start: 1, Increment: 1, Min: 1, Max: 9, Counter: counter, First: 1}}}
	}
	apply(t, c, &Record{ID: 16384, Count: &Count{Counter: 5, Last: 2, Called: true}}, 1) // before the transaction that makes it
	apply(t, c, sequence(1, 5), 2)
	before := c.Current()
	apply(t, c, &Record{ID: 16384, Count: &Count{Counter: 5, Last: 32, Called: true}}, 3)
	if c.Current() != before {
		t.Error("a count made a new snapshot: every plan would be made anew")
	}
	if n, ok := c.Count(5); !ok || n.Last != 32 {
		t.Errorf("the count is %+v, %v", n, ok)
	}
	apply(t, c, sequence(2, 6), 4)
	if _, ok := c.Count(5); ok {
		t.Error("the count of a sequence that began anew is kept")
	}
}

func TestTypes(t *testing.T) {
	c := New()
	oid := row.EnumOID(12345)
	u := &UserType{Schema: "public", Name: "mood", Labels: row.NumberLabels([]string{"sad", "ok"})}
	apply(t, c, &Record{ID: delta.RelationID(oid), Version: 1, Type: u}, 1)
	if got, ok := c.Current().Type("public", "mood"); !ok || got.OID() != oid {
		t.Fatalf("the type is %+v, %v", got, ok)
	}
	if c.Current().NextID() != FirstID {
		t.Errorf("a type's OID moved the next id to %d", c.Current().NextID())
	}
	if New().Bind(row.T(oid)).Enum() != nil {
		t.Error("another catalog knows the enum")
	}
	typ := c.Bind(row.T(oid))
	v, err := row.ParseText(typ, "ok")
	if err != nil || v.Text(typ) != "ok" {
		t.Errorf("ok is read as %v, %v", v, err)
	}
	apply(t, c, &Record{ID: delta.RelationID(oid), Version: 2, Type: u, Dropped: true}, 2)
	if _, ok := c.Current().Type("public", "mood"); ok {
		t.Error("a dropped type is there")
	}
}
