package statistics

import (
	"math/rand/v2"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

// A million rows: a tenth NULL, half the value 7, and the rest evenly among 20,000 values from 1,000.
func TestEstimatesFromSample(t *testing.T) {
	random, typ := rand.New(rand.NewPCG(1, 0)), row.T(row.Int8)
	var keys []string
	for range sampleRows {
		if p := random.Float64(); p > 0.5 {
			keys = append(keys, keyOf(typ, row.NewInt(7)))
		} else if p > 0.1 {
			keys = append(keys, keyOf(typ, row.NewInt(1000+random.Int64N(20_000))))
		}
	}
	c := summarize(typ, keys, sampleRows, 1e6)
	at := func(n int64) Limit { return Limit{Value: row.NewInt(n)} }
	for name, x := range map[string][2]float64{
		"NULL":           {c.Equal(row.Null), 0.1},
		"common":         {c.Equal(row.NewInt(7)), 0.5},
		"rare":           {c.Equal(row.NewInt(5000)), 0.4 / 20_000},
		"distinct":       {c.Distinct, 20_001},
		"below":          {c.Between(Limit{}, at(11_000)), 0.7},
		"above":          {c.Between(Limit{row.NewInt(7), true}, Limit{}), 0.4},
		"in one bucket":  {c.Between(at(9000), at(9050)), 0.001},
		"the common one": {c.Between(at(7), at(7)), 0.5},
	} {
		if x[0] > 1.5*x[1] || x[0] < x[1]/1.5 {
			t.Errorf("%s: estimated %g, want about %g", name, x[0], x[1])
		}
	}
	if beyond := c.Between(at(50_000), Limit{}); beyond <= 0 || beyond > 1.0/sampleRows {
		t.Errorf("beyond the sample: %g", beyond)
	}
}
