package columnar

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/vfs"
)

// Flushes of wide rows do not write the earlier ones again each time, and no read gets more than a tail's worth of them at once.
func TestWideRows(t *testing.T) {
	const flushes, rows, width, tail = 64, 50, 2000, 100_000
	s := openStore(t, Options{RelationTail: tail})
	defer s.Close()
	written := map[*segment]bool{}
	for i := range flushes {
		keys := make([]string, rows)
		for k := range keys {
			keys[k] = fmt.Sprintf("%0*d", width, i*rows+k)
		}
		if err := s.Apply(at(uint64(i+1)), RelationChange{Relation: stream, Rows: record(keys, make([]int64, rows))}); err != nil {
			t.Fatal(err)
		}
		if err := s.Flush(); err != nil {
			t.Fatal(err)
		}
		segments := s.apply.relations[stream].segments
		if written[segments[len(segments)-1].segment] = true; len(segments) > 8 {
			t.Fatalf("%d segments after %d flushes", len(segments), i+1)
		}
	}
	var total, read int64
	for g := range written {
		total += g.rows
	}
	if total > 5*flushes*rows {
		t.Errorf("%d rows were written for %d", total, flushes*rows)
	}
	snap, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Close()
	r, _ := snap.Relation(stream)
	err = r.Read(t.Context(), nil, func(rec arrow.Record) error {
		if read += rec.NumRows(); recordBytes(rec) > tail+2*width {
			return fmt.Errorf("a record of %d bytes", recordBytes(rec))
		}
		return nil
	})
	if err != nil || read != flushes*rows {
		t.Fatalf("%d rows, %v", read, err)
	}
}

// heapAtReads notes the largest live heap at the reads of segments.
type heapAtReads struct {
	vfs.FS
	peak *int64
}

func (h heapAtReads) Open(name string, options ...pebblevfs.OpenOption) (vfs.File, error) {
	f, err := h.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return heapAtRead{f, h.peak}, nil
}

type heapAtRead struct {
	vfs.File
	peak *int64
}

func (h heapAtRead) ReadAt(p []byte, offset int64) (int, error) {
	*h.peak = max(*h.peak, liveHeap())
	return h.File.ReadAt(p, offset)
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// The few rows that a flush copies from a segment do not keep the dead rows around them in memory.
func TestFoldingHoldsNoDeadRows(t *testing.T) {
	const rows, width, tail = 1000, 64_000, 2 << 20
	for name, lives := range map[string]func(row int) bool{
		"none":             func(int) bool { return false },
		"one in a group":   func(row int) bool { return row%40 == 0 },
		"some in a group":  func(row int) bool { return row%15 == 0 },
		"the last of them": func(row int) bool { return row == rows-1 },
	} {
		t.Run(name, func(t *testing.T) {
			var peak int64
			s := openStore(t, Options{FS: heapAtReads{vfs.NewMem(), &peak}, RelationTail: tail})
			defer s.Close()
			var texts, kept []string
			var keys, deletes [][]byte
			for i := range rows {
				texts, keys = append(texts, fmt.Sprintf("%0*d", width, i)), append(keys, fmt.Append(nil, i))
				if lives(i) {
					kept = append(kept, texts[i])
				} else {
					deletes = append(deletes, keys[i])
				}
			}
			err := errors.Join(s.Apply(at(1), RelationChange{Relation: keyed, Rows: record(texts, make([]int64, rows)), Keys: keys}), s.Flush(),
				s.Apply(at(2), RelationChange{Relation: keyed, Rows: record([]string{"new"}, []int64{0}), Keys: [][]byte{[]byte("new")}, Deletes: deletes}))
			before := liveHeap()
			peak = 0
			snap := snapshotOf(t, s, err, s.Flush())
			if peak-before > rows*width/3 {
				t.Errorf("the heap grew by %d bytes", peak-before)
			}
			if got, _ := rowsOf(t, snap, keyed); !slices.Equal(got, append(kept, "new")) {
				t.Errorf("%d rows, which are not the %d living ones", len(got), len(kept)+1)
			}
		})
	}
}

// None of many equal relations has a large tail, yet all together must keep their budget, without rewriting their files at each flush.
func TestManyRelationsShareTheBudgetOfTails(t *testing.T) {
	const relations, rounds, width, budget = 20, 150, 2000, 60_000
	s := openStore(t, Options{FS: vfs.NewMem(), RelationTail: 1 << 20, AllTails: budget})
	defer s.Close()
	written, rows := map[*segment]bool{}, int64(0)
	for i := range relations * rounds {
		id := delta.RelationID(100 + i%relations)
		change := RelationChange{Relation: id, Rows: record([]string{fmt.Sprintf("%0*d", width, i)}, []int64{0})}
		if err := s.Apply(at(uint64(i+1)), change); err != nil {
			t.Fatal(err)
		}
		if s.apply.memory >= 2*budget {
			t.Fatalf("the tails take %d bytes after %d rows", s.apply.memory, i+1)
		}
		for _, g := range s.apply.relations[id].segments {
			if !written[g.segment] {
				written[g.segment] = true
				rows += g.rows
			}
		}
	}
	if rows > 6*relations*rounds {
		t.Errorf("%d rows were written for %d", rows, relations*rounds)
	}
}

func TestWideColumnEndsItsRowGroup(t *testing.T) {
	const rows, width = 300, 64 << 10
	s := openStore(t, Options{})
	defer s.Close()
	keys := make([]string, rows)
	for k := range keys {
		keys[k] = fmt.Sprintf("%0*d", width, k)
	}
	if err := errors.Join(s.Apply(at(1), RelationChange{Relation: stream, Rows: record(keys, make([]int64, rows))}), s.Flush()); err != nil {
		t.Fatal(err)
	}
	var read int64
	g := s.apply.relations[stream].segments[0].segment
	err := s.readSegment(g, columnIndexes(g.schema), func(_ int64, rec arrow.Record) error {
		read += rec.NumRows()
		if size := arrayBytes(rec.Column(0)); size > maxChunkBytes+2*width {
			return fmt.Errorf("a column of %d bytes", size)
		}
		return nil
	})
	if err != nil || read != rows {
		t.Fatalf("%d rows, %v", read, err)
	}
}

// A merge holds up every flush, and so the ticks of all relations. A segment's file may be small although its rows are large.
func TestSegmentsOfCompressibleRowsAreNotMergedWithoutBound(t *testing.T) {
	const flushes, rows, width = 16, 100, 200_000
	s := openStore(t, Options{})
	defer s.Close()
	keys := slices.Repeat([]string{strings.Repeat("x", width)}, rows)
	for i := range flushes + 1 {
		if i == flushes {
			keys = []string{"a narrow row says nothing about the earlier ones"}
		}
		change := RelationChange{Relation: stream, Rows: record(keys, make([]int64, len(keys)))}
		if err := errors.Join(s.Apply(at(uint64(i+1)), change), s.Flush()); err != nil {
			t.Fatal(err)
		}
		for _, g := range s.apply.relations[stream].segments {
			if g.rows*width > 150<<20 {
				t.Fatalf("flush %d has written %d rows", i, g.rows)
			}
		}
	}
}
