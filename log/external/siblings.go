package external

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
)

// A foreign transaction ends with one marker in each of its partitions, and no marker names the others, its "siblings". This file finds
// them among the fetched batches. The cluster writes the first marker only when all records are in their partitions, so a fetch that begins
// after a marker has arrived shows every partition in which the producer must still be decided.
//
// Siblings have the same producer epoch. With KIP-890 each transaction has its own. An older client keeps its epoch, and its transactions are
// told apart by the times at which the brokers have written the markers.

const (
	// markerWait is how long a commit waits for a marker that may belong to the producer's next transaction instead.
	markerWait = 2 * time.Second
	// markerSpread is how long the writer polls for a sibling, before it turns to other work.
	markerSpread = 50 * time.Millisecond
	// unknownEpoch is the epoch of a transaction whose records were ordered before the start.
	unknownEpoch = -1
)

// txnPart is what one transaction has in one partition.
type txnPart struct {
	epoch int16 // of its records
	// seen is when its first record arrived, if that is not ordered yet.
	seen time.Time
	// marker is nil while it is undecided. through is the number of arrivals up to and including the marker.
	marker  *arrival
	through int
}

// partsOf returns the first transactions of a producer that are not ended in a partition, up to two beyond those that end within a number of
// arrivals.
func partsOf(c *scan, arrivals []arrival, producer int64, within int) (parts []txnPart) {
	if t := c.open[producer]; t != nil {
		parts = append(parts, txnPart{epoch: t.epoch})
	}
	for i := range arrivals {
		a, n := &arrivals[i], len(parts)
		if a.Bytes == nil || a.ProducerID != producer || !a.Transactional() || a.what == arrivedOwn {
			continue
		}
		switch isOpen := n > 0 && parts[n-1].marker == nil; {
		case isOpen && a.Control():
			parts[n-1].marker, parts[n-1].through = a, i+1
			if n > 1 && parts[n-2].through > within {
				return parts
			}
		case !isOpen && !a.Control():
			parts = append(parts, txnPart{epoch: a.ProducerEpoch, seen: a.at})
		}
	}
	return parts
}

// commitSet says how many of each partition's arrivals must get one Position.
type commitSet map[*scan]int

// siblingSearch computes a commitSet from the inboxes as they were at one moment.
type siblingSearch struct {
	*writer
	inboxes map[*scan]inbox
	set     commitSet
	// todo has the commit markers of the set whose siblings are not known yet.
	todo []placedMarker
}

type placedMarker struct {
	scan    *scan
	through int
}

// obstacle is what has to happen before the search is repeated.
type obstacle func(context.Context) error

func errorBehind(context.Context) error { return errBehind }

// findCommitSet returns the smallest set that has the commit marker at the head of a scan, and the siblings of all its commit markers.
func (w *writer) findCommitSet(c *scan) (commitSet, obstacle) {
	s := siblingSearch{writer: w, inboxes: map[*scan]inbox{}, set: commitSet{}}
	for _, other := range w.log.scanner.of() {
		_, _, s.inboxes[other] = w.log.scanner.head(other)
	}
	if len(s.inboxes[c].arrivals) == 0 { // Its topic was dropped.
		return nil, errorBehind
	}
	for s.extend(c, 1); len(s.todo) > 0; s.todo = s.todo[1:] {
		if next := s.addSiblings(s.todo[0]); next != nil {
			return nil, next
		}
	}
	return s.set, nil
}

func (s *siblingSearch) extend(c *scan, through int) {
	for ; s.set[c] < through; s.set[c]++ {
		if a := s.inboxes[c].arrivals[s.set[c]]; a.isForeignCommit() {
			s.todo = append(s.todo, placedMarker{c, s.set[c] + 1})
		}
	}
}

func (a *arrival) isForeignCommit() bool {
	return a.Bytes != nil && a.what == arrivedForeign && a.Control() && commits(a.Batch)
}

func (s *siblingSearch) addSiblings(m placedMarker) obstacle {
	arrivals := s.inboxes[m.scan].arrivals
	parts := partsOf(m.scan, arrivals, arrivals[m.through-1].ProducerID, m.through)
	at := slices.IndexFunc(parts, func(p txnPart) bool { return p.through == m.through })
	if at < 0 {
		return nil // It wrote nothing here that is kept.
	}
	own, next := parts[at], txnPart{}
	since := own.marker.at
	if at+1 < len(parts) { // All markers were written before the producer's next record.
		next = parts[at+1]
		since = next.seen
	}
	var stale []*scan
	for c, in := range s.inboxes {
		if c == m.scan || s.log.unreadable(c.topic, in.err) != nil {
			continue
		}
		undecided, isSettled := s.addMarkers(c, own, next)
		isCurrent := !in.current.Before(since)
		var wait obstacle
		switch {
		case isSettled:
		case !isCurrent && c.highAt.Before(since) && in.err == nil:
			stale = append(stale, c)
		case !isCurrent && in.err != nil:
			wait = errorBehind
		case !isCurrent && in.fetched < c.highThen:
			wait = s.passBacklog(c, own.marker, undecided != nil)
		case undecided != nil && next.seen.IsZero():
			wait = s.awaitMarker(c, own, undecided)
		}
		if wait != nil {
			return wait
		}
	}
	if stale == nil {
		return nil
	}
	return func(ctx context.Context) error { return s.learnEnds(ctx, stale) }
}

