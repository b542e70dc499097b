package op

import (
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/processors"
)

func TestRepeatedRowsComeInBoundedPieces(t *testing.T) {
	texts := array.NewStringBuilder(memory.DefaultAllocator)
	texts.AppendValues([]string{strings.Repeat("a", 1000), "never", "b"}, nil)
	schema := arrow.NewSchema([]arrow.Field{{Name: "v", Type: arrow.BinaryTypes.String}}, nil)
	b := processors.Batch{Rows: newRecord(schema, []arrow.Array{texts.NewArray()}, 3), Weights: []int64{5, 0, 6}}
	var pieces []string
	err := EachUnweighted(b, 4, 2000, func(piece processors.Batch, last bool) error {
		defer piece.Release()
		initials := ""
		for i := range piece.Len() {
			initials += piece.Rows.Column(0).ValueStr(i)[:1]
		}
		if last {
			initials += "."
		}
		pieces = append(pieces, initials)
		return nil
	})
	if want := []string{"aa", "aa", "abbb", "bbb."}; err != nil || !slices.Equal(pieces, want) {
		t.Errorf("got the pieces %q and %v, want %q", pieces, err, want)
	}
}
