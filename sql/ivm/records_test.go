package ivm

import (
	"bytes"
	"testing"
)

func TestLegacyPlansChangeOnlyWholeRows(t *testing.T) {
	for sql, wantsChange := range map[string]bool{
		"select y::text from r x left join r y on y.id = x.id + 1":        true,
		"select (case when ts is not null then row(id) end)::text from r": false,
		"select (case when ts is not null then r end)::text from r":       false,
	} {
		p, err := Compile(t.Context(), planOver(t, sql, tableR), Options{})
		if err != nil {
			t.Fatal(err)
		}
		legacy, err := p.CompileLegacy(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		var checkpoint bytes.Buffer
		if err := p.Circuit.Checkpoint(&checkpoint); err != nil {
			t.Fatal(err)
		}
		if isChanged := legacy.Circuit.Restore(&checkpoint) != nil; isChanged != wantsChange {
			t.Errorf("%s: the legacy plan differs: %v, want %v", sql, isChanged, wantsChange)
		}
	}
}
