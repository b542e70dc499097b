package heap

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
)

// Edit, Rewrite and Stage leave the same rows, statistics and changes, also in a batch that outgrows memory.
func TestEditsAgree(t *testing.T) {
	s, err := Open(Options{Dir: t.TempDir(), Batch: 4000})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	const edited, rewritten, staged = 1, 2, 3
	changes := func(rel delta.RelationID, from delta.Position) string {
		text := fmt.Sprint(s.Stats(rel))
		if err := s.Changes(rel, from, s.Position(), func(d Difference) error { text += fmt.Sprint(d); return nil }); err != nil {
			t.Fatal(err)
		}
		return text
	}
	random, model := rand.New(rand.NewPCG(1, 2)), make([][]byte, 100)
	for round := range 12 {
		from := s.Position()
		b, err := s.Begin(nextPosition(from))
		for range 1 + round%2 {
			var edits []Edit
			for i := 0; i < len(model); i += 1 + random.IntN(1+round) {
				e := Edit{Key: []byte{byte(i)}, Old: model[i]}
				if n := random.IntN(4); n > 0 {
					e.Row = bytes.Repeat([]byte{byte(round)}, n)
				}
				edits, model[i] = append(edits, e), e.Row
			}
			err = errors.Join(err, b.Edit(edited, edits), rewriteInPieces(b, rewritten, edits, random), s.Stage(staged, nextPosition(delta.Position{}), edits))
		}
		if err = errors.Join(err, b.Commit()); err != nil {
			t.Fatal(err)
		}
		for rel, from := range map[delta.RelationID]delta.Position{rewritten: from, staged: {}} {
			if got, want := changes(rel, from), changes(edited, from); got != want {
				t.Fatalf("round %d, relation %d: %s, want %s", round, rel, got, want)
			}
		}
	}
	if err := s.UnstageAll(); err != nil || changes(staged, delta.Position{}) != "{0 0}" {
		t.Errorf("staged rows stay: %v", err)
	}
}

// rewriteInPieces passes edits to Rewrite in pieces of a random length.
func rewriteInPieces(b *Batch, rel delta.RelationID, edits []Edit, random *rand.Rand) (err error) {
	for piece := range slices.Chunk(edits, 1<<random.IntN(9)) {
		err = errors.Join(err, b.Rewrite(rel, piece))
	}
	return err
}

// Edit reads each old row by itself, and puts each new row into the overlay.
func TestAscendingPiecesAreWrittenAsRuns(t *testing.T) {
	s, err := Open(Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	b, err := s.Begin(nextPosition(s.Position()))
	defer b.Discard()
	for key := range byte(3) {
		err = errors.Join(err, b.Rewrite(1, []Edit{{Key: []byte{key}, Weight: 1}}))
	}
	if err != nil || len(b.overlay) > 0 {
		t.Errorf("%d rows are in the overlay: %v", len(b.overlay), err)
	}
	// A piece must see what another kind of write has put above the last piece.
	err = errors.Join(b.Edit(1, []Edit{{Key: []byte{9}, Weight: 1}}), b.Rewrite(1, []Edit{{Key: []byte{9}, Weight: 1}}))
	if before, _, _ := b.AddWeight(1, []byte{9}, nil, 0); before != 2 {
		t.Errorf("the row has the weight %d: %v", before, err)
	}
}

// Rewrite of counted rows equals Edit, in the store and as the batch itself reads it.
func TestRewriteOfCountedRows(t *testing.T) {
	for _, o := range []Options{{Batch: 3000}, {}, {Rows: 1 << 20}} {
		o.Dir = t.TempDir()
		s, err := Open(o)
		if err != nil {
			t.Fatal(err)
		}
		random := rand.New(rand.NewPCG(1, 2))
		for round := range 24 {
			rewriteCounted(t, s, random, round)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func rewriteCounted(t *testing.T, s *Store, random *rand.Rand, round int) {
	const edited, rewritten, keys = 1, 2, 200
	same := func(what string, read func(rel delta.RelationID) string) {
		if got, want := read(rewritten), read(edited); got != want {
			t.Fatalf("round %d, %s: %s, want %s", round, what, got, want)
		}
	}
	from := s.Position()
	b, err := s.Begin(nextPosition(from))
	for range 1 + round%3/2 {
		var edits []Edit
		for i := random.IntN(keys / 2); i < keys; i += 1 + random.IntN(1+round) {
			edits = append(edits, Edit{Key: []byte{byte(i)}, Weight: []int64{-1, 1, 1, 200}[random.IntN(4)]})
		}
		err = errors.Join(err, rewriteInPieces(b, rewritten, edits, random), b.Edit(edited, edits))
	}
	gets := func(get func(delta.RelationID, []byte) ([]byte, bool, error)) func(delta.RelationID) string {
		return func(rel delta.RelationID) (text string) {
			for i := range keys {
				text += fmt.Sprint(get(rel, []byte{byte(i)}))
			}
			return text
		}
	}
	switch round % 4 {
	case 0:
		same("rows in the batch", gets(b.Get))
	case 1:
		same("scan of the batch", func(rel delta.RelationID) (text string) {
			it := b.Scan(rel, nil, nil, false)
			for it.Next() {
				text += fmt.Sprint(it.Key(), it.Value())
			}
			return text + fmt.Sprint(it.Err(), it.Close())
		})
	}
	if err = errors.Join(err, b.Commit()); err == nil && round%5 == 4 {
		err = s.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	same("rows", gets(s.Get))
	same("changes", func(rel delta.RelationID) (text string) {
		err := s.Changes(rel, from, s.Position(), func(d Difference) error { text += fmt.Sprint(d); return nil })
		return text + fmt.Sprint(s.Stats(rel), err)
	})
}

// A subscriber asks for the changes of its relation at every version, whichever relation was written.
func TestChangesOfAnIdleRelationReadNothing(t *testing.T) {
	const idle, busy = 1, 2
	o := Options{Dir: t.TempDir()}
	var first delta.Position
	for round, rels := range [][]delta.RelationID{{idle, busy}, {busy, busy}} {
		s, err := Open(o)
		for _, rel := range rels {
			if err != nil {
				t.Fatal(err)
			}
			b, _ := s.Begin(nextPosition(s.Position()))
			err = errors.Join(b.Edit(rel, []Edit{{Key: []byte("k"), Weight: 1}}), b.Commit())
			first = cmp.Or(first, s.Position())
		}
		changes := func(rel delta.RelationID, from delta.Position) (n int) {
			err = errors.Join(err, s.Changes(rel, from, s.Position(), func(Difference) error { n++; return nil }))
			return n
		}
		before := s.Position()
		before.Sequence--
		if changes(idle, delta.Position{}) != 1 || changes(idle, first) != 0 || changes(busy, before) != 1 {
			t.Errorf("start %d: wrong changes", round)
		}
		if n := testing.AllocsPerRun(10, func() { changes(idle, before) }); n > 1 {
			t.Errorf("start %d: %v allocations", round, n)
		}
		if err = errors.Join(err, s.Close()); err != nil {
			t.Fatal(err)
		}
	}
}
