package heap

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
)

// An index that is filled in several batches, with an end in the middle, has each row once.
func TestFillGoesOn(t *testing.T) {
	s, err := Open(Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	const n, rel, index = 3000, 7, 8
	b, err := s.Begin(delta.Position{Sequence: 1})
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if _, _, err := b.Set(rel, fmt.Appendf(nil, "%06d", i), []byte("row")); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Commit(); err != nil {
		t.Fatal(err)
	}
	long := strings.Repeat("x", 4000) // 12 MB of entries: three batches
	seen := 0
	fill := func(stopAt int) error {
		b, err := s.Begin(delta.Position{Sequence: 2})
		if err != nil {
			t.Fatal(err)
		}
		err = b.Fill(index, rel, func(key, row []byte) ([][]byte, error) {
			if seen++; seen == stopAt {
				return nil, errors.New("the end")
			}
			return [][]byte{append([]byte(long), key...)}, nil
		})
		if err != nil {
			b.Discard()
			return err
		}
		return b.Commit()
	}
	if fill(2500) == nil {
		t.Fatal("the first attempt did not end")
	}
	if err := fill(0); err != nil {
		t.Fatal(err)
	}
	if seen >= 2500+n {
		t.Errorf("%d rows were read: the second attempt began anew", seen)
	}
	it := s.IndexScan(index, nil, nil, false)
	defer func() { _ = it.Close() }()
	got := 0
	for it.Next() {
		if want := fmt.Sprintf("%06d", got); string(it.Value()) != want {
			t.Fatalf("entry %d leads to %s", got, it.Value())
		}
		got++
	}
	if got != n {
		t.Errorf("%d entries for %d rows", got, n)
	}
}
