package op

import (
	"context"
	"io"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

// Expiry says when the rows of one side of an ExpiringJoin can match no further row of the other side.
type Expiry struct {
	// Own and Other are the columns of the two inputs that hold times. Own is a key of its side or is kept.
	Own, Other int
	// Slack bounds the other side's time in a pair: it is at most the own time plus Slack.
	Slack int64
	// Watermark is that of the other side, and Open gives the least time that its rows have from a watermark on.
	Watermark *Watermark
	Open      func(watermark int64) int64

	// A sweep has left kept rows, half of them before middle.
	kept   int
	middle int64
}

// limit is the least own time of a row that may still find a partner at a watermark.
func (x *Expiry) limit(watermark int64) int64 {
	open := x.Open(watermark)
	if open == Before {
		return Before
	}
	return open - x.Slack
}

// ExpiringJoin is a Join of inputs without retractions that forgets the rows which cannot match any future row. It drops late rows that might
// match a forgotten one, so its output does not depend on when it sweeps. Its checkpoint is the Join's.
type ExpiringJoin struct {
	*Join
	// Expiry is that of the left and the right side; nil for a side that keeps its rows.
	Expiry [2]*Expiry
}

// StepPiece implements Waiting.
func (j *ExpiringJoin) StepPiece(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error) {
	punctual := slices.Clone(in)
	for i, x := range j.Expiry {
		if other := in[1-i]; x != nil && other.Len() > 0 {
			open, times := x.Open(x.Watermark.Old), other.Rows.Column(x.Other)
			punctual[1-i] = Where(other, func(k int) bool { return TimeAt(times, k) >= open })
			defer punctual[1-i].Release()
		}
	}
	return j.Join.Step(ctx, to, punctual)
}

// Step implements processors.Operator.
func (j *ExpiringJoin) Step(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error) {
	out, err := j.StepPiece(ctx, to, in)
	for i, s := range []*side{&j.left, &j.right} {
		if x := j.Expiry[i]; x != nil && err == nil && j.Due(i, x.Watermark.New) {
			x.sweep(s)
		}
	}
	return out, err
}

// Due reports whether a Step would sweep a side when the other side has a watermark. A sweep reads all rows, so it waits until they
// have grown by half, or half of them can go.
func (j *ExpiringJoin) Due(input int, watermark int64) bool {
	x, rows := j.Expiry[input], []*side{&j.left, &j.right}[input].rows.Len()
	limit := x.limit(watermark)
	return limit != Before && (rows > x.kept+x.kept/2 || rows > 0 && limit > x.middle)
}

func (x *Expiry) sweep(s *side) {
	limit := x.limit(x.Watermark.New)
	var left []int64
	_ = inChunks(s.rows.Entries(), func(e uint32) bool { return s.rows.Weight(e) != 0 }, func(entries []uint32) error {
		rec, column := s.decode(entries, x.Own)
		times := rec.Column(column)
		for i, e := range entries {
			if t := TimeAt(times, i); t < limit || times.IsNull(i) {
				s.rows.Drop(e)
			} else {
				left = append(left, t)
			}
		}
		rec.Release()
		return nil
	})
	s.rows.Sweep()
	if x.kept = len(left); x.kept > 0 {
		slices.Sort(left)
		x.middle = left[(x.kept-1)/2]
	}
}

// decode returns the keys or the rows of entries, whichever has a column of the input, and the place of that column there.
func (s *side) decode(entries []uint32, column int) (arrow.Record, int) {
	codec, bytes, at := s.keyCodec, s.rows.Key, slices.Index(s.keys, column)
	if at < 0 {
		codec, bytes, at = s.rowCodec, s.rows.Row, slices.Index(s.cols, column)
	}
	return newRecord(codec.Schema(), codec.Decode(len(entries), func(i int) []byte { return bytes(entries[i]) }), len(entries)), at
}

// Replays implements processors.Replayer.
func (j *ExpiringJoin) Replays() bool { return false }

// Restore implements processors.Stateful.
func (j *ExpiringJoin) Restore(r io.Reader) error {
	for _, x := range j.Expiry {
		if x != nil {
			x.kept = 0
		}
	}
	return j.Join.Restore(r)
}
