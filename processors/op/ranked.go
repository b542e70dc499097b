package op

import (
	"bytes"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"
)

// Ranked is an aggregate that reads only a few values of a group, by their ranks, as a percentile does.
type Ranked struct {
	// Cursors is the number of ranks that Result reads.
	Cursors int
	// Result appends the result of a group of n values to b. at moves a cursor to a rank, counted from 0, and returns the value at that
	// rank, which is valid until the next call.
	Result func(b array.Builder, n int64, at func(cursor int, rank int64) []byte) error
}

// rankedFold is the accumulator of a Ranked call. It stores the position of each cursor between steps, so a change costs only the values
// that the cursor moves over, and not the whole group.
//
// A group's values are in an ordered multiset. Its int64 words of state are that multiset's root, the number of its values, and for each
// cursor the number of values before it. A cursor is stored as one more key of the multiset: progressTag, the cursor's index, and the key
// of the value that it points to. A cursor without such a key is before all values. The key of a value begins with valueTag, which
// sorts after progressTag.
type rankedFold struct {
	fold
	*Ranked
	key     []byte
	cursors [][]byte
}

const (
	totalWord = 1 + iota
	firstCursorWord
	// cursorHead is the length of the tag and the index with which a cursor's key begins.
	cursorHead = 2
)

func (f *rankedFold) words() int { return firstCursorWord + f.Cursors }

// readCursors sets f.cursors to the keys of a group's cursors. A cursor that is not stored gets an empty key.
func (f *rankedFold) readCursors(root uint32) {
	f.cursors = extend(f.cursors, f.Cursors)
	for i := range f.cursors {
		f.cursors[i] = f.cursors[i][:0]
	}
	f.values.Ascend(root, func(n uint32, _ int64) bool {
		if f.key = f.values.AppendKey(f.key[:0], n); f.key[0] != progressTag {
			return false
		}
		f.cursors[f.key[1]] = append(f.cursors[f.key[1]], f.key...)
		return int(f.key[1]) < f.Cursors-1
	})
}

func (f *rankedFold) add(s *accumulatorState, groups []uint32, col arrow.Array, from int, weights []int64) error {
	read := -1 // the group whose cursors are in f.cursors
	for i, g := range groups {
		words, w := s.ofGroup(g), int64(1)
		if weights != nil {
			w = weights[i]
		}
		if w == 0 {
			continue
		}
		if read != int(g) {
			f.readCursors(uint32(words[0]))
			read = int(g)
		}
		f.key = append(append(f.key[:0], valueTag), stringAt(col, from+i)...)
		for k, cursor := range f.cursors {
			if len(cursor) > 0 && bytes.Compare(f.key, cursor[cursorHead:]) < 0 {
				words[firstCursorWord+k] += w
			}
		}
		words[0] = int64(f.values.Add(uint32(words[0]), f.key, w))
		words[totalWord] += w
	}
	return nil
}

func (f *rankedFold) result(s *accumulatorState, groups []uint32) (arrow.Array, error) {
	b := array.NewBuilder(memory.DefaultAllocator, f.typ)
	defer b.Release()
	for _, g := range groups {
		words := s.ofGroup(g)
		f.readCursors(uint32(words[0]))
		if err := f.Result(b, words[totalWord], func(cursor int, rank int64) []byte { return f.move(words, cursor, rank) }); err != nil {
			return nil, err
		}
	}
	return b.NewArray(), nil
}

// move moves a cursor to the value with a rank, and returns that value.
func (f *rankedFold) move(words []int64, cursor int, rank int64) []byte {
	root, before, old := uint32(words[0]), &words[firstCursorWord+cursor], f.cursors[cursor]
	from := []byte{valueTag}
	if len(old) > 0 {
		from = old[cursorHead:]
	}
	f.key = append(f.key[:0], progressTag, byte(cursor))
	if rank >= *before {
		for value, count := range f.values.Scan(root, from) {
			f.key = append(f.key[:cursorHead], value...)
			if *before+count > rank {
				break
			}
			*before += count
		}
	} else {
		for value, count := range f.values.ScanBelow(root, from) {
			f.key = append(f.key[:cursorHead], value...)
			*before -= count
			if *before <= rank {
				break
			}
		}
	}
	if !bytes.Equal(f.key, old) {
		if len(old) > 0 {
			root = f.values.Add(root, old, -1)
		}
		words[0] = int64(f.values.Add(root, f.key, 1))
		f.cursors[cursor] = append(old[:0], f.key...)
	}
	return f.key[cursorHead+1:] // The value follows its valueTag.
}
