package vector

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

func TestNullIfEqualsRows(t *testing.T) {
	var types []row.Type
	for _, c := range columns {
		types = append(types, c.Type)
	}
	rng := rand.New(rand.NewPCG(3, 1))
	for _, arg := range []expr.Expr{col("i2"), col("i8"), num(0), num(1), &expr.Coalesce{Args: []expr.Expr{col("i4"), num(0)}, Typ: row.T(row.Int4)}} {
		e := call("/", num(100), &expr.NullIf{Left: arg, Right: num(0), Eq: expr.Lookup("=", arg.Type().OID, row.Int4)})
		p, err1 := Compile([]expr.Expr{e}, []string{"x"}, types)
		slow, err2 := expr.Compile(e)
		if err1 != nil || err2 != nil || p.Fast() {
			t.Fatalf("%v changes the hash of plans, or fails: %v, %v", arg, err1, err2)
		}
		for n := range 30 {
			rec, rows := randomRecord(rng, 1+n)
			got, err := p.Eval(rec)
			for i, r := range rows {
				if want, _ := slow(&expr.Ctx{}, r); err != nil || fmt.Sprint(row.FromArrow(got.Column(0), i, e.Type())) != fmt.Sprint(want) {
					t.Fatalf("%v of %v: %v, %v; want %v", arg, r, got, err, want)
				}
			}
		}
	}
}
