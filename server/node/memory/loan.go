package memory

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/malloc"
	"github.com/miracledb/miracledb/views/heap"
)

// Half of the budget is for views and statements, and a server with large tables often uses little of that half. The tables' block cache borrows
// the unused memory. The loan follows the resident size of the process, so garbage and fragmentation count too.
const (
	// loanInterval is how often the loan is adjusted. leastLendingBudget leaves room for what the process can allocate in that time.
	loanInterval       = 100 * time.Millisecond
	leastLendingBudget = limit.GiB
	// The loan grows until the process has lendBelow percent of the budget, and ends at recallAbove percent. The analytical engine has its
	// own process, with a quarter of the budget.
	lendBelow, recallAbove = 60, 70
)

// maxLoan bounds what the tables' block cache may borrow.
func (b Budget) maxLoan() limit.Bytes {
	if b.Total < leastLendingBudget || !malloc.CanTrim {
		return 0
	}
	return b.Total / 3
}

// lender adjusts the loan of a block cache.
type lender struct {
	store *heap.Store
	// total is the budget, and own is the size of the cache without a loan.
	total, own, loan limit.Bytes
}

// adjust recalls or resizes the loan, given the resident size of the process.
func (l *lender) adjust(resident limit.Bytes) {
	borrowed := min(l.store.Cached()-l.own, l.loan)
	if resident > l.total/100*recallAbove && borrowed > 0 {
		l.loan = 0
		l.store.SetExtraCache(0)
		l.store.EmptyCache()
		malloc.Trim()
		return
	}
	l.loan = max(0, borrowed+max(0, l.total/100*lendBelow-resident))
	l.store.SetExtraCache(l.loan)
}

// Lend lends unused memory to the tables' block cache until ctx ends.
func (b Budget) Lend(ctx context.Context, tables *heap.Store) error {
	l := lender{store: tables, total: b.Total, own: b.Tables(heap.Options{}).Cache}
	for b.maxLoan() > 0 && clock.Sleep(ctx, loanInterval) {
		if l.loan == 0 && l.store.Cached() < l.own/2 { // The cache has no use for more memory.
			continue
		}
		if resident, known := anonymousMemory(); known {
			l.adjust(resident)
		}
	}
	<-ctx.Done()
	return nil
}

// anonymousMemory is the resident size of the process on Linux without mapped files, which the kernel can evict.
func anonymousMemory() (_ limit.Bytes, known bool) {
	text, _ := os.ReadFile("/proc/self/statm") // then the scan fails
	var size, resident, files int64
	_, err := fmt.Sscan(string(text), &size, &resident, &files)
	return limit.Bytes((resident - files) * int64(os.Getpagesize())), err == nil
}
