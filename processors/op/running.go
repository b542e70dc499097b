package op

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// RunningSpec describes a Running.
type RunningSpec struct {
	Input  SortedInput
	F      RunningFunc
	Output *arrow.Schema
	// ByPeers says that rows which are equal in the order must be computed together.
	ByPeers bool
}

// RunningFunc computes one result for each row, from that row and a carry: the state that summarizes the rows before it, such as their sum.
// It must be pure, and allow concurrent calls. It also returns the rows on which it has failed, in order. Those rows have no result, and do
// not affect the carry.
type RunningFunc func(ctx context.Context, runs *Runs) (arrow.Record, []RowFault, error)

// Runs is the input of a RunningFunc: consecutive rows of some groups, in blocks.
type Runs struct {
	Rows arrow.Record
	// Peers says of each row whether it must be computed together with the row before it.
	Peers []bool
	// Start is the row at which the first block begins.
	Start  int
	Blocks []Block
	// Divided is set if all rows are a part of one set of peers, whatever Peers says.
	Divided *DividedPeers
}

// Block is the rows from the end of the previous block up to End. Carry is the function's state before the block, or nil at the start of a
// group. The function replaces it by the carry after the block.
type Block struct {
	End   int
	Carry []byte
	// Continues says that the block begins with the carry of the block before it.
	Continues bool
}

// Running maintains a function of all earlier rows of a group, such as a running total or a rank. Every few rows it saves the carry, which
// is the function's state at that row. A change is computed from the preceding saved carry, over both the old and the new rows, until
// the two carries agree or the group ends.
//
// The work on one group in a step is a recomputation, which proceeds in rounds between saved carries. In a round, beginRound
// applies the changes and collects the rows, compute runs the function for the rounds of many groups at once, and endRound saves the new carries.
//
// An entry is a stored row with its sort key. Peers are rows with equal sort keys. A position locates a row in its group: see positionOf.
type Running struct {
	faults
	sortedGroups
	spec RunningSpec
	// savedCarries has the saved states of the function. Each is encoded as the position (sort key) from which it applies, a zero, the carry, and
	// the length of the position in 4 bytes.
	rows, savedCarries *sortedRows
	consolidator       *Consolidator
	outCodec           *state.Codec

	old, now       encodedRuns
	recomputations []*recomputation
	position       []byte

	// inChunks is set between BeginChunks and EndChunks. paused is the recomputation that the last chunk has left unfinished, or nil.
	inChunks bool
	paused   *resumePoint
	// open is set instead of paused if the last chunk has ended within a range of rows that is too large for memory (manypeers.go).
	open *recomputation
}

// resumePoint records where the recomputation of a group has stopped early. At position, the function's state has changed from oldCarry to newCarry,
// and the results from there on have not been updated yet.
type resumePoint struct {
	key, position      []byte
	oldCarry, newCarry []byte
}

const (
	// blockRows is the least number of rows between two saved states of the function, at the time when they are saved.
	blockRows = 16
	// lastRoundChanges bounds how many changes are applied at once after a group's last saved state, where no later one ends the range.
	lastRoundChanges = 512
	// roundBytes is about the size of the rows that are computed at once. That takes several copies of them.
	roundBytes = 512 << 10
)

// NewRunning makes a Running.
func NewRunning(spec RunningSpec) (r *Running, err error) {
	r = &Running{spec: spec}
	if err := r.init(spec.Input, SortedInput{Schema: spec.Input.Schema}); err != nil {
		return nil, err
	}
	r.rows, r.savedCarries = r.inputs[0], r.inputs[1]
	if r.outCodec, err = state.NewCodec(spec.Output, 0); err != nil {
		return nil, err
	}
	r.consolidator, err = NewConsolidator(spec.Output)
	return r, err
}

