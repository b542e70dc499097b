package processors

import (
	"context"
	"sync"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/limit"
)

// Meter bounds one step of a circuit. An operator whose output can be much larger than its input and its state calls Take for
// each chunk, before it builds the chunk. The zero Meter has no bounds.
type Meter struct {
	ctx     context.Context
	account *limit.Account
	share   *share // nil unless other workers of the step use the account too
}

// share is one worker's part of a step's working memory.
type share struct {
	sync.Locker
	account *limit.Account
	// owed is the part of taken that the account does not have yet. Workers that count each row would otherwise wait for the lock.
	taken, owed int
}

// mostOwed bounds share.owed.
const mostOwed = 16 << 10

// WithSharedMeter returns the context for one of several workers of a step. Its Meter holds lock while it uses the step's account, and
// counts the worker's own memory in Taken and Reset. A worker does not call Keep or Shrink.
func WithSharedMeter(ctx context.Context, lock sync.Locker) context.Context {
	if a := MeterOf(ctx).account; a != nil {
		return context.WithValue(ctx, accountKey{}, &share{Locker: lock, account: a})
	}
	return ctx
}

type accountKey struct{}

// WithAccount returns a context under which circuits count their memory in an account.
func WithAccount(ctx context.Context, a *limit.Account) context.Context {
	return context.WithValue(ctx, accountKey{}, a)
}

type reliefKey struct{}

// WithRelief returns a context under which a step that lacks memory calls relieve before it fails, and again while that reports
// that other holders may have returned some.
func WithRelief(ctx context.Context, relieve func() bool) context.Context {
	return context.WithValue(ctx, reliefKey{}, relieve)
}

// MeterOf returns the Meter of a step's context.
func MeterOf(ctx context.Context) Meter {
	switch a := ctx.Value(accountKey{}).(type) {
	case *limit.Account:
		return Meter{ctx: ctx, account: a}
	case *share:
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
	if s := m.share; s != nil {
		s.taken += n
		s.owed += n
		if s.owed < mostOwed {
			return nil
		}
		n, s.owed = s.owed, 0
		s.Lock()
		defer s.Unlock()
	}
	err := m.account.Take(limit.Bytes(n))
	for err != nil && m.relieved() {
		work := m.account.Work()
		m.account.SetWork(0) // so that the pool is asked again
		err = m.account.Take(work)
	}
	return err
}

func (m Meter) relieved() bool {
	relieve, _ := m.ctx.Value(reliefKey{}).(func() bool)
	return relieve != nil && m.account.Work() <= m.account.Pool.Size && relieve()
}

// Taken is the working memory that has been counted.
func (m Meter) Taken() int {
	if m.account == nil {
		return 0
	}
	if m.share != nil {
		return m.share.taken
	}
	return int(m.account.Work())
}

// Reset returns to an earlier result of Taken.
func (m Meter) Reset(taken int) {
	if s := m.share; s != nil {
		s.Lock()
		defer s.Unlock()
		taken, s.taken = max(int(m.account.Work())+s.owed+taken-s.taken, 0), taken
		s.owed = 0
	}
	if m.account != nil {
		m.account.SetWork(limit.Bytes(taken))
	}
}

// Portion is the working memory of one holder within a step, who knows it as a total.
type Portion struct {
	Meter Meter
	// Err is the reason of the last refusal.
	Err  error
	held int
}

// SetWork records that total, and reports whether the step cannot have so much.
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

// Pool is the pool of the step's account; nil when there is no limit.
func (m Meter) Pool() *limit.Pool {
	if m.account == nil {
		return nil
	}
	return m.account.Pool
}

// MaxValue bounds one computed value; 0 when there is no limit.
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
