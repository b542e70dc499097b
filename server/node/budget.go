package node

import (
	"cmp"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node/memory"
)

// LeastMemory is the smallest memory budget.
const LeastMemory = memory.LeastTotal

// budgetPerTickRecord is how many bytes of the memory budget are needed for each record of a tick that is held in memory.
const budgetPerTickRecord = 10_000

// divideMemory sets the sizes that the configuration leaves open. Fraction(n, most) is 1/n of the budget, but no more than most.
func (n *Node) divideMemory() {
	c, b := &n.config, memory.NewBudget(n.config.Memory)
	n.budget = b
	c.EngineMemory = cmp.Or(c.EngineMemory, b.Engine()-b.Fraction(12, 128*limit.MiB)) // the process takes more than DuckDB counts
	c.MaxTransaction = cmp.Or(c.MaxTransaction, b.Total/8)
	c.Spill.Transaction = cmp.Or(c.Spill.Transaction, b.Fraction(48, 64*limit.MiB))
	c.Spill.Tick = cmp.Or(c.Spill.Tick, int64(b.Fraction(budgetPerTickRecord, 100_000)))
	c.Log.TailBytes = cmp.Or(c.Log.TailBytes, b.Fraction(24, 128*limit.MiB))
}

// LimitHeap makes Go's garbage collector keep the process within the memory budget. It applies to the whole process, so the program calls
// it and not Open.
func (c Config) LimitHeap() { memory.NewBudget(c.Memory).LimitHeap() }
