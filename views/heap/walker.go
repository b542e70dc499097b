package heap

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// minGapSteps is how many steps of Pebble one move must take for its range to be noted as a gap, a range of deleted keys that later scans
	// jump over.
	minGapSteps = 64
	// jumpSteps is about what a seek over a gap costs in steps. Many small gaps in a row are thereby joined.
	jumpSteps = 8
	// watchedMoves is the number of moves at the start of a scan in which it looks for gaps. A long scan then stops counting steps, because
	// its rows cost more than its gaps.
	watchedMoves = 256
)

// readState is what a scan reads: the live Pebble database or a snapshot of it. version is the store's count of writes (gaps.version) just
// before the state was taken. The scan may skip only the key ranges that were empty by then.
type readState struct {
	getter
	store   *Store
	version uint64
}

func (s *Store) newestState() readState { return readState{s.db, s, s.gaps.version.Load()} }

// walker moves a Pebble iterator in one direction. It jumps over the known gaps (ranges of tombstones: see gaps.go), and records new gaps.
// A move goes to the next live key, and may take many of Pebble's internal steps.
type walker struct {
	*pebble.Iterator
	state     readState
	reverse   bool
	knownGaps []*gap // the known gaps that overlap the iterator's bounds
	// rest is the key range that the scan has yet to visit. It is updated only while the scan looks for, or jumps over, ranges of tombstones.
	rest span
	edge []byte // the buffer for the bound of rest that moves
	// stepping says that Next or Prev reaches the first key of rest. Otherwise the iterator must seek there.
	stepping     bool
	valid        bool
	movesToWatch int // how many more moves are counted
	steps        int // Pebble's step count before the current move
	jumps        int // the gaps jumped over in the current move
}

func (w *walker) open(in readState, bounds span, reverse bool) (err error) {
	if w.Iterator, err = in.NewIter(&pebble.IterOptions{LowerBound: bounds.lo, UpperBound: bounds.hi}); err == nil {
		w.state, w.reverse = in, reverse
		w.begin(bounds)
	}
	return err
}

// begin starts a walk over the iterator's bounds.
func (w *walker) begin(bounds span) {
	w.rest = bounds
	w.knownGaps = w.state.store.gaps.within(bounds)
	w.stepping, w.valid = false, false
	w.movesToWatch = watchedMoves
}

// move goes to the next key, and sets valid.
func (w *walker) move() {
	// With no gaps to find or to jump over, a move is a plain step.
	if w.movesToWatch == 0 && len(w.knownGaps) == 0 && w.stepping {
		if w.reverse {
			w.valid = w.Prev()
		} else {
			w.valid = w.Next()
		}
		return
	}
	passed := w.rest
	w.jumps = 0
	if w.reverse {
		w.valid = w.backward()
	} else {
		w.valid = w.forward()
	}
	if w.movesToWatch > 0 {
		w.movesToWatch--
		w.detectGap(passed)
	}
	// rest shrinks to the keys beyond the one that was reached.
	switch {
	case !w.valid:
	case w.reverse:
		w.edge = append(w.edge[:0], w.Key()...)
		w.rest.hi = w.edge
	default:
		w.edge = successor(w.edge[:0], w.Key())
		w.rest.lo = w.edge
	}
}

// forward moves to the first key of rest, and reports whether there is one. It lets Pebble search only up to the next gap, and then seeks
// past that gap. backward does the same from the other end.
func (w *walker) forward() bool {
	for from := w.rest.lo; bytes.Compare(from, w.rest.hi) < 0; {
		next := w.gapAbove(from)
		// next.lo is nil if no gap follows, and Pebble then searches without a limit. If from lies inside the gap, there is nothing to search.
		if next.lo == nil || bytes.Compare(from, next.lo) < 0 {
			var reached pebble.IterValidityState
			if w.stepping {
				reached = w.NextWithLimit(next.lo)
			} else {
				reached = w.SeekGEWithLimit(from, next.lo)
			}
			w.stepping = true
			if reached != pebble.IterAtLimit {
				return reached == pebble.IterValid
			}
		}
		from, w.stepping = next.hi, false
		w.jumps++
	}
	return false
}

