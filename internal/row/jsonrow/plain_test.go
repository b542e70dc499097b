package jsonrow

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

func TestPlainJSONEqualsTheGeneralForm(t *testing.T) {
	compared, random := 0, rand.New(rand.NewPCG(1, 1))
	compare := func(typ row.Type, v row.Value) {
		if got, ok := row.AppendPlainJSON(nil, typ.OID, &v); ok {
			if compared++; string(got) != string(AppendValue(nil, typ, v)) {
				t.Errorf("%v: %s, want %s", typ, got, AppendValue(nil, typ, v))
			}
		}
	}
	for _, d := range row.Descriptors() {
		for _, sample := range d.Samples {
			v, _ := row.ParseText(row.T(d.OID), sample)
			compare(row.T(d.OID), v)
		}
	}
	for _, x := range []float64{math.Copysign(0, -1), 1e-5, 123456789012345.5, 1e15 - 1, 1e15} {
		compare(row.T(row.Float8), row.NewFloat(x))
	}
	for range 5000 {
		x := random.NormFloat64() * math.Pow10(random.IntN(28)-8)
		compare(row.T(row.Float8), row.NewFloat(x))
		compare(row.T(row.Float8), row.NewFloat(math.Round(x)))
	}
	if compared < 5000 {
		t.Errorf("only %d values are plain", compared)
	}
}
