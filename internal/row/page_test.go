package row

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// The examples in the pages of both formats are what the code writes.
func TestPagesShowTheBytes(t *testing.T) {
	key, row := page(t, "key.md"), page(t, "row.md")
	examples := []struct{ typ, text string }{
		{"boolean", "true"}, {"integer", "-1"}, {"integer", "258"}, {"float8", "-1.5"}, {"numeric", "12.50"}, {"numeric", "-0.3"}, {"text", "a"},
		{"bytea", `\x6100`}, {"date", "2000-01-01"}, {"timestamptz", "1970-01-01 00:00:01+00"}, {"timetz", "00:00:01+01"}, {"interval", "1 mon 1 day"},
		{"uuid", "00112233-4455-6677-8899-aabbccddeeff"}, {"integer[]", "{1,NULL}"}, {"integer[]", "{{1},{2}}"}, {"jsonb", `{"a": 1}`},
		{"inet", "10.1.2.3/16"},
	}
	for _, e := range examples {
		typ, ok := TypeByName(e.typ)
		if !ok {
			t.Fatalf("no type %s", e.typ)
		}
		v, err := ParseText(typ, e.text)
		if err != nil {
			t.Fatal(err)
		}
		key.shows(t, fmt.Sprintf("| `%s` | `%s` | `% x` |", e.typ, e.text, AppendKey(nil, typ, v, false)))
		row.shows(t, fmt.Sprintf("| `%s` | `%s` | `% x` |", e.typ, e.text, appendValue(nil, v)))
	}
	row.shows(t, fmt.Sprintf("`% x`", EncodeRow(nil, Row{NewInt(258), Null, NewText("a")})))
	key.shows(t, fmt.Sprintf("`% x`", AppendKey(AppendKey(nil, T(Int4), NewInt(258), false), T(Text), Null, false)))
}

// formatPage is a page of docs/internals/format.
type formatPage struct{ name, text string }

func page(t *testing.T, name string) formatPage {
	b, err := os.ReadFile("../../docs/internals/format/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return formatPage{name, string(b)}
}

func (p formatPage) shows(t *testing.T, example string) {
	if !strings.Contains(p.text, example) {
		t.Errorf("docs/internals/format/%s lacks\n%s", p.name, example)
	}
}
