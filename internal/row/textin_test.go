package row

import (
	"fmt"
	"testing"
)

func TestParseIntoEqualsParseText(t *testing.T) {
	types := []Type{T(Int4), T(Int8), T(Text), T(VarChar), T(BPChar), T(Numeric), T(Date), T(Float8), T(Timestamp), T(TimestampTZ), {OID: Timestamp, Mod: 1},
		{OID: VarChar, Mod: 8}, {OID: BPChar, Mod: 8}, {OID: Numeric, Mod: 4<<16 + 7}}
	for _, typ := range types {
		for _, s := range []string{"", "0", "007", "-1", " 1", "999999999", "2147483648", "99999999999999999999", "1.005", "99.999", "NaN",
			"abc", "abcd", "abcde", "abc    ", "é", "a\x00", "\xff", "2026-01-02",
			"-0", "99.99", "100.00", "-100.00", "1e400", "2026-02-30", "2026-01-02 03:04:05.6", "2026-01-02T03:04:05+02"} {
			got := NewList(nil)
			err := new(Format).ParseInto(&got, typ, s)
			if want, wanted := ParseText(typ, s); fmt.Sprint(err) != fmt.Sprint(wanted) || err == nil && got != want {
				t.Errorf("%q as %v: %v, %v; want %v, %v", s, typ, got, err, want, wanted)
			}
		}
	}
}
