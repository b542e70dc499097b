package broker

import (
	"cmp"
	"context"
	"sync"

	"github.com/miracledb/miracledb/internal/errs"
)

// budget is a semaphore that bounds the bytes of appends that are not yet in segments. Submit acquires them, and the flusher releases them.
type budget struct {
	limit int64
	turn  chan struct{} // capacity 1: a lock that the waiter at the head of the queue holds

	mu struct {
		sync.Mutex
		used    int64
		waiting int
		changed chan struct{}
		full    error // set while the disk is full: waiters fail with it
		stopped error // set once the log has stopped: waiters fail with it
	}
}

func newBudget(limit int64) *budget {
	b := &budget{limit: limit, turn: make(chan struct{}, 1)}
	b.mu.changed = make(chan struct{})
	return b
}

// acquire waits until n bytes are free. An append larger than the whole budget proceeds when no other is in flight. A waiting append holds up
// later ones, so that a stream of small appends cannot starve a large one.
func (b *budget) acquire(ctx context.Context, n int64) error {
	b.mu.Lock()
	if b.mu.waiting == 0 && b.takeLocked(n) {
		b.mu.Unlock()
		return nil
	}
	b.mu.waiting++
	b.mu.Unlock()
	defer func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.mu.waiting--
	}()
	canceled := func() error { return errs.New(errs.Canceled, "waiting for the disk: %w", ctx.Err()) }
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return canceled()
	}
	for {
		b.mu.Lock()
		taken := b.takeLocked(n)
		changed := b.mu.changed
		err := cmp.Or(b.mu.stopped, b.mu.full)
		b.mu.Unlock()
		if taken {
			return nil
		}
		if err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return canceled()
		}
	}
}

func (b *budget) takeLocked(n int64) bool {
	fits := b.mu.used == 0 || b.mu.used+n <= b.limit
	if fits {
		b.mu.used += n
	}
	return fits
}

// forceAcquire takes n bytes even if they exceed the limit. It is for small appends that must not wait.
func (b *budget) forceAcquire(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.used += n
}

func (b *budget) release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.used -= n
	b.signalLocked()
}

// usedBytes returns the bytes of the appends that are not yet in segments.
func (b *budget) usedBytes() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.used
}

// setDiskFull makes waiters fail with err while the disk is full. A nil err lets them wait again, unless fail was called.
func (b *budget) setDiskFull(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.full == nil && err == nil {
		return
	}
	b.mu.full = err
	b.signalLocked()
}

func (b *budget) fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.stopped = err
	b.signalLocked()
}

func (b *budget) signalLocked() {
	close(b.mu.changed)
	b.mu.changed = make(chan struct{})
}
