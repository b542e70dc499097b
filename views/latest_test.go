package views_test

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views"
)

type version struct {
	seq  uint64
	open *atomic.Int64
}

func (v version) Position() delta.Position { return delta.Position{Epoch: 1, Sequence: v.seq} }
func (v version) Close() error             { v.open.Add(-1); return nil }

func TestLatest(t *testing.T) {
	var l views.Latest[version]
	var open atomic.Int64
	publish := func(seq uint64) {
		open.Add(1)
		h := l.Prepare(version{seq, &open}, nil)
		if err := errors.Join(l.Publish(h, true), h.Release()); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Millisecond)
	defer cancel()
	if _, err := l.Acquire(ctx, delta.Position{}); !errs.Is(err, errs.Canceled) {
		t.Fatalf("before the first version: %v", err)
	}
	publish(1)
	one, err := l.Acquire(context.Background(), delta.Position{Epoch: 1, Sequence: 1})
	if err != nil || one.Value.seq != 1 {
		t.Fatal(one, err)
	}
	got := make(chan *views.Held[version])
	for range 3 {
		go func() {
			h, err := l.Acquire(context.Background(), delta.Position{Epoch: 1, Sequence: 3})
			if err != nil {
				t.Error(err)
			}
			got <- h
		}()
	}
	publish(2)
	if open.Load() != 2 {
		t.Fatalf("%d versions open, want the held and the newest", open.Load())
	}
	publish(3)
	for range 3 {
		h := <-got
		if h.Value.seq != 3 {
			t.Fatal(h.Value.seq)
		}
		h.Retain().Release()
		h.Release()
	}
	one.Release()
	if open.Load() != 1 {
		t.Fatalf("%d versions open, want the newest", open.Load())
	}
	waiting := make(chan error)
	go func() {
		_, err := l.Acquire(context.Background(), delta.Position{Epoch: 9})
		waiting <- err
	}()
	l.Close()
	if err := <-waiting; !errs.Is(err, errs.Unavailable) {
		t.Fatalf("after Close: %v", err)
	}
	publish(4)
	if open.Load() != 0 {
		t.Fatalf("%d versions open after Close", open.Load())
	}
}

func TestReadersWaitOnlyForTheirViews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l views.Latest[version]
		var open atomic.Int64
		publish := func(seq uint64, shared bool, missing ...delta.RelationID) *views.Held[version] {
			open.Add(1)
			set := map[delta.RelationID]struct{}{}
			for _, id := range missing {
				set[id] = struct{}{}
			}
			h := l.Prepare(version{seq, &open}, set)
			if err := l.Publish(h, shared); err != nil {
				t.Fatal(err)
			}
			return h
		}
		got := map[string]uint64{}
		var mu sync.Mutex
		ask := func(name string, seq uint64, n views.Need) {
			n.At = version{seq: seq}.Position()
			go func() {
				if h, err := l.AcquireFor(t.Context(), n); err == nil {
					mu.Lock()
					defer mu.Unlock()
					got[name] = h.Value.seq
					_ = h.Release()
				}
			}()
		}
		expect := func(want map[string]uint64) {
			t.Helper()
			synctest.Wait()
			if !maps.Equal(got, want) {
				t.Fatalf("served %v, want %v", got, want)
			}
			clear(got)
		}
		first, second, third := publish(1, true), publish(2, true, 7, 8), publish(3, false, 7, 8)
		ask("tables", 2, views.Need{})
		ask("old", 1, views.Need{Views: []delta.RelationID{7}})
		ask("seven", 2, views.Need{Views: []delta.RelationID{7}})
		ask("both", 2, views.Need{Views: []delta.RelationID{7, 8}})
		ask("all", 3, views.Need{All: true})
		synctest.Wait()
		if l.IsSharedAwaited() {
			t.Error("readers of any version count as waiting for a shared one")
		}
		ask("shared", 2, views.Need{Shared: true})
		expect(map[string]uint64{"tables": 3, "old": 1, "shared": 2})
		wasAwaited := l.IsSharedAwaited()
		time.Sleep(time.Second)
		if !wasAwaited || l.IsSharedAwaited() {
			t.Error("a reader of shared versions does not count for one second")
		}
		if l.IsExpected() {
			t.Error("readers that wait for views count as waiting for the next version")
		}
		second.Arrive(7)
		expect(map[string]uint64{"seven": 2})
		third.Arrive(7)
		second.Arrive(8)
		expect(map[string]uint64{"both": 2})
		third.Arrive(8)
		ask("next", 4, views.Need{})
		expect(map[string]uint64{"all": 3})
		if !l.IsExpected() {
			t.Error("a reader of the next version is not counted")
		}
		if err := errors.Join(first.Release(), second.Release(), third.Release(), l.Close()); err != nil || open.Load() != 0 || first.TryRetain() {
			t.Errorf("%d versions are open: %v", open.Load(), err)
		}
	})
}

func TestExemptViewsPassAVersionThatIsOnlyKept(t *testing.T) {
	const slow, quick = 7, 8
	l := views.Latest[version]{Keep: time.Hour}
	var all []*views.Held[version]
	for seq := range uint64(3) {
		h := l.Prepare(version{seq, new(atomic.Int64)}, map[delta.RelationID]struct{}{slow: {}})
		if err := errors.Join(l.Publish(h, true, slow), h.Release()); err != nil {
			t.Fatal(err)
		}
		all = append(all, h)
	}
	kept, read, newest := all[0], all[1].Retain(), all[2]
	if !kept.TrySkip() || read.TrySkip() || newest.TrySkip() || !kept.Retain().TrySkip() {
		t.Fatal("only the first version may be passed, and a later hold must not change that")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := kept.Await(ctx, slow); err == nil || ctx.Err() != nil || kept.Await(ctx, quick) != nil {
		t.Errorf("only the reader of the view that has passed must fail, and at once: %v", err)
	}
}
