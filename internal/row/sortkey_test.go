package row

import (
	"bytes"
	"encoding/hex"
	"testing"
)

func parseIntArrays(t *testing.T, texts ...string) (arrays []Value) {
	for _, text := range texts {
		v, err := ParseText(T(Int4).Array(), text)
		if err != nil {
			t.Fatal(err)
		}
		arrays = append(arrays, v)
	}
	return arrays
}

func TestSortKeysHaveTheOrderOfNestedValues(t *testing.T) {
	arrays := append(parseIntArrays(t, "{}", "{1}", "{1,2}", "{{1,2}}", "{{1},{2}}", "{{{1,2}}}", "{1,2,0}", "{1,2,NULL}", "{{1,NULL}}"), Null)
	record := RecordOf([]Field{{Name: "a", Type: T(Int4).Array()}, {Name: "b", Type: T(Int4)}})
	var records, lists []Value
	for _, a := range arrays {
		one := NewRecord([]Value{a, NewInt(1)})
		flat := NewList([]Value{one})
		records = append(records, one, NewRecord([]Value{a, Null}))
		lists = append(lists, flat, NewList([]Value{flat}), NewList([]Value{one, one}), NewList([]Value{flat, flat}))
	}
	for typ, values := range map[Type][]Value{T(Int4).Array(): arrays, record: records, record.Array(): lists} {
		if KeysInOrder(typ) {
			t.Errorf("an index would be read in the order of %s", typ)
		}
		for _, a := range values {
			for _, b := range values {
				for desc, sign := range map[bool]int{false: 1, true: -1} {
					// The last byte stands for the next key, which must only decide between equal values.
					x := append(CurrentSort.AppendSortKey(nil, typ, a, desc), 0xfe)
					y := append(CurrentSort.AppendSortKey(nil, typ, b, desc), 0)
					if want := sign * CompareTyped(typ, a, b); want != 0 && bytes.Compare(x, y) != want {
						t.Errorf("%s and %s are in the wrong order, with desc = %v", a.Text(typ), b.Text(typ), desc)
					}
				}
			}
		}
	}
}

// The checkpoints of views have these bytes.
func TestReleasedSortKeysStayTheSame(t *testing.T) {
	array := parseIntArrays(t, "{{7}}")[0]
	record := RecordOf([]Field{{Name: "a", Type: T(Int4).Array()}})
	for _, c := range []struct {
		typ  Type
		v    Value
		desc bool
		want string
	}{
		{T(Int4).Array(), array, false, "0101800000000000000700ff018000000000000002018000000000000001018000000000000001"},
		{T(Int4).Array(), array, true, "fefe7ffffffffffffff8fefffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffe7ffffffffffffffdfe7ffffffffffffffefe7ffffffffffffffe"},
		{record, NewRecord([]Value{array}), false, "010102018000000000000007000000"},
		{record.Array(), NewList([]Value{NewRecord([]Value{array})}), true, "fefefefdfe7ffffffffffffff8ffffffff"},
	} {
		if got := hex.EncodeToString(ReleasedSort.AppendSortKey(nil, c.typ, c.v, c.desc)); got != c.want {
			t.Errorf("%s has the key %s", c.v.Text(c.typ), got)
		}
	}
}
