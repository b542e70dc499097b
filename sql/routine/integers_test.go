package routine

import (
	"math"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

func TestIntegersAgreeWithTheEvaluator(t *testing.T) {
	type operand struct {
		typ   row.OID
		value row.Value
	}
	operands := []operand{{row.Int4, row.Null}, {row.Int8, row.Null}}
	for _, edge := range []int64{0, 1, 6, 46340, math.MaxInt32, math.MaxInt32 + 1, 3037000500, math.MaxInt64} {
		for _, n := range []int64{edge, -edge - 1} {
			if operands = append(operands, operand{row.Int8, row.NewInt(n)}); edge <= math.MaxInt32 {
				operands = append(operands, operand{row.Int4, row.NewInt(n)})
			}
		}
	}
	for name := range integerOperators {
		answered := 0
		for _, x := range operands {
			for _, y := range operands {
				if expr.Lookup(name, x.typ, y.typ) == nil {
					continue
				}
				e := expr.Apply(name, &expr.Param{N: 1, Typ: row.T(x.typ)}, &expr.Param{N: 2, Typ: row.T(y.typ)})
				general, err := expr.Compile(e)
				if err != nil {
					t.Fatal(err)
				}
				ctx := expr.InZone(nil)
				ctx.Params = []row.Value{x.value, y.value}
				if got, ok := compileInteger(e)(ctx.Params); ok {
					answered++
					if want, err := general(ctx, nil); err != nil || want.IsNull() || want.Int() != got {
						t.Errorf("%v %s %v = %d, want %v, %v", x, name, y, got, want, err)
					}
				}
			}
		}
		if answered < 100 {
			t.Errorf("%s was computed for only %d pairs", name, answered)
		}
	}
}
