package ivm

import (
	"context"
	"math/rand/v2"
	"strings"
	"testing"
)

// The texts compare scales too. Values come and go, so the special ones and the widest scale do.
func TestNumericSumsAreExact(t *testing.T) {
	for _, value := range []string{"n", "d * (1 - d)", "(n - 3) / 7", "(n - 2) * 1e60 + id * 1e-45", "(d * 1e25)::numeric(38, 2)",
		"case id % 19 when 0 then 'NaN' when 1 then 'Infinity' when 2 then '-Infinity' else n * 999999.999999 end"} {
		n := planOfQuery(t, strings.ReplaceAll("select k, sum(@)::text, avg(@)::text, min(@), max(@), (sum(@) filter (where b))::text from l group by k", "@", value))
		if p, err := Compile(context.Background(), n, Options{}); err != nil || strings.Contains(Explain(p), "collect the arguments") {
			t.Errorf("an aggregate of %s reads its whole group: %v", value, err)
		}
		ticks := randomTicks(rand.New(rand.NewPCG(3, 3)), 40, 10)
		check(t, n, Incremental, ticks, 1, true, nil)
		check(t, n, Incremental, ticks, 2, false, newEvicting(t, 3))
	}
}
