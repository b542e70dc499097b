package heap

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// pastOf describes all that a store's undo records say about relation 7.
func pastOf(t *testing.T, s *Store) (lines []string) {
	snap, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Close()
	note := func(what ...any) error { lines = append(lines, fmt.Sprint(what...)); return nil }
	change := func(d Difference) error {
		return note(string(d.Key), d.Old == nil, string(d.Old), d.New == nil, string(d.New))
	}
	for seq := range snap.pos.Sequence {
		from := delta.Position{Epoch: 1, Sequence: seq}
		note(s.History(snap, 7, from, func(at delta.Position, d Difference) error { note(at); return change(d) }))
		err = errors.Join(err, snap.Changes(7, from, snap.pos, change), snap.WritesAt(7, nextPosition(from), OnlyChanged(change)))
	}
	err = errors.Join(err, snap.CheckUndo(t.Context(), 7), snap.Appends(7, func(at delta.Position, rows int64) bool { return note(at, rows) == nil }))
	if err != nil {
		t.Fatal(err)
	}
	return lines
}

// writeOverlappingRuns commits three appends. Each has three interleaved runs of keys, and then changes single keys inside and between them.
func writeOverlappingRuns(t *testing.T, s *Store, write func(*Batch, delta.RelationID, []Edit) error) {
	random := rand.New(rand.NewPCG(1, 2))
	key := func(n int) []byte { return fmt.Appendf(nil, "key-%04d", n) }
	value := func() []byte { return bytes.Repeat([]byte{'a' + byte(random.IntN(26))}, 300*random.IntN(4)) }
	for seq := range uint64(3) {
		b, err := s.Begin(delta.Position{Epoch: 1, Sequence: seq + 1})
		for run := range 3 {
			var edits []Edit
			for n := run; n < 1000; n += 4 + 4*random.IntN(2) {
				old, _, _ := b.Get(7, key(n))
				if edits = append(edits, Edit{Key: key(n), Old: old, Row: value()}); old != nil && n%7 == 0 {
					edits[len(edits)-1].Row = nil
				}
			}
			err = errors.Join(err, write(b, 7, edits))
		}
		for n := 0; n < 1000; n += 1 + random.IntN(20) {
			err = errors.Join(err, b.Edit(7, []Edit{{Key: key(n), Row: value()}}))
		}
		if err = errors.Join(err, b.Commit()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUndoBlocksEqualSingleRecords(t *testing.T) {
	erased := func(_ delta.Position, key []byte) bool {
		return bytes.HasPrefix(key, []byte("key-000")) || key[7] == '5'
	}
	run := func(batch limit.Bytes, write func(*Batch, delta.RelationID, []Edit) error) (past []string, entries int) {
		s, err := Open(Options{Dir: t.TempDir(), Batch: batch})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		writeOverlappingRuns(t, s, write)
		past = pastOf(t, s)
		s.opts.Batch = 50_000 // EraseUndo takes several batches
		if err := s.EraseUndo(7, s.Position(), erased); err != nil {
			t.Fatal(err)
		}
		it, _ := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte{spaceUndo}})
		defer it.Close()
		for it.First(); it.Valid(); it.Next() {
			if entries++; bytes.Contains(slices.Concat(it.Key(), it.Value()), []byte("key-000")) {
				t.Errorf("entry %q has an erased key", it.Key())
			}
		}
		return append(past, pastOf(t, s)...), entries
	}
	want, singles := run(0, (*Batch).Edit)
	if got, entries := run(0, (*Batch).rewrite); !slices.Equal(got, want) || entries > singles/5 {
		t.Errorf("blocks: %d lines from %d entries differ from %d lines from %d", len(got), entries, len(want), singles)
	}
	if got, _ := run(100_000, (*Batch).rewrite); !slices.Equal(got, want) {
		t.Error("batches that spill have another past")
	}
}

func FuzzUndoBlock(f *testing.F) {
	f.Add([]byte("\x02\x01\x02k\x01r\x01\x01l\x00"))
	f.Add([]byte("\x02\x01\x09k"))
	f.Fuzz(func(t *testing.T, v []byte) {
		err := eachUndo(appendUndoKey(nil, 7, delta.Position{}, nil), v, func(delta.Position, []byte, []byte) error { return nil })
		if err != nil && !errs.Is(err, errs.Corrupt) {
			t.Fatal(err)
		}
	})
}
