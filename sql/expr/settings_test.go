package expr

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/row"
)

// zoneArguments returns the edge values for each argument of a call, or nil if a type has none.
func zoneArguments(t *testing.T, f *Func, types []row.Type) (choices [][]argument) {
	o := &oracle{ctx: InZone(nil)}
	for i, typ := range types {
		texts := edges[typ.OID]
		if special := particular(f, i); special != nil && category(typ.OID) == 'S' {
			texts = special
		}
		switch typ.OID {
		case row.JSONPath:
			texts = []string{`$ ? (@.datetime() < "2026-01-01 00:00:00+00".datetime())`, `$.datetime() < "2026-01-01 00:00:00+00".datetime()`}
		case row.JSONB:
			texts = []string{`"2026-01-01"`, `{}`}
		}
		if texts == nil {
			return nil
		}
		choices = append(choices, o.arguments(t, typ, texts))
	}
	return choices
}

// Views and indexes compute in UTC unless SettingsOfCall objects, so it must know every function whose result differs between zones.
func TestSettingsOfCallKnowsEveryFunctionThatReadsTheZone(t *testing.T) {
	berlin, err := Zone("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC)
	for _, f := range Functions() {
		if f.Kind != ScalarFunc || !f.Repeatable() || !isComputed(f) || len(f.Args) == 0 {
			continue
		}
		for _, types := range instances(f) {
			choices, result := zoneArguments(t, f, types), row.T(f.Ret)
			if Polymorphic(f.Ret) {
				result, _ = Instantiate(f.Ret, f.Args, types[:len(f.Args)])
			}
			// Large integers would make functions such as repeat slow, and other types cannot hold a time.
			mayHoldTime := func(typ row.Type) bool { return category(typ.OID) == 'D' || typ.OID == row.JSONPath }
			if choices == nil || !slices.ContainsFunc(append(types, result), mayHoldTime) {
				continue
			}
			eval := f.Bind(types, result)
			for _, args := range combinations(choices, seeded(f.Name), 300) {
				values, exprs := valuesOf(args), []Expr(nil)
				for i, v := range values {
					exprs = append(exprs, &Const{Value: v, Typ: types[i]})
				}
				if slices.ContainsFunc(values, row.Value.IsNull) || SettingsOfCall(f, exprs, result).Has(TimeZone) {
					continue
				}
				answerIn := func(zone *time.Location) string {
					v, err := eval(At(now, zone), values)
					if err != nil || v.IsNull() {
						return fmt.Sprint(err)
					}
					return v.Text(result)
				}
				if inUTC, inBerlin := answerIn(time.UTC), answerIn(berlin); inUTC != inBerlin {
					t.Errorf("%s(%s) is %s in UTC and %s in Berlin", f.Name, joinSQL(args), inUTC, inBerlin)
					break
				}
			}
		}
	}
}