func (w *walker) backward() bool {
	for to := w.rest.hi; bytes.Compare(w.rest.lo, to) < 0; {
		next := w.gapBelow(to)
		if next.hi == nil || bytes.Compare(next.hi, to) < 0 {
			var reached pebble.IterValidityState
			if w.stepping {
				reached = w.PrevWithLimit(next.hi)
			} else {
				reached = w.SeekLTWithLimit(to, next.hi)
			}
			w.stepping = true
			if reached != pebble.IterAtLimit {
				return reached == pebble.IterValid
			}
		}
		to, w.stepping = next.lo, false
		w.jumps++
		// Going backwards, Pebble steps over all old versions of a key before it reaches the newest. If the gap begins right after a key, a
		// forward seek to that key avoids those steps.
		if key, ok := bytes.CutSuffix(to, []byte{0}); ok && bytes.Compare(w.rest.lo, key) <= 0 {
			if w.SeekGEWithLimit(key, to) == pebble.IterValid && bytes.Equal(w.Key(), key) {
				return true
			}
			if w.Error() != nil {
				return false
			}
			to = key
		}
	}
	return false
}

// gapAbove returns the first gap that ends above a key, and forgets those before it. The span is zero if there is none.
func (w *walker) gapAbove(key []byte) span {
	for ; len(w.knownGaps) > 0; w.knownGaps = w.knownGaps[1:] {
		if s, ok := w.knownGaps[0].emptySpanAt(w.state.version); ok && bytes.Compare(s.hi, key) > 0 {
			return s
		}
	}
	return span{}
}

// gapBelow returns the last known range without rows that begins below a key, and forgets those after it. The span is zero if there is none.
func (w *walker) gapBelow(key []byte) span {
	for ; len(w.knownGaps) > 0; w.knownGaps = w.knownGaps[:len(w.knownGaps)-1] {
		if s, ok := w.knownGaps[len(w.knownGaps)-1].emptySpanAt(w.state.version); ok && bytes.Compare(s.lo, key) < 0 {
			return s
		}
	}
	return span{}
}

// stepsTaken counts the steps of Pebble since the iterator was opened.
func (w *walker) stepsTaken() int {
	stats := w.Stats()
	return stats.ForwardStepCount[pebble.InternalIterCall] + stats.ReverseStepCount[pebble.InternalIterCall]
}

// detectGap records the range that the last move has crossed as a gap, if Pebble needed at least minGapSteps internal steps for it. rest is the
// range that remained before the move.
func (w *walker) detectGap(rest span) {
	before := w.steps
	w.steps = w.stepsTaken()
	steps := w.steps - before + w.jumps*jumpSteps
	g := &w.state.store.gaps
	if steps < minGapSteps || w.Error() != nil || !g.writing.TryLock() { // a scan never waits for a write
		return
	}
	defer g.writing.Unlock()
	found := w.skippedRange(rest)
	if !found.empty() && g.version.Load() != w.state.version { // keys may have been written since, so check the newest state
		var now walker
		if now.open(w.state.store.newestState(), found, w.reverse) != nil {
			return
		}
		// This walker only confirms the range, and must not look for gaps itself.
		now.movesToWatch = 0
		now.move()
		found = now.skippedRange(found)
		if now.Close() != nil {
			return
		}
	}
	if !found.empty() {
		g.add(found, steps)
	}
}

// skippedRange returns a copy of the part of rest in which the last move found no key.
func (w *walker) skippedRange(rest span) span {
	switch {
	case !w.valid:
	case w.reverse:
		rest.lo = successor(nil, w.Key())
	default:
		rest.hi = w.Key()
	}
	return span{slices.Clone(rest.lo), slices.Clone(rest.hi)}
}
