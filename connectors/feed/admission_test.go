package feed

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// readers counts the circuits that have fetched a row, and those that have begun to work on it. The work takes a minute.
type readers struct{ fetched, working atomic.Int64 }

func startReaders(ctx context.Context, a *admission, id delta.RelationID, count, width int) *readers {
	r, one := &readers{}, row.Row{row.NewText(strings.Repeat("x", width))}
	read := func(fn visitor) error {
		r.fetched.Add(1)
		time.Sleep(time.Millisecond)
		return fn(origin{}, nil, one)
	}
	for range count {
		go func() {
			s := Stored{reader{rel: &catalog.Relation{ID: id}}, &Permit{admission: a}}
			defer s.permit.Release()
			_ = s.visit(ctx, read, func(origin, row.Row, row.Row) error {
				r.working.Add(1)
				time.Sleep(time.Minute)
				return nil
			})
		}()
	}
	time.Sleep(time.Second / 2)
	return r
}

func TestReadsOfWideRowsWaitBeforeTheyFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdmission(8 * limit.MiB)
		wide := startReaders(t.Context(), a, 1, 40, 4<<20)
		ctx, cancel := context.WithCancel(t.Context())
		canceled := startReaders(ctx, a, 2, 40, 4<<20)
		narrow := startReaders(t.Context(), a, 3, 40, 100)
		time.Sleep(2 * widthLifetime)
		late := startReaders(t.Context(), a, 1, 40, 4<<20)
		if fetched, working := wide.fetched.Load()+late.fetched.Load(), wide.working.Load(); fetched > leastRelationTurns || working != 1 {
			t.Errorf("%d reads have a wide row, and %d work on it", fetched, working)
		}
		if n := narrow.working.Load(); n != 40 {
			t.Errorf("%d of 40 reads of another relation's ordinary rows have begun", n)
		}
		cancel()
		time.Sleep(3 * time.Hour)
		if done := wide.working.Load() + late.working.Load(); done != 80 || canceled.working.Load() != 0 {
			t.Errorf("%d of 80 reads are done, and %d canceled ones", done, canceled.working.Load())
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		if len(a.mu.relations) > 0 || !a.room.TryAcquire(int64(a.size)) {
			t.Error("the reads have not returned all that they held")
		}
	})
}

func TestRelationsWithWideRowsAlternate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdmission(8 * limit.MiB)
		startReaders(t.Context(), a, 1, 40, 4<<20)
		other := startReaders(t.Context(), a, 2, 1, 4<<20)
		time.Sleep(3 * time.Minute)
		if other.working.Load() == 0 {
			t.Error("a read waits for all reads of another relation")
		}
		time.Sleep(time.Hour)
	})
}