// addMarkers extends the set to a partition's sibling of own, and to the markers that cannot be told from it. next is the producer's
// following transaction in the partition of own, or zero. isSettled says that no sibling can arrive later. undecided is the
// producer's open transaction, if it may be that of own.
func (s *siblingSearch) addMarkers(c *scan, own, next txnPart) (undecided *txnPart, isSettled bool) {
	m, arrivals := own.marker, s.inboxes[c].arrivals
	hasOwnEpoch := own.epoch != unknownEpoch && own.epoch != m.ProducerEpoch
	for within, i := 0, 0; ; i++ {
		parts := partsOf(c, arrivals, m.ProducerID, within)
		if i == len(parts) {
			return nil, false
		}
		p := &parts[i]
		if p.marker == nil {
			if p.epoch == own.epoch || min(p.epoch, own.epoch) == unknownEpoch {
				return p, false
			}
			return nil, p.epoch > own.epoch
		}
		within = p.through
		if p.marker.ProducerEpoch != m.ProducerEpoch {
			if p.marker.ProducerEpoch > m.ProducerEpoch {
				return nil, true
			}
			continue
		}
		hasRival := next.marker != nil && next.marker.ProducerEpoch == m.ProducerEpoch
		if hasRival && 2*p.marker.MaxTimestamp > m.MaxTimestamp+next.marker.MaxTimestamp {
			return nil, true
		}
		if p.marker.isForeignCommit() {
			s.extend(c, p.through)
		}
		if hasOwnEpoch || p.marker.MaxTimestamp >= m.MaxTimestamp {
			return nil, true
		}
	}
}

// learnEnds notes where partitions end now.
func (w *writer) learnEnds(ctx context.Context, scans []*scan) error {
	at := time.Now()
	if w.log.scanner.poll(ctx, scans) != nil {
		return errBehind
	}
	for _, c := range scans {
		c.highAt, c.highThen = at, w.log.scanner.state(c).high
	}
	return nil
}

// awaitMarker returns the wait for a marker that is on its way, or nil if that has taken too long.
func (s *siblingSearch) awaitMarker(c *scan, own txnPart, undecided *txnPart) obstacle {
	patience, waited := markerWait, time.Since(own.marker.at)
	if undecided.epoch != unknownEpoch && undecided.epoch != own.marker.ProducerEpoch { // It is the same transaction for certain.
		patience = requestTimeout
	}
	switch {
	case waited > patience:
		return nil
	case waited > markerSpread:
		return errorBehind
	}
	return func(ctx context.Context) error {
		clock.Sleep(ctx, time.Millisecond)
		return s.learnEnds(ctx, []*scan{c})
	}
}

// passBacklog returns the step that brings more of a partition's backlog into its inbox, or nil if the search ends there. isOpen says that the
// producer of the marker m is undecided in it. Otherwise the search stops at records that are much newer than m, or that need others first.
func (s *siblingSearch) passBacklog(c *scan, m *arrival, isOpen bool) obstacle {
	in := s.inboxes[c]
	if len(in.arrivals) == 0 {
		return func(ctx context.Context) error { return s.fetchMore(ctx, c) }
	}
	head, last := in.arrivals[0], in.arrivals[len(in.arrivals)-1]
	isPastMarker := last.Bytes != nil && last.MaxTimestamp > m.MaxTimestamp+markerWait.Milliseconds()
	switch {
	case !isOpen && (isPastMarker || c.reaching || c.hold != nil):
		return nil
	case !head.isForeignCommit() && isOpen:
		return func(ctx context.Context) error { return s.orderUpToCommit(ctx, c) }
	case !head.isForeignCommit():
		return func(ctx context.Context) error { return s.orderUnheld(ctx, c) }
	case !c.reaching && (isOpen || head.MaxTimestamp < m.MaxTimestamp):
		return func(ctx context.Context) error { return s.reach(ctx, c, head.end) }
	case s.log.scanner.canTakeMore(c):
		return func(ctx context.Context) error { return s.fetchMore(ctx, c) }
	}
	return nil
}

func (w *writer) fetchMore(ctx context.Context, c *scan) error {
	before := w.log.scanner.state(c).fetched
	if w.log.scanner.poll(ctx, []*scan{c}) != nil || w.log.scanner.state(c).fetched == before && before < c.highThen {
		return errBehind
	}
	return nil
}