// recomputation is the work on one group in a step. It proceeds in rounds. Each round covers the rows from one saved
// state (carry) of the function to a later one.
type recomputation struct {
	// g is invalid while the group is evicted. It is then found by evictedKey.
	g          uint32
	evictedKey []byte
	// roundChanges has the changes within the current round's range of rows, and changes has the later changes.
	roundChanges, changes []change
	// from and to are the sort keys at which the round begins and ends. nil means the start or the end of the group.
	from, to []byte
	// blocks is how many blocks, the runs of rows between two saved carries, the next round covers. If it is 0, that round must first seek the next
	// change.
	blocks int
	// oldCarry and newCarry are the function's state at from, before and after the changes.
	oldCarry, newCarry []byte
	// resumeAt is where the previous chunk has stopped recomputing this group, until this recomputation reaches that point. mayPause says that the
	// next chunk may have more of the group.
	resumeAt *resumePoint
	mayPause bool
	// oldBlock is the index of this round's only block in Running.old, and firstBlock that of its first block in Running.now.
	oldBlock, firstBlock int
	// starts has the sort key at which each of the round's new blocks begins.
	starts [][]byte
	// streamed is set during a round that is too large for memory.
	streamed *streamedRound
}

// encodedRuns are Runs before they are decoded.
type encodedRuns struct {
	Runs
	rows  [][]byte
	bytes int
}

// BeginChunks implements Chunked. Each step leaves the rows after its last change to the next step.
func (r *Running) BeginChunks() { r.inChunks = true }

// EndChunks implements Chunked.
func (r *Running) EndChunks() {
	r.open.discardStreamed()
	r.inChunks, r.paused, r.open = false, nil, nil
}

// listRecomputations returns the groups to recompute: each group that this step changes, and the group that the previous chunk has left unfinished.
func (r *Running) listRecomputations() (list []*recomputation) {
	for slot, g := range r.touched {
		if changes := r.rows.changes(slot); len(changes) > 0 {
			list = append(list, &recomputation{g: g, changes: changes})
		}
	}
	if len(list) > 0 {
		list[len(list)-1].mayPause = r.inChunks
	}
	if r.open != nil {
		return r.continueOpen(list)
	}
	p := r.paused
	if p == nil {
		return list
	}
	r.paused = nil
	g := r.fetchGroup(p.key)
	if i := slices.IndexFunc(list, func(s *recomputation) bool { return s.g == g }); i >= 0 {
		list[i].resumeAt = p
		return list
	}
	return append(list, &recomputation{g: g, resumeAt: p})
}

// Step implements processors.Operator.
func (r *Running) Step(ctx context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	r.stage(in)
	defer r.endTick(dropEmptyGroups)
	waiting := r.listRecomputations()
	var out []processors.Batch
	defer func() { releaseAll(out) }()
	overflow, meter, held := processors.OverflowOf(ctx), processors.MeterOf(ctx), 0
	_, resident := r.Size()
	for len(waiting) > 0 {
		// The rounds read state back from disk. It is evicted again whenever it has grown by overflow.Bytes.
		if _, size := r.Size(); overflow.Take != nil && r.store.Used() && int(size-resident) > overflow.Bytes {
			r.evictBetweenRounds(waiting)
			_, resident = r.Size()
		}
		taken := meter.Taken()
		b, large, err := r.takeRounds(ctx, &waiting)
		if err != nil {
			return processors.Batch{}, err
		}
		meter.Reset(taken)
		out, held = append(out, b), held+b.Footprint()
		if overflow.Take == nil {
			err = meterOutput(meter, b)
		}
		// streamRound passes its output on at once, and may retract rows that are still in out, so out is passed on first.
		emitsEarly := overflow.Take != nil && (held >= overflow.Bytes || large != nil)
		for emitsEarly && len(out) > 0 && err == nil {
			err = yieldAndRelease(out[0], overflow.Take)
			out = out[1:]
		}
		more := false
		if large != nil && err == nil {
			more, err = r.streamRound(ctx, large)
		}
		if err != nil {
			return processors.Batch{}, err
		}
		if more {
			waiting = append(waiting, large)
		}
		if len(out) == 0 {
			held = 0
		}
	}
	r.old, r.now = encodedRuns{}, encodedRuns{}
	return concat(out)
}

