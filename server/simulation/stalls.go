package simulation

import (
	"sync/atomic"
	"time"

	values "github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// mayStall is a condition that holds for all rows, and in which a view's step can be made slow. The delays of "slow-views" come before a
// step, where the watchdog neither sees nor cancels them. The function has the name of one whose feature is not linked in.
const mayStall = "zk_verify(id)"

// stallingViews have mayStall in their queries.
var stallingViews = []string{"clean", lookupView}

// nextStall is how long the next evaluation of mayStall in any circuit takes.
var nextStall atomic.Int64

func init() {
	stall := func(ctx *expr.Ctx, _ []values.Value) (values.Value, error) {
		if isInCircuit := ctx.Env == nil; isInCircuit {
			time.Sleep(time.Duration(nextStall.Swap(0)))
		}
		return values.NewBool(true), nil
	}
	function := expr.Definition{Signature: "zk_verify(int4) bool", Volatility: expr.Immutable, Scalar: stall}
	expr.Register(expr.Feature{Name: "zk", FirstOID: 15900, Functions: []expr.Definition{function}})
}

// stall makes the next step of one of the stallingViews slow, on the member that takes it first.
func (r *run) stall(o Operation) error {
	nextStall.Store(int64(o.duration("for")))
	return nil
}

// replaceStalled replaces a view that is several writes behind. A replacement commits if its view has not caught up within five seconds.
func (g *generator) replaceStalled() {
	g.add("stall for=%s", g.oneOf("3s", "9s", "9s"))
	for range 2 + g.IntN(3) {
		g.add("sql put(%d,1,%d)", g.IntN(keys), g.IntN(20))
		g.add("sql click(%d,1,%d)", g.IntN(keys), g.IntN(15))
	}
	g.add("replace %s variant=%d", g.oneOf(stallingViews...), g.IntN(4))
}
