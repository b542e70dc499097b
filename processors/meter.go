package processors

import (
	"context"
	"sync"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/limit"
)

// Meter counts the memory of one step of a circuit in the view's limit.Account, so that a view which needs too much fails instead of
// exhausting the process. Working memory lasts for the step, and state lasts between steps. An operator whose output can be much larger than
// its input and its state calls Take before it builds each chunk of output. The zero Meter has no bounds.
type Meter struct {
	ctx     context.Context
	account *limit.Account
	worker  *workerMeter // nil unless other workers of the step use the account too
}

// workerMeter counts the working memory of one of the workers that run a step in parallel.
type workerMeter struct {
	sync.Locker
	account *limit.Account
	// taken is the worker's working memory, and uncharged is the part of it that has not been charged to the account yet. Charges are batched
	// because workers that count each row would otherwise contend for the lock.
	taken, uncharged int
}

// maxUncharged is the number of bytes at which a worker charges workerMeter.uncharged to the account.
const maxUncharged = 16 << 10

// WithSharedMeter returns the context for one of several parallel workers of a step. The context's Meter holds lock while it uses the step's
// account, and its Taken and Reset refer to that worker's memory alone. A worker must not call Keep or Shrink.
func WithSharedMeter(ctx context.Context, lock sync.Locker) context.Context {
	if a := MeterOf(ctx).account; a != nil {
		return context.WithValue(ctx, accountKey{}, &workerMeter{Locker: lock, account: a})
	}
	return ctx
}

type accountKey struct{}

// WithAccount returns a context under which circuits count their memory in an account.
func WithAccount(ctx context.Context, a *limit.Account) context.Context {
	return context.WithValue(ctx, accountKey{}, a)
}

type reliefKey struct{}

// WithRelief returns a context under which a step that lacks memory calls relieve before it fails. relieve tries to make others free memory.
// The step asks the pool again for as long as relieve returns true.
func WithRelief(ctx context.Context, relieve func() bool) context.Context {
	return context.WithValue(ctx, reliefKey{}, relieve)
}

// MeterOf returns the Meter of a step's context.
func MeterOf(ctx context.Context) Meter {
	switch a := ctx.Value(accountKey{}).(type) {
	case *limit.Account:
		return Meter{ctx: ctx, account: a}
	case *workerMeter:
		return Meter{ctx, a.account, a}
	}
	return Meter{ctx: ctx}
}

// Take counts working memory. It fails when the memory is not available, or when the step has been canceled.
func (m Meter) Take(n int) error {
	if m.ctx != nil && m.ctx.Err() != nil {
		return context.Cause(m.ctx)
	}
	if m.account == nil {
		return nil
	}
	if s := m.worker; s != nil {
		s.taken += n
		s.uncharged += n
		if s.uncharged < maxUncharged {
			return nil
		}
		n, s.uncharged = s.uncharged, 0
		s.Lock()
		defer s.Unlock()
	}
	err := m.account.Take(limit.Bytes(n))
	for err != nil && m.tryFreeMemory() {
		// The failed Take has counted n, so all working memory is given back and taken again, which asks the pool again.
		work := m.account.Work()
		m.account.SetWork(0)
		err = m.account.Take(work)
	}
	return err
}

// tryFreeMemory calls the function given to WithRelief, and reports whether to ask the pool again. It gives up at once if the step needs more than
// the whole pool.
func (m Meter) tryFreeMemory() bool {
	relieve, _ := m.ctx.Value(reliefKey{}).(func() bool)
	return relieve != nil && m.account.Work() <= m.account.Pool.Size && relieve()
}

// Taken is the working memory that has been counted.
func (m Meter) Taken() int {
	if m.account == nil {
		return 0
	}
	if m.worker != nil {
		return m.worker.taken
	}
	return int(m.account.Work())
}

// Reset sets the working memory back to an earlier result of Taken, which frees all memory counted since.
func (m Meter) Reset(taken int) {
	if s := m.worker; s != nil {
		s.Lock()
		defer s.Unlock()
		charged := s.taken - s.uncharged
		ofOtherWorkers := int(m.account.Work()) - charged
		s.taken = taken
		taken = max(ofOtherWorkers+taken, 0)
		s.uncharged = 0
	}
	if m.account != nil {
		m.account.SetWork(limit.Bytes(taken))
	}
}

// Portion adapts a Meter for code that reports its total working memory instead of increments.
type Portion struct {
	Meter Meter
	// Err is the result of the last Meter.Take, and so the reason why SetWork has reported a shortage.
	Err  error
	held int
}

// SetWork sets the portion's total working memory, and reports whether the Meter has refused the increase.
func (p *Portion) SetWork(total limit.Bytes) (short bool) {
	grown := int(total) - p.held
	p.held = int(total)
	if grown < 0 {
		p.Meter.Reset(p.Meter.Taken() + grown)
	}
	if grown > 0 {
		p.Err = p.Meter.Take(grown)
	}
	return grown > 0 && p.Err != nil
}

// Keep records the size of the circuit's state. It fails when the state of all circuits does not fit.
func (m Meter) Keep(state limit.Bytes) error {
	if m.account == nil || m.account.SetState(state) {
		return nil
	}
	return m.account.Pool.Exhausted("the view's state", state)
}

// Shrink records that the circuit's state has become smaller, which leaves more room for the step.
func (m Meter) Shrink(state limit.Bytes) {
	if m.account != nil && state < m.account.State() {
		m.account.SetState(state)
	}
}

// Pool returns the pool of the step's account, or nil if there is no limit.
func (m Meter) Pool() *limit.Pool {
	if m.account == nil {
		return nil
	}
	return m.account.Pool
}

// MaxValue returns the largest size allowed for one computed value, or 0 if there is no limit.
func (m Meter) MaxValue() limit.Bytes {
	if p := m.Pool(); p != nil {
		return p.MaxValue
	}
	return 0
}

// Bytes is the size of the batch's values and weights. A slice of a record counts only its own rows.
func (b Batch) Bytes() int {
	if b.Len() == 0 {
		return 0
	}
	n := 8 * len(b.Weights)
	for _, c := range b.Rows.Columns() {
		switch c := c.(type) {
		case *array.String:
			n += len(c.ValueBytes()) + 4*c.Len()
		case *array.Binary:
			n += len(c.ValueBytes()) + 4*c.Len()
		default:
			if t, ok := c.DataType().(arrow.FixedWidthDataType); ok {
				n += c.Len() * t.BitWidth() / 8
			}
		}
	}
	return n
}