// takeRounds recomputes the next range of rows (a round) for as many waiting groups as fit in one batch, and moves the unfinished groups to
// the end of the queue. If a group's range is too large for memory, it stops and returns that group as large, for streamRound.
func (r *Running) takeRounds(ctx context.Context, waiting *[]*recomputation) (out processors.Batch, large *recomputation, err error) {
	r.old, r.now, r.recomputations = encodedRuns{}, encodedRuns{}, r.recomputations[:0]
	largeFrom, meter := r.faults.Step.spillThreshold(ctx), processors.MeterOf(ctx)
	for len(*waiting) > 0 && len(r.now.rows) < chunkRows && max(r.old.bytes, r.now.bytes) < roundBytes {
		s := (*waiting)[0]
		*waiting = (*waiting)[1:]
		if s != r.open {
			r.chooseRound(s)
		}
		if s == r.open || largeFrom > 0 && r.hasManyPeers(s, largeFrom) {
			large = s
			break
		}
		if err := r.beginRound(s, meter); err != nil {
			return out, nil, err
		}
		r.recomputations = append(r.recomputations, s)
	}
	if len(r.recomputations) == 0 {
		return out, large, nil
	}
	if out, err = r.compute(ctx); err != nil {
		return out, nil, err
	}
	blockBytes := max(r.now.bytes/len(r.now.Blocks), blockRows*r.now.bytes/max(len(r.now.rows), 1))
	for _, s := range r.recomputations {
		if r.endRound(s, r.old.Blocks[s.oldBlock].Carry, r.now.Blocks[s.firstBlock:], blockBytes) {
			*waiting = append(*waiting, s)
		}
	}
	return out, large, nil
}

// positionOf returns the bytes that locate a stored row among the saved states of the function. With ByPeers, peers have the same position.
func (r *Running) positionOf(entry []byte) []byte {
	if r.spec.ByPeers {
		return orderOf(entry)
	}
	return entry
}

// carryOf returns the carry in an entry of savedCarries, which follows the position and a zero.
func carryOf(savedCarry []byte) []byte { return rowOf(savedCarry)[1:] }

// findStart chooses where the recomputation of a group continues: at the last saved state before its next change, or where the
// previous chunk has stopped if that comes first.
func (r *Running) findStart(s *recomputation) {
	if p := s.resumeAt; p != nil && (len(s.changes) == 0 || bytes.Compare(s.changes[0].entry, p.position) >= 0) {
		s.from, s.oldCarry, s.newCarry = p.position, p.oldCarry, p.newCarry
		s.blocks, s.resumeAt = 1, nil
		return
	}
	s.from, s.oldCarry, s.blocks = nil, nil, 1
	// A saved carry has a zero after its position, so a 1 there makes the search include a carry at the change's own position.
	behind := append(slices.Clip(r.positionOf(s.changes[0].entry)), 1)
	r.savedCarries.rows.DescendBelow(r.savedCarries.roots[s.g], behind, func(n uint32, _ int64) bool {
		savedCarry := r.savedCarries.entry(n)
		s.from, s.oldCarry = orderOf(savedCarry), carryOf(savedCarry)
		return false
	})
	s.newCarry = s.oldCarry
}

// removeSavedCarries deletes the saved states of the next s.blocks blocks of rows, which are about to be recomputed. It sets s.to to the
// end of those blocks.
func (r *Running) removeSavedCarries(s *recomputation) {
	var passed []change
	count := s.blocks
	if s.from == nil { // the first block has no saved carry
		count--
	}
	s.to = nil
	r.savedCarries.rows.AscendFrom(r.savedCarries.roots[s.g], s.from, func(n uint32, _ int64) bool {
		savedCarry := r.savedCarries.entry(n)
		if len(passed) == count || s.mustEndAt(orderOf(savedCarry)) {
			s.to = orderOf(savedCarry)
			return false
		}
		passed = append(passed, change{entry: savedCarry, weight: -1})
		return true
	})
	r.savedCarries.apply(s.g, passed)
}

