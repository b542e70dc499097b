package row

import (
	"slices"
	"testing"
)

// Labels keep their order wherever others come between them, and many may come to the same place.
func TestInsertLabel(t *testing.T) {
	for _, c := range []struct {
		name  string
		at    func(n int) int
		after bool
		least int
	}{
		{"at the end", func(n int) int { return n }, false, 5000},
		{"at the start", func(int) int { return 0 }, false, 5000},
		{"before the last", func(n int) int { return n - 1 }, false, 100},
		{"after the first", func(int) int { return 1 }, true, 100},
		{"before the newest", func(int) int { return 1 }, false, 20},
	} {
		labels := NumberLabels([]string{"a", "b"})
		n := 0
		for ; n < c.least; n++ {
			var ok bool
			if labels, ok = InsertLabel(labels, c.at(len(labels)), "x", c.after); !ok {
				break
			}
		}
		if n < c.least {
			t.Errorf("%s: %d labels found room, want %d", c.name, n, c.least)
		}
		if !slices.IsSortedFunc(labels, func(a, b Label) int { return Compare(NewInt(a.Number), NewInt(b.Number)) }) {
			t.Errorf("%s: the labels are out of order", c.name)
		}
	}
}

func TestEnumForms(t *testing.T) {
	typ := NewEnum(Enum{OID: EnumOID(77), Name: "mood", Labels: []Label{{Number: 10, Name: "sad", Former: []string{"blue"}}, {Number: 20, Name: "O'k"}}}).Type()
	v, err := ParseText(typ, "sad")
	if err != nil || v.Int() != 10 || v.Text(typ) != "sad" || string(AppendBinary(nil, typ, v)) != "sad" {
		t.Errorf("sad is %v, %v", v, err)
	}
	if _, err := ParseText(typ, "blue"); err == nil || err.Error() != `invalid input value for enum mood: "blue"` {
		t.Errorf("a former name in SQL: %v", err)
	}
	if v, err := (Format{Former: true}).ParseText(typ, "blue"); err != nil || v.Int() != 10 {
		t.Errorf("a former name in a record: %v, %v", v, err)
	}
	list, err := ParseText(typ.Array(), `{sad,O'k,NULL}`)
	if err != nil || list.Text(typ.Array()) != "{sad,O'k,NULL}" || typ.Array().String() != "mood[]" {
		t.Errorf("an array is %v, %v", list, err)
	}
	if got := NewRecord([]Value{v}).Text(RecordOf([]Field{{Type: typ}})); got != "(sad)" {
		t.Errorf("in a record it is %s", got)
	}
}
