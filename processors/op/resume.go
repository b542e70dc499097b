package op

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/processors"
)

// ResumeFunc computes an aggregate from a group's sorted values, like a FoldFunc, but can continue from a saved state. from is nil at the
// start, and to is the state after the values that each yields. With a nil builder it computes no result.
type ResumeFunc func(b array.Builder, from []byte, each func(f func(value []byte, count int64) bool)) (to []byte, err error)

// resumingFold computes an aggregate over a group's sorted values (it folds them), and saves its progress, so that values which sort after
// all folded values cost only themselves. After any other change, the group is folded again from the start.
//
// A group's progress is one more key of its multiset, so checkpoints and eviction carry it along. That key consists of progressTag, the
// length of the last folded key in four bytes, that key, and the state.
type resumingFold struct {
	fold
	resume ResumeFunc
	// inOrder is Call.InOrder. The folded values are then dropped, and the last folded key is a bare valueTag, which precedes all values.
	inOrder    bool
	key, first []byte
	// failing has the groups that foldSortedValues has failed on. They keep their values, and their result reports the error.
	failing map[uint32]bool
}

// The first byte of a key in a group's multiset tells saved progress from a value.
const (
	progressTag = iota
	valueTag
)

// progress returns the last folded key of a group and the state after it, or nil. It leaves the key that holds them in f.first.
func (f *resumingFold) progress(root uint32) (last, folded []byte) {
	var ok bool
	if f.first, ok = f.values.First(root, f.first[:0]); !ok || f.first[0] != progressTag {
		return nil, nil
	}
	const head = 1 + 4 // the tag and the length
	end := head + binary.BigEndian.Uint32(f.first[1:])
	return f.first[head:end], f.first[end:]
}

func (f *resumingFold) add(s *accumulatorState, groups []uint32, col arrow.Array, from int, weights []int64) error {
	for i, g := range groups {
		root, w := uint32(s.ofGroup(g)[0]), int64(1)
		if weights != nil {
			w = weights[i]
		}
		if w == 0 {
			continue
		}
		f.key = append(append(f.key[:0], valueTag), stringAt(col, from+i)...)
		if last, _ := f.progress(root); bytes.Compare(f.key, last) <= 0 {
			root = f.values.Add(root, f.first, -1) // The change is among the folded values, so the saved progress is discarded.
		}
		s.ofGroup(g)[0] = int64(f.values.Add(root, f.key, w))
	}
	return nil
}

func (f *resumingFold) result(s *accumulatorState, groups []uint32) (arrow.Array, error) {
	b := array.NewBuilder(memory.DefaultAllocator, f.typ)
	defer b.Release()
	clear(f.failing)
	for _, g := range groups {
		if err := f.advance(s, g, b); err != nil {
			return nil, err
		}
	}
	return b.NewArray(), nil
}

// advance folds the new values of a group, and appends its result to b unless that is nil.
func (f *resumingFold) advance(s *accumulatorState, g uint32, b array.Builder) error {
	root := uint32(s.ofGroup(g)[0])
	last, folded := f.progress(root)
	f.key = f.key[:0]
	folded, err := f.resume(b, folded, func(yield func([]byte, int64) bool) {
		// Appending a zero gives the least key after last. f.key ends up as the last key that was folded.
		for key, count := range f.values.Scan(root, append(slices.Clip(last), 0)) {
			f.key = append(f.key[:0], key...)
			if !yield(key[1:], count) {
				return
			}
		}
	})
	if err != nil {
		return err
	}
	if len(f.key) == 0 {
		return nil
	}
	if f.inOrder {
		f.drop(s.ofGroup(g))
		root, f.key = 0, f.key[:1]
	} else if last != nil {
		root = f.values.Add(root, f.first, -1)
	}
	head := binary.BigEndian.AppendUint32([]byte{progressTag}, uint32(len(f.key)))
	s.ofGroup(g)[0] = int64(f.values.Add(root, slices.Concat(head, f.key, folded), 1))
	return nil
}

// foldSortedValues adds the values of the last chunk of input to the saved state of each aggregate whose values arrive sorted
// (Call.InOrder), and drops them, so that a backfill or a large change never stores more than one chunk's values.
func (a *Aggregate) foldSortedValues() error {
	for i, acc := range a.accs {
		f, ok := acc.(*resumingFold)
		if !ok || !f.inOrder {
			continue
		}
		for _, g := range slices.Compact(slices.Sorted(slices.Values(a.ids))) {
			if f.failing[g] {
				continue
			}
			err := f.advance(&a.states[i], g, nil)
			if processors.DataError(err) != nil {
				f.failing[g] = true
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}
