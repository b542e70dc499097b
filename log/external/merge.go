package external

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// This file decides in which order the writer gives Positions to ("orders") the records of other producers. Each partition has a scan with
// a queue of fetched batches (arrivals), and the writer merges these queues by timestamp. An arrival may need something first, such as its
// schema or its parent rows in another topic (Options.Needs). Its partition is then on hold until that is ordered.

const (
	// roundBytes and roundAppends bound what one round orders of a backlog. reachBytes bounds it with what lies below an append of ours.
	roundBytes   = int64(8 * limit.MiB)
	roundAppends = 2048
	reachBytes   = int64(96 * limit.MiB)
	// markerWait is how long the commit of a foreign transaction waits for its markers in the topics that it needs.
	markerWait = 2 * time.Second
)

// cursor is how far the writer has ordered a partition.
type cursor struct {
	next      int64 // the first offset that is not ordered
	noted     int64 // how far __commits records this progress, so that a restart knows it
	published int64 // the value of next that waiting readers were last told
	afterOwn  bool  // a record of ours ends at next, so our marker is still to come
	awaits    bool  // the marker after our pieces (refPiece) is still to be found
	doubtsOwn bool  // that record is from before the scan, and the broker may have lost it since
	lastEpoch int64 // the ref.epoch of next
	fence     int64 // the offset of a batch of ours that is not ordered yet
	open      map[int64]*openTxn
	recent    recent
	hold      *hold
	met       int64  // the end of the last arrival whose needs are met
	picked    uint64 // when it had its last turn
	reaching  bool   // reach is working on it, which keeps partitions that need each other from recursing for ever
}

func newCursor(ps *partition) cursor {
	c := cursor{next: ps.Mark, noted: ps.Mark, afterOwn: ps.AfterOwn, doubtsOwn: ps.AfterOwn, awaits: ps.Awaited != nil, fence: noFence, open: map[int64]*openTxn{}}
	if ps.AfterOwn {
		c.noted++ // The marker after our record needs no note.
	}
	for producer, first := range ps.Open {
		c.open[producer] = &openTxn{first: first}
	}
	return c
}

// hold is why a partition's first arrival waits.
type hold struct {
	ready <-chan struct{}
	// needed are the partitions that must be ordered to their ends first. goals has those ends, once they are known.
	needed []*scan
	goals  map[*scan]int64
	since  time.Time
}

// merge orders a bounded piece of what has been fetched, the oldest batch of all partitions first. It stops at a partition whose
// next batch is not known yet, because that one may be the oldest. It reports whether it took anything.
func (w *writer) merge(ctx context.Context) (took bool) {
	defer w.flush(ctx)
	var active []*scan
	for _, c := range w.log.scanner.of() {
		if _, ok, in := w.log.scanner.head(c); ok || !in.seen || in.lagging() || c.hold != nil {
			active = append(active, c)
		}
	}
	for w.bytes < roundBytes && len(w.ordered) < roundAppends {
		c, a := w.oldest(ctx, active)
		if c == nil {
			break
		}
		if w.needs(ctx, c, a) {
			active = append(active, c.hold.needed...)
			continue
		}
		if w.take(ctx, c, a) != nil {
			break
		}
		took = true
	}
	return took
}

// oldest returns the arrival to order next; nil: there is none now.
func (w *writer) oldest(ctx context.Context, active []*scan) (best *scan, first arrival) {
	var circular *scan
	for _, c := range active {
		a, ok, in := w.log.scanner.head(c)
		switch {
		case !ok && in.err == nil && (!in.seen || in.lagging()):
			return nil, first
		case !ok:
			c.hold = nil
		case a.Bytes == nil || a.what == arrivedOwn:
			return c, a
		case w.waits(ctx, c, a):
			if waitsFor(c, c, len(active)) && (circular == nil || c.hold.since.Before(circular.hold.since)) {
				circular = c
			}
		case best == nil || cmp.Or(cmp.Compare(a.MaxTimestamp, first.MaxTimestamp), cmp.Compare(c.picked, best.picked)) < 0:
			best, first = c, a
		}
	}
	if best == nil && circular != nil { // partitions wait for each other
		first, _, _ = w.log.scanner.head(circular)
		best, circular.hold, circular.met = circular, nil, first.end
	}
	return best, first
}

// waitsFor reports whether a chain of at most n holds leads from one scan to another.
func waitsFor(from, to *scan, n int) bool {
	seen := map[*scan]bool{}
	for todo := []*scan{from}; len(todo) > 0 && len(seen) <= n; todo = todo[1:] {
		if todo[0].hold == nil {
			continue
		}
		for c, goal := range todo[0].hold.goals {
			if c.next < goal && c == to {
				return true
			}
			if c.next < goal && !seen[c] {
				seen[c], todo = true, append(todo, c)
			}
		}
	}
	return false
}

