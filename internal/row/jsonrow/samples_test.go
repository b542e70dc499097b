package jsonrow

import (
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

// Every sample of every type comes back from a record's value and key.
func TestEverySampleComesBack(t *testing.T) {
	for _, d := range row.Descriptors() {
		for _, text := range d.Samples {
			typ := row.T(d.OID)
			v, err := row.ParseText(typ, text)
			if err != nil {
				t.Fatal(err)
			}
			s, r := &row.Schema{Columns: []row.Column{{Name: "v", Type: typ}}, Key: []int{0}}, row.Row{v}
			if array := typ.Array(); row.Supported(array.OID) && d.Kind != row.KindList {
				s.Columns, r = append(s.Columns, row.Column{Name: "a", Type: array}), append(r, row.NewList([]row.Value{v, row.Null}))
			}
			for _, value := range [][]byte{AppendJSON(nil, s, r), AppendJSONStrings(nil, s, r)} {
				back, err := NewDecoder(s, Options{}).Decode(value)
				for i, c := range s.Columns {
					if err != nil || back[i].Text(c.Type) != r[i].Text(c.Type) {
						t.Errorf("%s: %s came back as %v: %v", c.Type, value, back, err)
					}
				}
			}
			key := AppendCanonicalKey(nil, s, r)
			if back, err := NewKeyDecoder(s, row.Format{}).Decode(key); err != nil || row.CompareTyped(typ, back[0], v) != 0 {
				t.Errorf("%s: the key %s came back as %v: %v", typ, key, back, err)
			}
		}
	}
}
