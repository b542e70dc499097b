package maintain

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/version"
)

const loadedStream, loadedView delta.RelationID = 1, 2

// loaded is a scheduler with one view, whose steps are slow and take no time.
type loaded struct {
	*scheduler
	steps int
}

func newLoaded() *loaded {
	o := &options{}
	o.LargeTick, o.Versions = 100, &views.Latest[*version.Version]{}
	o.Changes = &changes.Buffer{}
	s := newScheduler(o)
	s.mu.newest = &frame{}
	k := &task{longSteps: 2, isRecomputed: true}
	s.mu.plan.SetInputs(schedule.NewTask(k), []schedule.Input[*task]{{Relation: loadedStream}})
	return &loaded{scheduler: s}
}

// tick adds a tick after a pause, and reports whether the view has taken it at once.
func (l *loaded) tick(pause time.Duration, records int64, commits bool) bool {
	l.catchUp(pause)
	l.mu.Lock()
	l.mu.plan.Advance([]delta.RelationID{loadedStream}, nil, func(*task) delta.RelationID { return loadedView })
	l.mu.newest = &frame{number: l.mu.plan.Newest(), hasCommits: commits}
	l.linger(records)
	l.mu.Unlock()
	return l.catchUp(0)
}

// catchUp takes the steps that may begin after a pause, and reports whether the view is idle then.
func (l *loaded) catchUp(pause time.Duration) bool {
	time.Sleep(pause)
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if step, ok := l.mu.plan.Next(func(schedule.Queue) bool { return true }); ok {
		l.mu.plan.Finish(step)
		l.steps++
	}
	return l.mu.plan.IsIdle()
}

func TestLoadTakesFewSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLoaded()
		for range 100 {
			l.tick(maxLinger/10, 100, false)
		}
		if l.steps != 9 {
			t.Errorf("%d steps, want 9", l.steps)
		}
		if !l.catchUp(maxLinger) {
			t.Error("the view is behind after the load")
		}
	})
}

func TestSmallLoadsDoNotLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLoaded()
		for range 3 {
			if !l.tick(2*maxLinger, 50, false) || !l.tick(0, 49, false) {
				t.Fatal("a step has waited")
			}
		}
	})
}

func TestLingeringEndsForWhoeverWaits(t *testing.T) {
	for name, wait := range map[string]func(*loaded){
		"a commit":   func(l *loaded) { l.tick(0, 1, true) },
		"a boundary": func(l *loaded) { l.endGroup() },
		"a request":  func(l *loaded) { _ = l.await(canceled, func() bool { return false }) },
		"a reader": func(l *loaded) {
			l.o.Versions.Prepare(nil, map[delta.RelationID]struct{}{loadedView: {}}).Has(loadedView)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newLoaded()
			l.tick(0, 100, false)
			l.o.Versions.Prepare(nil, map[delta.RelationID]struct{}{loadedView: {}}).Has(loadedStream)
			if l.catchUp(0) {
				t.Fatal("the step has not waited")
			}
			wait(l)
			if !l.catchUp(0) {
				t.Errorf("the step still waits after %s", name)
			}
		})
	}
}
