package op

import (
	"bytes"
	"context"
	"iter"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/processors"
)

// This file handles a Running in which more rows have the same sort key than fit in memory, such as all orders of one day in a running
// total by day. Such rows are peers, and the result of each depends on all of them. They therefore stream through the function twice: once
// to find the function's state (the carry) after the last peer, and once to compute their results.
//
// As in running.go, a recomputation is the work on one group, a round is the range of rows that it recomputes at once, and a position is a
// sort key. A large change arrives in sorted chunks, one for each step, and a round stays open while the next chunk may change it.

// DividedPeers is shared by the calls of a RunningFunc when rows with equal sort keys (peers) are too many for one call.
type DividedPeers struct {
	// HasBegun is set by the function once it has computed a row.
	HasBegun bool
	// Final is the function's state after the last peer. It is nil in the first pass, which only computes that state and discards the
	// results.
	Final []byte
}

// hasManyPeers reports whether the next range of rows to recompute takes more than large bytes, mostly in rows with equal sort keys. Only
// such a range must be streamed, because s.blocks already bounds the size of any other range.
func (r *Running) hasManyPeers(s *recomputation, large int) bool {
	total, ofPeers := 0, 0
	r.position = r.position[:0]
	exceeds := func(entry []byte, count int64) bool {
		total += collectedBytes(entry, count)
		if position := r.positionOf(entry); !bytes.Equal(position, r.position) {
			r.position = append(r.position[:0], position...)
			count-- // The first row of a position is not counted as a peer.
		}
		ofPeers += collectedBytes(entry, count)
		return total > large && ofPeers > total/2
	}
	for _, c := range s.roundChanges {
		if exceeds(c.entry, c.weight) {
			return true
		}
	}
	for entry, count := range r.rows.rows.Scan(r.rows.roots[s.g], s.from) {
		if !s.covers(entry) {
			break
		}
		if exceeds(entry, count) {
			return true
		}
	}
	return false
}

// streamedRound is the recomputation of a range of rows that is too large for memory, once the old results are computed. The new results
// are computed only when no further chunk of input can change the range.
type streamedRound struct {
	results  *difference
	oldCarry []byte
	// last is the position of the last change so far.
	last []byte
}

// streamRound recomputes a range of rows that is too large for memory, and passes the output to the step's Overflow. It reports whether
// more of the group must be recomputed in this step.
func (r *Running) streamRound(ctx context.Context, s *recomputation) (more bool, _ error) {
	defer func() {
		if r.open != s {
			s.discardStreamed()
		}
	}()
	if r.open == s {
		r.open = nil
	} else {
		s.streamed = &streamedRound{results: newDifference(r.faults.Step.Spilling, r.outCodec)}
		old, err := r.streamRange(ctx, s, s.oldCarry, -1)
		if err != nil {
			return false, err
		}
		s.streamed.oldCarry = bytes.Clone(old[len(old)-1].Carry)
	}
	r.rows.apply(s.g, s.roundChanges)
	if s.mayPause && len(s.changes) == 0 && len(s.roundChanges) > 0 { // The next chunk may change this range too.
		r.keepOpen(s)
		return false, nil
	}
	now, err := r.streamRange(ctx, s, s.newCarry, 1)
	if err != nil {
		return false, err
	}
	more = r.endRound(s, s.streamed.oldCarry, now, roundBytes)
	return more, s.streamed.results.emit(processors.OverflowOf(ctx), nil)
}

// keepOpen suspends the recomputation s until the next chunk of input. It copies the keys and the state that s refers to, because the end
// of the step frees their memory.
func (r *Running) keepOpen(s *recomputation) {
	s.evictedKey = append([]byte{}, r.groups.Key(s.g)...)
	s.from, s.to, s.newCarry = bytes.Clone(s.from), bytes.Clone(s.to), bytes.Clone(s.newCarry)
	s.streamed.last = bytes.Clone(r.positionOf(s.roundChanges[len(s.roundChanges)-1].entry))
	r.open = s
}

