package feed

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

var sized = &Format{
	Begin: func(dst []byte, size int, _ string, _ bool) []byte { return fmt.Appendf(dst, "%d:", size) },
	End:   func(dst []byte, id string) []byte { return fmt.Appendf(dst, " %s\n", id) },
}

// A nil Signer signs nothing, so the pieces must add up to the original.
func TestLongTextsAreSentWithoutACopy(t *testing.T) {
	long := `"` + strings.Repeat("a", 2*lentBytes) + `"`
	frames := []*Frame{{Type: "progress", Token: "1/1"}, {Type: "change", Key: []byte("1"), After: []byte(long)},
		{Type: "change", Sort: long[1 : len(long)-1], Key: []byte(long), Before: []byte(long), After: []byte(long), Token: "1/2"}, {Type: "commit"}}
	copied := &Batch{}
	for _, f := range frames {
		copied.Add(f)
	}
	want := string(copied.Encoded(sized)[0])
	for name, batches := range map[string][]*Batch{
		"lent":            {NewBatch(frames...)},
		"signed":          slices.Collect(copied.signed(nil)),
		"lent and signed": slices.Collect(NewBatch(frames...).signed(nil)),
	} {
		got, own := "", int64(0)
		for _, b := range batches {
			got += string(slices.Concat(b.Encoded(sized)...))
			own += b.memory()
		}
		if got != want || own > smallBytes {
			t.Errorf("%s: %d bytes in %d of their own, want the %d of a copy", name, len(got), own, len(want))
		}
	}
}
