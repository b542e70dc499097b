package heap

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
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
		b, err := s.Begin(after(from))
		for range 1 + round%2 {
			var edits []Edit
			for i := 0; i < len(model); i += 1 + random.IntN(1+round) {
				e := Edit{Key: []byte{byte(i)}, Old: model[i]}
				if n := random.IntN(4); n > 0 {
					e.Row = bytes.Repeat([]byte{byte(round)}, n)
				}
				edits, model[i] = append(edits, e), e.Row
			}
			err = errors.Join(err, b.Edit(edited, edits), b.Rewrite(rewritten, edits), s.Stage(staged, after(delta.Position{}), edits))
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
