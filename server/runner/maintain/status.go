package maintain

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file reports the state, lag and resource use of each materialized view. A view's task can be inspected only between two of its
// steps, so a view that is in a long step is reported with its previous status.

// statusTimeout is how long a request for the views' status waits for running steps to end, before it reports their previous status.
const statusTimeout = 250 * time.Millisecond

// refreshStatus updates the stale statuses of the tasks, each between two of its steps. It waits at most statusTimeout in total.
func (s *scheduler) refreshStatus(tasks ...*task) {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	for _, k := range tasks {
		if k.IsStale() && !s.isInLongStep(k) && s.claim(ctx, k) == nil {
			k.Describe()
			s.unclaim(k)
		}
	}
}

// isInLongStep reports whether the task's running step has already lasted longer than statusTimeout, so that status requests should not
// wait for it.
func (s *scheduler) isInLongStep(k *task) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.mu.running, &k.step) && time.Since(k.step.began) > statusTimeout
}

// findLag returns the age of the oldest change that a view has yet to process. waitsFor is the relation that holds the view up, or nil if
// there is none.
func (s *scheduler) findLag(k *task) (lag time.Duration, waitsFor *catalog.Relation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !k.scheduled.Awake() || k.isBackfill() {
		return 0, nil
	}
	cause := s.mu.plan.FindCause(k.scheduled)
	if deferredInput := s.mu.plan.FindPendingTable(cause); deferredInput != 0 {
		waitsFor, _ = s.mu.newest.Catalog.ByID(deferredInput)
	} else if cause != k.scheduled {
		waitsFor = cause.Value.Latest().Rel
	} else if ahead := s.findStepAhead(k); ahead != nil {
		waitsFor = ahead.planned.Task.Value.Latest().Rel
	}
	// A view that has taken no change since the start does not know the age of the oldest one.
	return max(0, s.o.Clock.Now().Sub(cmp.Or(k.behindSince, s.restoredAt))), waitsFor
}

// findStepAhead returns the oldest running step from the queue in which a task waits for its turn, or nil. The caller holds the mutex.
func (s *scheduler) findStepAhead(k *task) *step {
	queue, isQueued := k.scheduled.WaitsIn()
	for _, t := range s.mu.running {
		if isQueued && t.planned.Queue == queue && !t.planned.Task.Value.isBackfill() {
			return t
		}
	}
	return nil
}

// Lag returns the age of the oldest change that a view lacks.
func (r *Views) Lag(id delta.RelationID) (lag time.Duration) {
	if k := r.o.scheduler.find(id); k != nil {
		lag, _ = r.o.scheduler.findLag(k)
	}
	return lag
}

// Status reports what the materialized views are doing. A view that is being replaced has two entries: first the view
// that serves queries, then its replacement.
func (r *Views) Status() (list []version.Status) {
	s := r.o.scheduler
	tasks := *s.tasks.Load()
	s.refreshStatus(tasks...)
	for _, k := range tasks {
		if one, ok := k.Status(); ok {
			one.Lag, one.WaitsFor = s.findLag(k)
			if !k.isBackfill() {
				one.Relation = r.newest(one.Relation)
			}
			one.WaitsFor = r.newest(one.WaitsFor)
			list = append(list, one)
		}
	}
	return withoutParts(list)
}

// newest returns the current catalog's definition of rel, or rel itself if it is nil or has been dropped. The task of a view that is
// behind still has a definition with the earlier name and privileges.
func (r *Views) newest(rel *catalog.Relation) *catalog.Relation {
	if rel == nil {
		return nil
	}
	now, _ := r.o.Catalog.Current().ByID(rel.ID)
	return cmp.Or(now, rel)
}

// Explain describes how a view is maintained. ok is false when the view is unknown.
func (r *Views) Explain(id delta.RelationID) (text string, ok bool) {
	s := r.o.scheduler
	k := cmp.Or(s.find(id), s.findBackfill(id))
	if k == nil {
		return "", false
	}
	s.refreshStatus(k)
	return k.Explain()
}

// withoutParts removes the internal views that compute the partial results of a sharded view (its parts) from list. It adds their sizes,
// usage and warnings to the status of the user's view that they belong to.
func withoutParts(list []version.Status) []version.Status {
	for _, part := range list {
		if part.Relation.PartOf == 0 {
			continue
		}
		i := slices.IndexFunc(list, func(s version.Status) bool { return s.Relation.ID == part.Relation.PartOf })
		if i < 0 {
			continue
		}
		v := &list[i]
		v.Entries, v.Memory, v.Disk = v.Entries+part.Entries, v.Memory+part.Memory, v.Disk+part.Disk
		v.CPU, v.Load, v.OwnLag = v.CPU+part.CPU, v.Load+part.Load, v.OwnLag+part.OwnLag
		if part.Lag > v.Lag {
			v.Lag, v.WaitsFor = part.Lag, part.WaitsFor
		}
		v.HoldsUntil = cmp.Or(v.HoldsUntil, part.HoldsUntil)
		v.Unbounded = slices.Concat(v.Unbounded, part.Unbounded)
		// Closing is set if the part closes windows by a watermark. The user's view then reports that watermark and the part's late rows.
		if part.Closing {
			v.Watermark, v.Late, v.Closing = part.Watermark, part.Late, true
		}
	}
	return slices.DeleteFunc(list, func(s version.Status) bool { return s.Relation.PartOf != 0 })
}
