package exec

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// A rowSet on disk agrees with a map, stays within its memory, and gives back all that it took.
func TestRowSetOnDisk(t *testing.T) {
	s := &shared{ctx: t.Context(), budget: 8 << 10, spill: Spill{Dir: t.TempDir(), Total: new(atomic.Int64)}}
	set, model := newRowSet(s, []row.Type{row.T(row.Int8)}), map[int64]bool{}
	random := rand.New(rand.NewPCG(1, 0))
	for range 40_000 {
		n := random.Int64N(30_000)
		r := row.Row{row.NewInt(n)}
		if has, err := set.has(r); err != nil || has != model[n] {
			t.Fatalf("has(%d) = %v, %v", n, has, err)
		}
		model[n] = true
		if err := set.add(r); err != nil || set.rows.count != len(model) {
			t.Fatalf("%d rows, want %d: %v", set.rows.count, len(model), err)
		}
	}
	if pages := len(set.rows.disk.pages); s.spillable > 2*s.budget || pages > leastPages {
		t.Errorf("%d bytes and %d pages are in memory", s.spillable, pages)
	}
	if set.close(); s.spillable != 0 || len(s.files) != 0 || s.spill.Total.Load() != 0 {
		t.Errorf("%d bytes of memory and %d bytes in %d files are left", s.spillable, s.spill.Total.Load(), len(s.files))
	}
}

// The files of other statements count against the disk's free space.
func TestSpillLeavesDiskFree(t *testing.T) {
	var others atomic.Int64
	others.Store(1 << 60)
	s := NewSpool(1, Spill{Dir: t.TempDir(), Total: &others})
	defer s.Close()
	var err error
	for range 3 * pageRows {
		err = s.Add(row.Row{row.Null})
	}
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.State != "53100" {
		t.Errorf("got %v, want 53100", err)
	}
}
