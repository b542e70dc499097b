package memory

import (
	"cmp"
	"os"
	"runtime/debug"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// LeastTotal is the smallest memory budget.
const LeastTotal = 128 * limit.MiB

// Budget divides --memory. docs/operate/sizing.md has the same table.
type Budget struct {
	Total limit.Bytes
	// Views and Statements are shared by their holders, which ask before they allocate. Everything else has a fixed size.
	Views, Statements *limit.Pool
}

// DefaultTotal leaves a fifth of the memory that the process can use to the operating system's file cache and to other programs.
func DefaultTotal() limit.Bytes { return max(limit.Machine()/5*4, LeastTotal) }

// NewBudget divides total; 0: DefaultTotal.
func NewBudget(total limit.Bytes) Budget {
	total = cmp.Or(total, DefaultTotal())
	return Budget{Total: total,
		Views:      &limit.Pool{Name: "all materialized views", Size: total / 100 * 36, MaxValue: total / 20},
		Statements: &limit.Pool{Name: "all queries and transactions", Size: total / 100 * 14, MaxValue: total / 10}}
}

// Fraction is the nth part of the budget, up to the size that is useful.
func (b Budget) Fraction(n, most limit.Bytes) limit.Bytes { return min(b.Total/n, most) }

// Engine is the analytical engine's memory, with its cache of columns.
func (b Budget) Engine() limit.Bytes { return b.Total / 4 }

// Temporary is shared by the buffers of all data that is on its way to temporary files.
func (b Budget) Temporary() limit.Bytes { return b.Total / 12 }

// Tables are the sizes of the heap of tables.
func (b Budget) Tables(o heap.Options) heap.Options {
	o = b.ViewRows(o)
	o.Cache = b.Total / 16
	o.MaxLoan = b.maxLoan()
	o.Rows = b.Total / 40
	o.Block = 8 * limit.KiB
	return o
}

// ViewRows are the sizes of the heap of views.
func (b Budget) ViewRows(o heap.Options) heap.Options {
	o.Cache = b.Fraction(64, 64*limit.MiB)
	o.MemTable = b.Fraction(64, 64*limit.MiB)
	o.Batch = cmp.Or(o.Batch, b.Fraction(64, 32*limit.MiB))
	return o
}

// Columns are the sizes of a column store's rows that are not in files yet.
func (b Budget) Columns(o columnar.Options) columnar.Options {
	o.RelationTail = cmp.Or(o.RelationTail, b.Fraction(64, 32*limit.MiB))
	o.AllTails = b.Fraction(32, 128*limit.MiB)
	o.Locators = b.Total / 40
	return o
}

// KafkaRequests bounds the Kafka requests in memory, and the answers that are not sent yet.
func (b Budget) KafkaRequests() limit.Bytes { return b.Fraction(12, 512*limit.MiB) }

// Subscribers bounds the messages that wait for subscribers.
func (b Budget) Subscribers() limit.Bytes { return b.Fraction(16, 512*limit.MiB) }

// LimitHeap makes Go's collector keep the process within the part of the budget that the engine and Pebble leave. It applies to the whole
// process, so only a program calls it. A lower GOMEMLIMIT stays in force.
func (b Budget) LimitHeap() {
	tables, views := b.Tables(heap.Options{}), b.ViewRows(heap.Options{})
	outside := b.Engine() + tables.Cache + views.Cache + 2*(tables.MemTable+views.MemTable)
	gc := collector{wanted: b.Total - outside, most: limit.Bytes(debug.SetMemoryLimit(-1))}
	if os.Getenv("GOGC") == "" {
		gc.room = b.Fraction(16, 128*limit.MiB)
	}
	gc.adjust()
}
