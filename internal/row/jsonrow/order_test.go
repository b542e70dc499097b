package jsonrow

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

// The decoder expects the fields in the order of the last record. Any other order, and escapes at any offset, give the right row too.
func TestFieldsInAnyOrder(t *testing.T) {
	s := &row.Schema{}
	for _, name := range []string{"a", "aa", "b", "ab"} {
		s.Columns = append(s.Columns, row.Column{Name: name, Type: row.T(row.Text)})
	}
	d, rng := NewDecoder(s, Options{}), rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		want, fields := make(row.Row, len(s.Columns)), []string{}
		for _, c := range rng.Perm(len(s.Columns))[rng.IntN(3):] {
			text := ""
			for range rng.IntN(5) {
				text += strings.Repeat("x", rng.IntN(18)) + []string{"", "&", "\"", "\\", "\n", "ä"}[rng.IntN(6)]
			}
			quoted, _ := json.Marshal(text)
			want[c], fields = row.NewText(text), append(fields, fmt.Sprintf("%q:%s", s.Columns[c].Name, quoted))
		}
		record := "{" + strings.Join(fields, ",") + "}"
		got, err := d.Decode([]byte(record))
		if err != nil || string(row.EncodeRow(nil, got)) != string(row.EncodeRow(nil, want)) {
			t.Fatalf("%s: %v, %v", record, got, err)
		}
	}
}