// continueOpen puts r.open, the recomputation that the previous chunk has left unfinished, at the head of list. If list begins with the
// same group, r.open takes over that entry's changes and replaces it.
func (r *Running) continueOpen(list []*recomputation) []*recomputation {
	s := r.open
	s.g, s.evictedKey, s.mayPause = r.fetchGroup(s.evictedKey), nil, false
	if len(list) > 0 && list[0].g == s.g {
		s.changes, s.mayPause, list = list[0].changes, list[0].mayPause, list[1:]
	}
	// At the end of the group, changes at later positions are left to ordinary rounds.
	covered := 0
	for _, c := range s.changes {
		if !s.covers(c.entry) || s.to == nil && !bytes.Equal(r.positionOf(c.entry), s.streamed.last) {
			break
		}
		covered++
	}
	s.roundChanges, s.changes = s.changes[:covered], s.changes[covered:]
	return append([]*recomputation{s}, list...)
}

// discardStreamed frees the streamed round of a recomputation, which may be nil.
func (s *recomputation) discardStreamed() {
	if s != nil {
		s.streamed.results.close()
		s.streamed = nil
	}
}

// streamRange runs the function over the group's rows in [s.from, s.to), starting with the state carry. It adds the results to
// s.streamed.results with the weight sign. It returns the blocks into which it has divided the rows, each with the state after it, and sets
// s.starts to the sort keys at which they begin.
func (r *Running) streamRange(ctx context.Context, s *recomputation, carry []byte, sign int64) ([]Block, error) {
	blocks, first := []Block{{Carry: carry}}, 0
	s.starts = nil
	position, ok := r.findPosition(s, s.from, false)
	for ok {
		if last := blocks[len(blocks)-1]; s.starts == nil {
			s.starts = [][]byte{s.from}
		} else if last.End-first >= blockRows {
			s.starts, first = append(s.starts, position), last.End
			blocks = append(blocks, last)
		}
		block, peers := &blocks[len(blocks)-1], r.scanPosition(s.g, position)
		final, err := r.streamPeers(ctx, peers, block.Carry, nil, nil) // The first pass only finds the carry after the last peer.
		if err != nil {
			return nil, err
		}
		block.Carry, err = r.streamPeers(ctx, peers, block.Carry, final, func(part *Runs, out arrow.Record, faults []RowFault) error {
			block.End += len(part.Peers)
			if err := r.reportFaults(part, faults, sign); err != nil {
				return err
			}
			return s.streamed.results.addRecord(out, sign)
		})
		if err != nil {
			return nil, err
		}
		position, ok = r.findPosition(s, position, true)
	}
	return blocks, nil
}

// findPosition returns the group's first sort key at or after from, or strictly after from if skips is set. ok is false if there is none
// before s.to.
func (r *Running) findPosition(s *recomputation, from []byte, skips bool) (_ []byte, ok bool) {
	for entry := range r.rows.rows.Scan(r.rows.roots[s.g], from) {
		if position := r.positionOf(entry); !skips || !bytes.Equal(position, from) {
			return bytes.Clone(position), s.covers(entry)
		}
	}
	return nil, false
}

func (r *Running) scanPosition(g uint32, position []byte) iter.Seq2[[]byte, int64] {
	return func(yield func([]byte, int64) bool) {
		for entry, count := range r.rows.rows.Scan(r.rows.roots[g], position) {
			if !bytes.Equal(r.positionOf(entry), position) || !yield(entry, count) {
				return
			}
		}
	}
}

// streamPeers passes a set of peers through the function once, and returns the carry after them. In the first pass final and take are nil.
// In the second pass final is the result of the first, and take receives the output.
func (r *Running) streamPeers(ctx context.Context, peers iter.Seq2[[]byte, int64], carry, final []byte,
	take func(part *Runs, out arrow.Record, faults []RowFault) error) ([]byte, error) {
	meter, divided := processors.MeterOf(ctx), &DividedPeers{Final: final}
	for rows := range inBatches(peers, r.faults.Step.spillThreshold(ctx)) {
		taken := meter.Taken()
		part := &Runs{Rows: decodeRows(r.rows.rowCodec, rows), Peers: make([]bool, len(rows)), Blocks: []Block{{End: len(rows), Carry: carry}}, Divided: divided}
		out, faults, err := r.spec.F(ctx, part)
		if err == nil && take != nil {
			err = take(part, out, faults)
		}
		if err != nil {
			return nil, err
		}
		carry = part.Blocks[0].Carry
		meter.Reset(taken)
	}
	return carry, nil
}
