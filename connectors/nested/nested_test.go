package nested

import (
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

func TestRecordsThatNoFormatHasAreTexts(t *testing.T) {
	doubled := row.T(row.Int4)
	for range 40 {
		doubled = row.RecordOf([]row.Field{{Name: "a", Type: doubled}, {Name: "b", Type: doubled}})
	}
	twice := row.RecordOf([]row.Field{{Name: "a", Type: row.T(row.Int4)}, {Name: "a", Type: row.T(row.Int4)}})
	for name, sql := range map[string]row.Type{"too many fields": doubled, "one name twice": twice, "no fields": row.RecordOf(nil), "unknown fields": row.T(row.Record)} {
		if got := Of(sql).Kind; got != Text {
			t.Errorf("a record with %s has kind %d", name, got)
		}
	}
}

func TestDecimalsAreNeverRounded(t *testing.T) {
	for text, want := range map[string]string{"-999.99": "", "1.5000": "", "1000": "more digits than its type", "0.001": "more digits than its type",
		"1e40": "more digits than its type", "NaN": "a decimal NaN", "-Infinity": "an infinity"} {
		v, err := row.NumericFromString(text)
		if got := Of(row.NumericType(5, 2)).Lacks(v); err != nil || got != want {
			t.Errorf("%s: %q, want %q; %v", text, got, want, err)
		}
	}
}
