package schemas

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/internal/workers"
)

// Parsing and comparing a schema of 512 KiB takes a second of a processor and tens of MiB, so concurrent requests are bounded. There are two
// lanes, each a semaphore, so that small schemas never wait behind large ones.
const (
	small = iota
	large
)

const (
	// In the small lane a request may parse smallTexts and compare for smallSteps, which takes about 20 ms. A comparison that needs more
	// steps starts again in the large lane.
	smallTexts = 64 * limit.KiB
	smallSteps = 50_000
	// smallAtOnce bounds the memory of the small lane; in the large one half of the processors work.
	smallAtOnce = 16
)

// lane is a semaphore: it holds one element for each request that works in it.
type lane chan struct{}

func newLanes() [2]lane {
	return [2]lane{small: make(lane, smallAtOnce), large: make(lane, max(1, workers.Cores()/2))}
}

// turn is a place in a lane. It belongs to one goroutine.
type turn struct {
	store *Store
	lane  int
	held  bool
}

// turn waits for a place for reading a proposal and comparing it. Errors: the context's.
func (s *Store) turn(ctx context.Context, b *basis, p *Proposal) (*turn, error) {
	w := &turn{store: s}
	lane := small
	if b.texts(p) > int(smallTexts) {
		lane = large
	}
	return w, w.move(ctx, lane)
}

// texts returns how many bytes of schemas a proposal needs parsed and compared. Only the earlier versions that the compatibility level
// covers are counted. The others are parsed once, and then cached.
func (b *basis) texts(p *Proposal) int {
	n := len(p.Text) + b.referred
	for _, v := range slices.Backward(b.versions) {
		if !v.Deleted {
			n += len(v.Text)
			if !b.level.Transitive() {
				break
			}
		}
	}
	return n
}

func (w *turn) move(ctx context.Context, to int) error {
	w.end()
	select {
	case w.store.lanes[to] <- struct{}{}:
		w.lane, w.held = to, true
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// end releases the place. It may be called more than once.
func (w *turn) end() {
	if w.held {
		<-w.store.lanes[w.lane]
		w.held = false
	}
}

// steps returns the limit on the steps of a comparison in the current lane.
func (w *turn) steps() int {
	if w.lane == small {
		return smallSteps
	}
	return schema.MaxSteps
}
