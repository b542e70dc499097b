package op

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// This file lets operators emit their whole current output again from their state, without their input (processors.Replayer). It also has
// the properties of a Join that a circuit asks for.

var (
	_ processors.Loader   = (*Aggregate)(nil)
	_ processors.Loader   = (*Multiplicity)(nil)
	_ processors.Replayer = (*Join)(nil)
	_ processors.Replayer = (*TopK)(nil)
	_ processors.Monotone = (*Join)(nil)
)

// replayBytes is about the size of the results that a replay computes at once.
const replayBytes = 128 << 10

// inChunks calls fn with the ids below n for which has is true, at most chunkRows at a time.
func inChunks(n int, has func(id uint32) bool, fn func(ids []uint32) error) error {
	var ids []uint32
	for id := range uint32(n) {
		if has(id) {
			ids = append(ids, id)
		}
		if len(ids) == chunkRows || len(ids) > 0 && int(id) == n-1 {
			if err := fn(ids); err != nil {
				return err
			}
			ids = ids[:0]
		}
	}
	return nil
}

// yieldAndRelease yields a batch and releases it.
func yieldAndRelease(b processors.Batch, yield func(processors.Batch) error) error {
	defer b.Release()
	return yield(b)
}

// Replays implements processors.Replayer.
func (a *Aggregate) Replays() bool { return true }

// Replay implements processors.Replayer. It forgets what was put out for some groups, and puts them out again.
func (a *Aggregate) Replay(yield func(processors.Batch) error) error {
	fitting := func(groups []uint32) int { return a.countFitting(groups, replayBytes) }
	return a.store.replay(fitting, func(groups []uint32, first bool) error {
		for _, g := range groups {
			if first && a.emitted[g] != failedResult {
				freeSpan(&a.bytes, &a.emitted[g])
			}
		}
		a.touched = append(a.touched[:0], groups...)
		out, err := a.emit()
		if err != nil {
			return err
		}
		return yieldAndRelease(out, yield)
	})
}

// Replays implements processors.Replayer.
func (m *Multiplicity) Replays() bool { return true }

// Replay implements processors.Replayer. It zeroes each row's last count, which says how often the row was emitted, and emits it again.
func (m *Multiplicity) Replay(yield func(processors.Batch) error) error {
	all := func(ids []uint32) int { return len(ids) }
	return m.store.replay(all, func(ids []uint32, first bool) error {
		for _, id := range ids {
			if first {
				m.countsOf(id)[m.spec.Inputs] = 0
			}
		}
		m.touched = append(m.touched[:0], ids...)
		return yieldAndRelease(m.emit(), yield)
	})
}

// Replays implements processors.Replayer.
func (t *TopK) Replays() bool { return true }

// Replay implements processors.Replayer.
func (t *TopK) Replay(yield func(processors.Batch) error) error {
	return inChunks(t.groups.IDs(), t.groups.Has, func(groups []uint32) error {
		for _, g := range groups {
			if !t.isLong(t.emitted[g]) {
				t.loadTopRows(g)
				t.inserted = append(t.inserted, t.old.list...)
			} else if err := t.replayLong(g); err != nil {
				return err
			}
		}
		out := t.takeOutput()
		t.dropOutput()
		t.endTick(keepEmptyGroups)
		return yieldAndRelease(out, yield)
	})
}

// Monotone implements processors.Monotone.
func (j *Join) Monotone(input int) bool {
	switch j.spec.Kind {
	case Inner, Semi:
		return true
	case Left, Anti: // A new right row retracts the output of the left rows that had no match.
		return input == 0
	}
	return false
}

// IsLinear reports whether the join is linear in exactly one input, which the arguments mark: the output is the sum of the outputs for each
// row of that input, and only grows with the other input. A recursive query needs that of the input that carries the recursion.
func (j *Join) IsLinear(left, right bool) bool {
	return left != right && (j.spec.Kind == Inner || j.spec.Kind == Semi && left)
}

// Replays implements processors.Replayer. Outer and anti joins put out rows with a null key, which they do not keep.
func (j *Join) Replays() bool { return j.spec.Kind == Inner || j.spec.Kind == Semi }

// Replay implements processors.Replayer. It joins the stored left rows with the stored right rows. A semi join emits the left rows whose
// degree, the weight of their matches, is positive.
func (j *Join) Replay(yield func(processors.Batch) error) error {
	l, r := &j.left, &j.right
	var left, right []uint32
	var weights []int64
	bytes := 0
	flush := func() (err error) {
		cols := l.rowCodec.Decode(len(left), func(i int) []byte { return l.rows.Row(left[i]) })
		if !j.isSemiOrAnti() {
			cols = append(cols, r.rowCodec.Decode(len(right), func(i int) []byte { return r.rows.Row(right[i]) })...)
		}
		out := processors.Batch{Rows: newRecord(j.outSchema, cols, len(left)), Weights: weights}
		left, right, weights, bytes = left[:0], right[:0], nil, 0
		if j.spec.Cond != nil && !j.isSemiOrAnti() {
			defer out.Release()
			if out, err = (&Filter{Keep: j.spec.Cond}).Step(context.Background(), delta.Position{}, []processors.Batch{out}); err != nil {
				return err
			}
		}
		return yieldAndRelease(out, yield)
	}
	shown := func(e uint32) bool { return l.rows.Weight(e) != 0 && (!j.isSemiOrAnti() || l.rows.Degree(e) > 0) }
	return inChunks(l.rows.Entries(), shown, func(entries []uint32) error {
		// Decoding and encoding the keys gives them the hashes that Lookup needs.
		keys := l.keyCodec.Decode(len(entries), func(i int) []byte { return l.rows.Key(entries[i]) })
		l.keyCodec.Encode(keys, 0, len(entries), &l.keyRows)
		l.ids = extend(l.ids[:0], len(entries))
		r.rows.Lookup(&l.keyRows, l.ids)
		for i, e := range entries {
			if j.isSemiOrAnti() {
				left, weights = append(left, e), append(weights, l.rows.Weight(e))
			} else if l.ids[i] != state.None {
				for p := r.rows.First(l.ids[i]); p != state.None; p = r.rows.Next(p) {
					left = append(left, e)
					right = append(right, p)
					weights = append(weights, l.rows.Weight(e)*r.rows.Weight(p))
					bytes += len(l.rows.Row(e)) + len(r.rows.Row(p))
					if bytes >= chunkBytes {
						if err := flush(); err != nil {
							return err
						}
					}
				}
			}
			if len(left) >= chunkRows || i == len(entries)-1 && len(left) > 0 {
				if err := flush(); err != nil {
					return err
				}
			}
		}
		return nil
	})
}
