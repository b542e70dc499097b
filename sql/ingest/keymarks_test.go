package ingest_test

import (
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// HasOneKeyPerRow agrees with the keys that SQL writes for equal values.
func TestOneKeyPerRow(t *testing.T) {
	for oid, equal := range map[row.OID][2]string{row.Numeric: {"1.0", "1"}, row.Float8: {"-0", "0"}, row.Float4: {"-0", "0"}, row.BPChar: {"a ", "a"},
		row.Interval: {"1 day", "24 hours"}, row.JSONB: {"[1.0]", "[1]"}, row.TimestampTZ: {"2020-01-01 01:00+01", "2020-01-01 00:00Z"}, row.Int4: {"01", "1"},
		row.TimeTZ: {"1:00+01", "01:00:00+01"}, row.Text: {"a", "a"}} {
		scalar := row.T(oid)
		for typ, texts := range map[row.Type][2]string{scalar: equal, scalar.Array(): {`{"` + equal[0] + `"}`, `{"` + equal[1] + `"}`}} {
			rel := &catalog.Relation{Kind: catalog.Table, Key: []int{0}, Columns: []catalog.Column{{Name: "id", Type: typ}}}
			keys := map[string]bool{}
			for _, text := range texts {
				v, err := row.ParseText(typ, text)
				if err != nil {
					t.Fatal(err)
				}
				keys[string(jsonrow.AppendCanonicalKey(nil, rel.RowSchema(), row.Row{v}))] = true
			}
			if ingest.HasOneKeyPerRow(rel) != (len(keys) == 1) {
				t.Errorf("%v has the keys %v", typ, keys)
			}
		}
	}
}
