package feed

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
)

// Like JavaScript, package json reads every number as a float64.
func TestDifferentKeysStayDifferentWhenParsed(t *testing.T) {
	for typ, texts := range map[row.Type][]string{
		row.T(row.JSONB):         {`null`, `"null"`, `[null]`, `9007199254740992`, `9007199254740993`, `{"a\"": 0.10000000000000000001}`, `{"a\"": 0.1}`},
		row.T(row.JSONB).Array(): {`{NULL}`, `{"null"}`, `{{1}}`, `{"[1]"}`, `{9007199254740992}`, `{9007199254740993}`},
	} {
		values := row.Row{row.Null}
		for _, text := range texts {
			v, err := row.ParseText(typ, text)
			if err != nil {
				t.Fatal(err)
			}
			values = append(values, v)
		}
		e := NewEncoding([]sql.Column{{Name: "a", Type: typ}, {Name: "b", Type: typ}}, []int{1, 0})
		seen := map[string][]byte{}
		for _, a := range values {
			for _, b := range values {
				key := e.Key(row.Row{a, b})
				var parsed any
				if err := json.Unmarshal(key, &parsed); err != nil {
					t.Fatalf("%s: %v", key, err)
				}
				text := fmt.Sprintf("%#v", parsed)
				if other, found := seen[text]; found {
					t.Errorf("a client takes %s and %s for one key", key, other)
				}
				seen[text] = key
			}
		}
	}
}

func TestUnambiguousKeysHaveOnlyTheirColumns(t *testing.T) {
	e := NewEncoding([]sql.Column{{Name: "a", Type: row.T(row.JSONB)}}, []int{0})
	for _, text := range []string{`"null"`, `[null]`, `"9007199254740993"`, `[123456789012345, 123456789012345]`} {
		if got, want := string(e.Key(row.Row{row.NewText(text)})), `{"a":`+text+`}`; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
