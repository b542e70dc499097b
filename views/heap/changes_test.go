package heap

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
)

// describe returns all that a store knows of relation 7 and of its past.
func describe(t *testing.T, s *Store, since delta.Position) string {
	snap, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Close()
	text := fmt.Appendln(nil, s.Stats(7), snap.Position())
	err = s.History(snap, 7, since, func(at delta.Position, d Difference) error {
		row, _, err := s.Get(7, d.Key)
		text = fmt.Appendf(text, "%v %q %q\n", at, d, row)
		return err
	})
	it := snap.Scan(7, nil, nil, false)
	for it.Next() {
		text = append(append(text, it.Key()...), it.Value()...)
	}
	if err = cmp.Or(err, it.Close()); err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func setOrDelete(b *Batch, e Edit) (old []byte, err error) {
	if e.Row == nil {
		old, _, err = b.Delete(7, e.Key)
	} else {
		old, _, err = b.Set(7, e.Key, e.Row)
	}
	return old, err
}

func writeRun(b *Batch, rel delta.RelationID, run *Run, maxOld int) (edits []Edit, err error) {
	err = b.Write(rel, run, maxOld, func(part []Edit) error {
		edits = append(edits, part...)
		return nil
	})
	return edits, err
}

// Runs leave the same rows, statistics and history as single writes, also when both are mixed in one batch, when the batch spills, and when
// a run is written in parts.
func TestRunsEqualSingleWrites(t *testing.T) {
	singly, commitSingly := cachedStore(t)
	sorted, commitSorted := cachedStore(t)
	random := rand.New(rand.NewPCG(3, 5))
	for round := range 60 {
		since, keys := sorted.Position(), []int{5, 200, 5000}[round%3]
		if sorted.opts.Batch = limit.MiB; round%10 == 9 {
			sorted.opts.Batch = limit.KiB
		}
		commitSingly(func(model *Batch) error {
			commitSorted(func(b *Batch) (err error) {
				for range 1 + random.IntN(4) {
					var run Run
					var olds [][]byte
					inRun := random.IntN(4) > 0
					for range random.IntN(150) {
						if random.IntN(30) == 0 {
							err = cmp.Or(err, model.Advance(nextPosition(b.pos)), b.Advance(nextPosition(b.pos)))
						}
						n := random.IntN(keys)
						e := Edit{Key: fmt.Appendf(nil, "key %d and a long middle %d", n%3, n)}
						if random.IntN(4) > 0 {
							e.Row = fmt.Append(nil, random.IntN(1000))
						}
						old, failed := setOrDelete(model, e)
						if known := random.IntN(3) == 0; !inRun {
							_, failed = setOrDelete(b, e)
						} else if olds = append(olds, old); known {
							run.Add(b.pos, Edit{Key: e.Key, Row: e.Row, Old: old}, true)
						} else {
							run.Add(b.pos, e, false)
						}
						err = cmp.Or(err, failed)
					}
					edits, failed := writeRun(b, 7, &run, []int{0, 40, math.MaxInt}[random.IntN(3)])
					err = cmp.Or(err, failed)
					if !slices.EqualFunc(edits, olds, func(e Edit, old []byte) bool { return bytes.Equal(e.Old, old) }) {
						return fmt.Errorf("round %d: the old rows differ (%v)", round, err)
					}
				}
				return err
			})
			return nil
		})
		if got, want := describe(t, sorted, since), describe(t, singly, since); got != want {
			t.Fatalf("round %d: runs leave\n%.2000s\nand single writes\n%.2000s", round, got, want)
		}
	}
}

// A large relation's rows share no file with its undo records, so a compaction of new rows leaves the older undo records alone.
func TestLargeRelationsHaveTheirOwnFiles(t *testing.T) {
	s, commit := cachedStore(t)
	commit(func(b *Batch) error {
		_, _, err := b.Set(7, []byte("k"), make([]byte, minDedicatedFileBytes))
		return err
	})
	commit(func(b *Batch) error { _, _, err := b.Set(7, []byte("l"), []byte("small")); return err })
	err := s.Flush()
	levels, _ := s.db.SSTables()
	for _, file := range slices.Concat(levels...) {
		if first, last := file.Smallest.UserKey, file.Largest.UserKey; err != nil || first[0] != last[0] {
			t.Errorf("a file runs from %q to %q (%v)", first, last, err)
		}
	}
}

func TestVerifyOldFindsAWrongRow(t *testing.T) {
	s, commit := cachedStore(t)
	s.opts.VerifyOld = true
	commit(func(b *Batch) error {
		var run Run
		run.Add(b.pos, Edit{Key: []byte("a"), Old: []byte("never stored")}, true)
		if _, err := writeRun(b, 7, &run, math.MaxInt); err == nil {
			t.Error("the run was written")
		}
		return nil
	})
}
