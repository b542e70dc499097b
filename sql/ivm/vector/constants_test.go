package vector

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

func TestLoopsWithConstantsEqualRows(t *testing.T) {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	var types []row.Type
	for _, c := range columns {
		types = append(types, c.Type)
	}
	rng := rand.New(rand.NewPCG(2, 1))
	var es []expr.Expr
	for n := range int64(6) {
		es = append(es, call("split_part", col("s"), str("a"), num(n-1)), call("split_part", col("s"), str("ä"), num(n)))
	}
	for _, by := range []expr.Expr{interval(0, 10e6), interval(0, 1-safeShift), interval(0, math.MinInt64), interval(180, 1)} {
		es = append(es, call("+", col("ts"), by), call("-", col("ts"), by), call("+", col("tz"), by), call("-", col("tz"), by))
	}
	for _, e := range es {
		p, err1 := Compile([]expr.Expr{e}, []string{"x"}, types)
		slow, err2 := expr.Compile(e)
		if err1 != nil || err2 != nil || p.Fast() {
			t.Fatalf("%s changes the hash of plans, or fails: %v, %v", describe(e), err1, err2)
		}
		p.SetSettings(expr.Settings{Zone: zone})
		for range 60 {
			rec, rows := randomRecord(rng, 1)
			want, wantErr := slow(&expr.Ctx{Location: zone}, rows[0])
			got, err := p.Eval(rec)
			if fmt.Sprint(err) != fmt.Sprint(wantErr) || err == nil && row.FromArrow(got.Column(0), 0, e.Type()).Text(e.Type()) != want.Text(e.Type()) {
				t.Fatalf("%s of %v: %v, %v; want %v, %v", describe(e), rows[0], got, err, want, wantErr)
			}
		}
	}
}