func (s *recomputation) isPausedAt(position []byte) bool {
	return s.resumeAt != nil && bytes.Equal(position, s.resumeAt.position)
}

// mustEndAt reports whether the range to recompute must end at a position: because the previous chunk has stopped there, or because the
// position follows the last change and the next chunk may continue from it.
func (s *recomputation) mustEndAt(position []byte) bool {
	if s.isPausedAt(position) {
		return true
	}
	return s.mayPause && len(s.changes) > 0 && bytes.Compare(s.changes[len(s.changes)-1].entry, position) < 0
}

func (s *recomputation) covers(entry []byte) bool {
	return s.to == nil || bytes.Compare(entry, s.to) < 0
}

// chooseRound chooses the next range of a group's rows to recompute, and the changes in that range.
func (r *Running) chooseRound(s *recomputation) {
	if s.evictedKey != nil {
		s.g, s.evictedKey = r.fetchGroup(s.evictedKey), nil
	}
	if s.blocks == 0 {
		r.findStart(s)
	}
	r.removeSavedCarries(s)
	covered, most := 0, len(s.changes)
	if s.to == nil { // The remaining changes can start from the states that this range saves.
		most = min(most, lastRoundChanges)
	}
	for covered < most && s.covers(s.changes[covered].entry) {
		covered++
	}
	// The changes of rows with equal sort keys (peers) are applied together, because each later part would recompute all the peers.
	if r.spec.ByPeers && covered > 0 {
		for covered < len(s.changes) && bytes.Equal(orderOf(s.changes[covered].entry), orderOf(s.changes[covered-1].entry)) {
			covered++
		}
	}
	s.roundChanges, s.changes = s.changes[:covered], s.changes[covered:]
}

// beginRound applies the changes of a round. It adds the round's rows to r.old as they were before the changes, and to r.now as they are
// afterwards.
func (r *Running) beginRound(s *recomputation, meter processors.Meter) error {
	s.oldBlock, s.firstBlock = len(r.old.Blocks), len(r.now.Blocks)
	if _, err := r.collect(s, &r.old, s.oldCarry, math.MaxInt, meter); err != nil {
		return err
	}
	r.rows.apply(s.g, s.roundChanges)
	var err error
	s.starts, err = r.collect(s, &r.now, s.newCarry, blockRows, meter)
	return err
}

// collect appends the group's rows in [s.from, s.to) to the function's input. It begins a new block after size rows, but never among peers.
// carry is the function's state before the first row. It returns the position at which each block with rows begins.
func (r *Running) collect(s *recomputation, to *encodedRuns, carry []byte, size int, meter processors.Meter) (starts [][]byte, err error) {
	to.Blocks = append(to.Blocks, Block{End: len(to.rows), Carry: carry})
	first := len(to.rows)
	var last []byte
	r.rows.rows.AscendFrom(r.rows.roots[s.g], s.from, func(n uint32, count int64) bool {
		entry := r.rows.entry(n)
		if !s.covers(entry) {
			return false
		}
		rowBytes := collectedBytes(entry, count)
		if err = meter.Take(rowBytes); err != nil {
			return false
		}
		position := r.positionOf(entry)
		isPeer := bytes.Equal(position, last)
		if last == nil {
			starts = append(starts, s.from)
		} else if !isPeer && len(to.rows)-first >= size {
			starts = append(starts, position)
			first = len(to.rows)
			to.Blocks = append(to.Blocks, Block{Continues: true})
		}
		for i := range count {
			to.rows = append(to.rows, rowOf(entry))
			to.Peers = append(to.Peers, isPeer || i > 0 && r.spec.ByPeers)
		}
		to.bytes += rowBytes
		last = position
		to.Blocks[len(to.Blocks)-1].End = len(to.rows)
		return true
	})
	return starts, err
}

