package limit

import (
	"fmt"
	"math"
	"sync/atomic"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// granule is how far an Account may differ from what its Pool knows of it, so that small work touches no shared memory.
const granule = 256 * KiB

// Pool is a part of the memory budget that several Accounts share. It only counts: holders ask before they allocate.
//
// Memory is either state, which stays and may fill three quarters of the pool, or working memory, which has the rest. A nil Pool has no limit.
type Pool struct {
	// Name describes the users of the pool in error messages.
	Name string
	Size Bytes
	// MaxValue bounds one computed value.
	MaxValue Bytes

	state, work atomic.Int64
	// working counts the accounts that have reported working memory.
	working atomic.Int64
}

// Limit is Size, or the largest number for a nil Pool.
func (p *Pool) Limit() Bytes {
	if p == nil {
		return math.MaxInt64
	}
	return p.Size
}

// MaxState bounds the state of all accounts.
func (p *Pool) MaxState() Bytes { return p.Size / 4 * 3 }

// Excess is by how much the state of all accounts exceeds MaxState. It is negative if the state fits.
func (p *Pool) Excess() Bytes { return Bytes(p.state.Load()) - p.MaxState() }

// room bounds the working memory of all accounts.
func (p *Pool) room() Bytes { return p.Size - min(Bytes(p.state.Load()), p.MaxState()) }

// Used is the memory that accounts have reported.
func (p *Pool) Used() Bytes { return Bytes(p.state.Load() + p.work.Load()) }

// Busy reports whether half of the room for working memory is taken: work that can wait should.
func (p *Pool) Busy() bool { return p != nil && Bytes(p.work.Load()) > p.room()/2 }

// Overdrawn reports whether the pool is overdrawn by more than a quarter, not counting the caller's own memory. Holders that can spill
// overdraw it that far only if there are very many of them.
func (p *Pool) Overdrawn(own Bytes) bool { return p != nil && p.Used()-own > p.Size+p.Size/4 }

// Exhausted is the error (53200) of a holder that cannot have more.
func (p *Pool) Exhausted(what string, size Bytes) error {
	return errs.SQL(codes.OutOfMemory, "out of memory: %s needs %v, and %s share %v", what, size, p.Name, p.Size).
		WithHint("Start the server with a larger --memory, or work on fewer rows at once.")
}

// Account is what one holder has of a Pool. One goroutine uses it at a time. The zero Account has no limit.
type Account struct {
	Pool *Pool
	// Spared is set for a holder whose failure loses data. It is told to give way (to spill or fail) only when it alone exceeds the pool.
	Spared bool

	state, work, peak, reported Bytes
	short                       bool
}

// Work is the account's working memory.
func (a *Account) Work() Bytes { return a.work }

// Peak is the most working memory since ResetPeak.
func (a *Account) Peak() Bytes { return a.peak }

// ResetPeak begins a new measurement.
func (a *Account) ResetPeak() { a.peak = a.work }

// State is the account's state.
func (a *Account) State() Bytes { return a.state }

// SetWork records the account's working memory, and reports whether its holder should give way, that is, spill or fail. While working
// memory exceeds its room, an account with at least the average should. Once it is a quarter over, all but very small accounts should.
func (a *Account) SetWork(n Bytes) (short bool) {
	a.work, a.peak = n, max(a.peak, n)
	if n-a.reported >= granule || n < a.reported {
		a.report()
	}
	return a.short
}

// report tells the pool the account's working memory in whole granules, and decides again whether the account should give way.
func (a *Account) report() {
	p, own := a.Pool, a.work/granule*granule
	if p == nil {
		return
	}
	total := Bytes(p.work.Add(int64(own - a.reported)))
	holders := p.working.Add(int64(min(own, 1) - min(a.reported, 1))) // An account counts while it has reported any working memory.
	room := p.room()
	a.reported = own
	switch {
	case a.Spared:
		a.short = own > p.Size
	case own <= 0 || total <= room:
		a.short = false
	default:
		average := total / Bytes(max(holders, 1))
		isQuarterOver, isVerySmall := total > room+room/4, own <= 4*granule
		a.short = own >= average || isQuarterOver && !isVerySmall
	}
}

// Take adds working memory. It fails with 53200 when the account should give way.
func (a *Account) Take(n Bytes) error {
	if a.SetWork(a.work + n) {
		return a.Pool.Exhausted(fmt.Sprintf("beside %v of state, one step", Bytes(a.Pool.state.Load())), a.work)
	}
	return nil
}

// SetState records the account's state, and reports whether all state fits. The state of a very small account always does.
func (a *Account) SetState(n Bytes) (fits bool) {
	p, grown := a.Pool, n-a.state
	a.state = n
	if p == nil {
		return true
	}
	return Bytes(p.state.Add(int64(grown))) <= p.MaxState() || n <= 4*granule
}

// Close returns all memory to the pool. The account may be used again.
func (a *Account) Close() {
	a.SetWork(0)
	if a.state != 0 {
		a.SetState(0)
	}
}
