package pgwire

import (
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
)

func TestLineEndsOfTextCopy(t *testing.T) {
	cp := &sql.Copy{In: true, Columns: []sql.Column{{Name: "a", Type: row.T(row.Text)}}, Format: sql.CopyFormat{Format: "text", Delimiter: '\t', Null: `\N`}}
	for data, want := range map[string][]string{
		"a\\\nb\nc\n":     {"a\nb", "c"},
		"a\nb\\\\\nc":     {"a", `b\`, "c"},
		"a\nb\\\\\\\nc\n": {"a", "b\\\nc"},
		"a\\\r\nb\n":      {"a\r", "b"},
		"a\r\nb\r\n":      {"a", "b"},
		"a\rb\r\\.\r":     {"a", "b"},
		"a\r":             {"a"},
		"a\rb\nc\n":       nil,
	} {
		for cut := range len(data) {
			rows, err := feed(cp, []byte(data[:cut]), []byte(data[cut:]))
			var got []string
			for _, r := range rows {
				got = append(got, r[0].Str())
			}
			if !slices.Equal(got, want) || (err != nil) != (want == nil) {
				t.Errorf("%q, divided at %d: %q, %v; want %q", data, cut, got, err, want)
				break
			}
		}
	}
}

// A search from the start of the line for each message would read terabytes here.
func TestLongCopyLineInSmallMessages(t *testing.T) {
	const newlines = 2 << 20
	for format, line := range map[string]string{"text": strings.Repeat("\\\n", newlines), "csv": `"` + strings.Repeat("\n", newlines) + `"`} {
		cp := &sql.Copy{In: true, Columns: []sql.Column{{Name: "a", Type: row.T(row.Text)}},
			Format: sql.CopyFormat{Format: format, Delimiter: ',', Null: `\N`, Quote: '"', Escape: '"'}}
		rows, err := feed(cp, slices.Collect(slices.Chunk([]byte(line+"\nnext\n"), 4))...)
		if err != nil || len(rows) != 2 || rows[0][0].Str() != strings.Repeat("\n", newlines) || rows[1][0].Str() != "next" {
			t.Errorf("%s: %d rows, %v", format, len(rows), err)
		}
	}
}