// needs asks what must come before an arrival, and reports whether it has to wait.
func (w *writer) needs(ctx context.Context, c *scan, a arrival) bool {
	ask := w.log.opts.Needs
	if ask == nil || a.Bytes == nil || a.what != arrivedForeign || a.end <= c.met {
		return false
	}
	batches := []log.PartitionBatch{{Partition: c.partition, Batch: a.Bytes, BaseOffset: a.BaseOffset, Records: a.Offsets()}}
	if a.Control() {
		if c.open[a.ProducerID] == nil || !record.Commits(a.Batch) || w.log.hooks.Get(c.partition.Topic) == nil {
			return false
		}
		batches, _ = w.records(ctx, c, a.ProducerID, a.base) // take meets the fault again
	}
	if w.run.scan != c {
		w.flush(ctx) // its records may be what is needed
	}
	isUndecided := a.Transactional() && !a.Control()
	need := ask(ctx, Produced{Topic: c.partition.Topic, Batches: batches, IsUndecided: isUndecided, Fetched: a.at, Defined: w.log.defined()})
	if !isUndecided { // those of a transaction count if it commits
		w.mark(c, need.Marks)
	}
	h := &hold{ready: need.Ready, since: time.Now()}
	if len(need.Topics) > 0 && need.Ready == nil {
		for _, needed := range w.log.scanner.of(need.Topics...) {
			if needed != c {
				h.needed = append(h.needed, needed)
			}
		}
	}
	if h.ready == nil && h.needed == nil {
		return false
	}
	c.hold = h
	return true
}

// waits reports whether a scan's hold lasts, and ends it otherwise.
func (w *writer) waits(ctx context.Context, c *scan, a arrival) bool {
	h := c.hold
	if h == nil {
		return false
	}
	if h.ready != nil {
		select {
		case <-h.ready:
			c.hold = nil
		default:
		}
		return c.hold != nil
	}
	if h.goals == nil && !w.findGoals(ctx, h, a) {
		return true
	}
	for needed, goal := range h.goals {
		if w.log.scanner.get(needed.partition) != needed { // dropped
			continue
		}
		if needed.next < goal {
			return true
		}
		// The markers of one transaction reach its partitions one by one.
		lacksMarker := a.Control() && needed.open[a.ProducerID] != nil
		if lacksMarker && time.Since(h.since) < markerWait {
			return true
		}
	}
	c.hold, c.met = nil, a.end
	return false
}

// findGoals learns where the needed partitions end, at a moment after the arrival was fetched.
func (w *writer) findGoals(ctx context.Context, h *hold, a arrival) bool {
	var stale []*scan
	for _, c := range h.needed {
		in := w.log.scanner.state(c)
		if in.err != nil && w.log.scanner.get(c.partition) == c {
			return false
		}
		if in.current.Before(a.at) {
			stale = append(stale, c)
		}
	}
	if len(stale) > 0 && w.log.scanner.poll(ctx, stale) != nil {
		return false
	}
	h.goals = map[*scan]int64{}
	for _, c := range h.needed {
		h.goals[c] = w.log.scanner.state(c).goal()
	}
	return true
}

// goal is the offset up to which a partition must be ordered to have all foreign records of its last fetch.
func (in inbox) goal() int64 {
	if in.lagging() {
		return in.high
	}
	return in.foreign
}

// reach orders a partition up to an offset, and before that what its records need. Errors: errBehind, the cluster's.
func (w *writer) reach(ctx context.Context, c *scan, offset int64) error {
	defer w.flush(ctx)
	c.reaching = true
	defer func() { c.reaching = false }()
	for polled := 0; c.next < offset; {
		a, ok, _ := w.log.scanner.head(c)
		switch {
		case w.bytes > reachBytes || polled > 2 || ok && a.base >= c.fence:
			return errBehind
		case !ok:
			polled++
			if w.log.scanner.poll(ctx, []*scan{c}) != nil {
				return errBehind
			}
			continue
		case c.hold != nil || w.needs(ctx, c, a):
			if err := w.meet(ctx, c, a); err != nil {
				return err
			}
			continue
		}
		if err := w.take(ctx, c, a); err != nil {
			return err
		}
		polled = 0
	}
	return nil
}

// meet ends a scan's hold by ordering what it needs.
func (w *writer) meet(ctx context.Context, c *scan, a arrival) error {
	if !w.waits(ctx, c, a) {
		return nil
	}
	if c.hold.goals == nil {
		return errBehind
	}
	for needed, goal := range maps.Clone(c.hold.goals) {
		if needed.reaching || w.log.scanner.get(needed.partition) != needed {
			continue
		}
		if err := w.reach(ctx, needed, goal); err != nil {
			return err
		}
		if a.Control() && needed.open[a.ProducerID] != nil && time.Since(c.hold.since) < markerWait {
			return errBehind
		}
	}
	c.hold, c.met = nil, a.end
	return nil
}
