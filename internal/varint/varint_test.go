package varint

import (
	"encoding/binary"
	"math"
	"testing"
)

func TestEveryTruncationIsAFault(t *testing.T) {
	for _, n := range []int64{0, 1, -1, 300, math.MinInt64, math.MaxInt64} {
		p := append(binary.AppendUvarint(binary.AppendVarint(nil, n), uint64(n)), "\x03abc"...)
		for size := range len(p) + 1 {
			d := NewDecoder(p[:size])
			signed, unsigned, text := d.Int(), d.Uint(), d.Text()
			if whole := size == len(p); d.Done() != whole || whole && (signed != n || unsigned != uint64(n) || text != "abc") {
				t.Errorf("%x gives %d, %d, %q, %v", p[:size], signed, unsigned, text, d.Err())
			}
		}
	}
}

func TestACountIsBoundedByTheMessage(t *testing.T) {
	if d := NewDecoder([]byte{2, 0, 0, 0}); d.CountOf(2) != 0 || d.Err() == nil {
		t.Error("two elements of two bytes fit into three bytes")
	}
}
