package mapping

import (
	"errors"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

func TestStrictFindsRoundedValues(t *testing.T) {
	const day = 1<<3<<16 | 0xffff // the modifier of interval day
	tenth, whole := row.T(row.Numeric).WithTypMod(4<<16|1+4), func(oid row.OID) row.Type { return row.T(oid).WithTypMod(0) }
	pair := row.CompositeOf(70_000, "pair", []row.Field{{Name: "a", Type: tenth}, {Name: "b", Type: row.T(row.Date).Array()}})
	for _, c := range []struct {
		typ           row.Type
		unit          string
		exact, richer string
	}{
		{tenth, "", `52.50`, `52.5163`},
		{tenth.Array(), "", `[52.5, "13", null]`, `[52.5, "13.3777"]`},
		{tenth.Array(), "", `"{{52.5,NULL},{1,2}}"`, `"{{52.5,NULL},{1,2.25}}"`},
		{pair, "", `"(1.2,{2027-01-02})"`, `"(1.25,)"`},
		{pair.Array(), "", `"{\"(,{2027-01-02})\"}"`, `"{\"(,{2027-01-02T03:04})\"}"`},
		{whole(row.TimestampTZ), "", `"2027-01-02T03:04:05+05:00"`, `"2027-01-02T03:04:05.678Z"`},
		{row.T(row.Date), "", `"2027-01-02"`, `"2027-01-02T03:04:05"`},
		{row.T(row.Date), "milliseconds", `1699920000000`, `1700000000123`},
		{row.T(row.Time), "", `"01:02:03.456"`, `"1985-03-04 01:02:03"`},
		{whole(row.TimeTZ), "", `"01:02:03+01"`, `"01:02:03.456+01"`},
		{row.T(row.Interval).WithTypMod(day), "", `"3"`, `"3 days 04:00"`},
		{row.T(row.Float4), "", `0.1`, `4111111111111111`},
		{row.T(row.Float8), "", `0.10000000000000001`, `0.12345678901234567890123`},
		{row.T(row.Float8), "", `"NaN"`, `"1234567890123456789012"`},
		{row.T(row.Char), "", `"a"`, `"ab"`},
		{row.T(row.JSONB), "", `{"a": {"a": 1}}`, `[{"a": "hidden", "a": 1}]`},
	} {
		o := Options{Columns: []map[string]string{{EpochUnit: c.unit}}}
		m := New(&row.Schema{Columns: []row.Column{{Name: "x", Type: c.typ}}}, o)
		if _, err := m.JSON([]byte(`{"x": ` + c.richer + `}`)); err != nil {
			t.Errorf("%s as %v: %v", c.richer, c.typ, err)
		}
		m.Strict = true
		for value, want := range map[string]error{c.exact: nil, c.richer: ErrRounded, "null": nil} {
			if _, err := m.JSON([]byte(`{"x": ` + value + `}`)); !errors.Is(err, want) {
				t.Errorf("%s as %v: %v, want %v", value, c.typ, err, want)
			}
		}
	}
}