// compute runs the function over the collected old and new rows, and returns the new results minus the old results.
func (r *Running) compute(ctx context.Context) (processors.Batch, error) {
	var results [2]processors.Batch
	defer releaseAll(results[:])
	for i, side := range []*encodedRuns{&r.old, &r.now} {
		weight := int64(2*i - 1) // -1 for the old rows, +1 for the new rows
		side.Rows = decodeRows(r.rows.rowCodec, side.rows)
		defer side.Rows.Release()
		rec, faults, err := r.spec.F.callInParallel(ctx, &side.Runs)
		if err != nil {
			return processors.Batch{}, err
		}
		results[i] = processors.Batch{Rows: rec, Weights: slices.Repeat([]int64{weight}, int(rec.NumRows()))}
		if err := r.reportFaults(&side.Runs, faults, weight); err != nil {
			return processors.Batch{}, err
		}
	}
	both, err := Union{}.Step(ctx, delta.Position{}, results[:])
	defer both.Release()
	return r.consolidator.Consolidate(both), err
}

func (r *Running) reportFaults(of *Runs, faults []RowFault, weight int64) error {
	for _, f := range faults {
		if err := r.reportRow(of.Rows, f.Row, weight, false, f.Err); err != nil {
			return err
		}
	}
	return nil
}

// endRound saves the function's state at the start of each block that was just recomputed. It reports whether more of the group must be
// recomputed in this step. oldCarry is the carry after the round's old rows, and blockBytes estimates the size of a block.
func (r *Running) endRound(s *recomputation, oldCarry []byte, blocks []Block, blockBytes int) bool {
	for i, position := range s.starts {
		// The function's state (the carry) is not saved at the start of a short last block. Otherwise each row that is added at the end of a
		// group would begin a new block, and save a carry of its own.
		isShort := i > 0 && i == len(s.starts)-1 && blocks[i].End-blocks[i-1].End < blockRows
		if position != nil && !isShort {
			savedCarry := binary.BigEndian.AppendUint32(slices.Concat(position, []byte{0}, s.newCarry), uint32(len(position)))
			r.savedCarries.apply(s.g, []change{{entry: savedCarry, weight: 1}})
		}
		s.newCarry = blocks[i].Carry
	}
	s.from, s.oldCarry = s.to, oldCarry
	if s.isPausedAt(s.to) { // The later results are still those from before the previous chunk.
		s.oldCarry, s.resumeAt = s.resumeAt.oldCarry, nil
	}
	isDone := len(s.changes) == 0 && s.resumeAt == nil
	if s.to == nil || bytes.Equal(s.oldCarry, s.newCarry) { // The changes so far affect no later row.
		s.blocks = 0
		return !isDone
	}
	if isDone && s.mayPause {
		r.paused = &resumePoint{
			key:      bytes.Clone(r.groups.Key(s.g)),
			position: bytes.Clone(s.to),
			oldCarry: bytes.Clone(s.oldCarry),
			newCarry: bytes.Clone(s.newCarry),
		}
		return false
	}
	// The change reaches further, so the next round covers twice as many blocks, within the limits of one batch.
	s.blocks = min(2*s.blocks, chunkRows/blockRows, 1+roundBytes/(1+blockBytes))
	return true
}

// evictBetweenRounds moves the state back to disk in the middle of a step, because one change can affect more rows than memory holds.
func (r *Running) evictBetweenRounds(waiting []*recomputation) {
	for _, s := range waiting {
		if s.evictedKey == nil {
			s.evictedKey = append([]byte{}, r.groups.Key(s.g)...)
		}
	}
	r.rows.scratch, r.savedCarries.scratch = scratch{}, scratch{} // The waiting groups' changes still refer to the old bytes.
	r.endTick(dropEmptyGroups)
	r.Evict()
}
