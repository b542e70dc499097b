package node

import (
	"cmp"
	"os"
	"runtime/debug"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// LeastMemory is the smallest memory budget.
const LeastMemory = 128 * limit.MiB

// budget divides Config.Memory. docs/operate/sizing.md has the same table.
type budget struct {
	total limit.Bytes
	// views and statements are shared by their holders, which ask before they allocate. Everything else has a fixed size.
	views, statements *limit.Pool
}

// DefaultMemory leaves a fifth of the memory that the process can use to the operating system's file cache and to other programs.
func DefaultMemory() limit.Bytes { return max(limit.Machine()/5*4, LeastMemory) }

func (c Config) budget() budget {
	total := cmp.Or(c.Memory, DefaultMemory())
	return budget{total: total,
		views:      &limit.Pool{Name: "all materialized views", Size: total / 100 * 36, MaxValue: total / 20},
		statements: &limit.Pool{Name: "all queries and transactions", Size: total / 100 * 14, MaxValue: total / 10}}
}

// share is the nth part of the budget, up to the size that is useful.
func (b budget) share(n, most limit.Bytes) limit.Bytes { return min(b.total/n, most) }

// engine is the analytical engine's memory, with its cache of columns.
func (b budget) engine() limit.Bytes { return b.total / 4 }

// temporary is shared by the buffers of all data that is on its way to temporary files.
func (b budget) temporary() limit.Bytes { return b.total / 12 }

// tables are the sizes of the heap of tables.
func (b budget) tables(o heap.Options) heap.Options {
	o = b.viewRows(o)
	o.Cache, o.MaxLoan, o.Rows, o.Block = b.total/16, b.maxLoan(), b.total/40, 8*limit.KiB
	return o
}

// viewRows are the sizes of the heap of views.
func (b budget) viewRows(o heap.Options) heap.Options {
	o.Cache, o.MemTable, o.Batch = b.share(64, 64*limit.MiB), b.share(64, 64*limit.MiB), cmp.Or(o.Batch, b.share(64, 32*limit.MiB))
	return o
}

// columns are the sizes of a column store's rows that are not in files yet.
func (b budget) columns(o columnar.Options) columnar.Options {
	o.RelationTail, o.AllTails, o.Locators = b.share(64, 32*limit.MiB), b.share(32, 128*limit.MiB), b.total/40
	return o
}

// kafkaRequests bounds the Kafka requests in memory, and the answers that are not sent yet.
func (b budget) kafkaRequests() limit.Bytes { return b.share(12, 512*limit.MiB) }

// subscribers bounds the messages that wait for subscribers.
func (b budget) subscribers() limit.Bytes { return b.share(16, 512*limit.MiB) }

// tickRecord is how much of the budget is needed for each record of a tick that is held in memory whole.
const tickRecord = 10_000

// divideMemory sets the sizes that the configuration leaves open.
func (n *Node) divideMemory() {
	c, b := &n.config, n.config.budget()
	n.budget = b
	c.EngineMemory = cmp.Or(c.EngineMemory, b.engine()-b.share(12, 128*limit.MiB)) // the process takes more than DuckDB counts
	c.MaxTransaction = cmp.Or(c.MaxTransaction, b.total/8)
	c.Spill.Transaction = cmp.Or(c.Spill.Transaction, b.share(48, 64*limit.MiB))
	c.Spill.Tick = cmp.Or(c.Spill.Tick, int64(b.share(tickRecord, 100_000)))
	c.Log.TailBytes = cmp.Or(c.Log.TailBytes, b.share(24, 128*limit.MiB))
}

// LimitHeap makes Go's collector keep the process within the part of the budget that the engine and Pebble leave. It applies to the whole
// process, so the program calls it and not Open. A lower GOMEMLIMIT stays in force.
func (c Config) LimitHeap() {
	b := c.budget()
	tables, views := b.tables(heap.Options{}), b.viewRows(heap.Options{})
	outside := b.engine() + tables.Cache + views.Cache + 2*(tables.MemTable+views.MemTable)
	gc := collector{wanted: b.total - outside, most: limit.Bytes(debug.SetMemoryLimit(-1))}
	if os.Getenv("GOGC") == "" {
		gc.room = b.share(16, 128*limit.MiB)
	}
	gc.adjust()
}
