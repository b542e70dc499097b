package maintain

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// slowStep is how long a step runs before the watchdog first checks it, and watchEvery is the interval of further
	// checks.
	slowStep   = time.Second
	watchEvery = 200 * time.Millisecond
	// replacePatience is how long the backfill of a replacement waits behind a step of the view that it replaces.
	replacePatience = 5 * time.Second
	// taskPatience is how long a request such as a backup waits behind one step.
	taskPatience = 30 * time.Second
)

var errBlocking = errs.SQL(codes.ConfigurationLimitExceeded, "one change took more than %v to compute, and writes were waiting for it", taskPatience)

// errSuperseded stops a view whose rows nobody will read again.
var errSuperseded = errs.New(errs.Unavailable, "the view is being dropped or replaced")

// watchdog cancels a slow step of a view that a later append drops or replaces. It reads the catalog's topic itself,
// because the applier may not have reached that append, as in a replay. A DROP that rolls back cancels nothing.
type watchdog struct {
	log log.Log
	mu  struct {
		sync.Mutex
		slow map[*watchedStep]struct{}
		// newest holds the last catalog record of each materialized view and of each dropped relation. read is the
		// offset up to which the catalog's topic has been read.
		newest map[delta.RelationID]laterRecord
		read   int64
	}
}

// laterRecord is a record of the catalog. isConsequence says that it follows from a change of the view's inputs, or from an erasure. Nobody
// has then given up the view, and its readers would fail if a step were canceled.
type laterRecord struct {
	*catalog.Record
	isConsequence bool
}

// watchedStep is one running piece of a view's work.
type watchedStep struct {
	w   *watchdog
	rel *catalog.Relation
	// blocks is set while readers of the view wait for the step.
	blocks bool
	began  time.Time
	cancel context.CancelCauseFunc
	timer  *time.Timer
	ended  bool // guarded by w.mu, as is timer
}

func newWatchdog(l log.Log) *watchdog {
	w := &watchdog{log: l}
	w.mu.slow = map[*watchedStep]struct{}{}
	w.mu.newest = map[delta.RelationID]laterRecord{}
	return w
}

func (w *watchdog) begin(v *view, cancel context.CancelCauseFunc) *watchedStep {
	s := &watchedStep{w: w, rel: v.rel, blocks: !v.beside, began: time.Now(), cancel: cancel}
	w.mu.Lock()
	defer w.mu.Unlock()
	s.timer = time.AfterFunc(slowStep, s.check)
	return s
}

func (s *watchedStep) end() {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	s.ended = true
	s.timer.Stop()
	delete(s.w.mu.slow, s)
}

// pause excludes the time until resume is called from the step's duration, so that the step does not count as stalled.
// s may be nil.
func (s *watchedStep) pause() (resume func()) {
	if s == nil {
		return func() {}
	}
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	blocks, since := s.blocks, time.Now()
	s.blocks = false
	return func() {
		s.w.mu.Lock()
		defer s.w.mu.Unlock()
		s.blocks, s.began = blocks, s.began.Add(time.Since(since))
	}
}

func (s *watchedStep) check() {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	switch {
	case s.ended:
	case s.w.isSupersededLocked(s.rel) && (!s.w.mu.newest[s.rel.ID].isConsequence || time.Since(s.began) > taskPatience):
		s.cancel(errSuperseded)
	default:
		s.w.mu.slow[s] = struct{}{}
		s.timer.Reset(watchEvery)
	}
}

// isSuperseded reports whether a catalog record after the definition rel drops the view or changes how its rows are
// computed.
func (w *watchdog) isSuperseded(rel *catalog.Relation) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.isSupersededLocked(rel)
}

func (w *watchdog) isSupersededLocked(rel *catalog.Relation) bool {
	_ = w.readCatalog() // the applier meets the same error and reports it
	r := w.mu.newest[rel.ID]
	return r.Record != nil && r.Version > rel.Version && (r.Dropped || !r.Relation.SameRows(rel))
}

// readCatalog reads the records that were added to the catalog's topic since the last call.
func (w *watchdog) readCatalog() error {
	reader := catalog.ReadTopic(w.log, w.mu.read)
	for reader.Next(context.Background()) {
		for _, r := range reader.Records {
			if r.Dropped && r.Type == nil || r.Relation != nil && r.Relation.Kind == catalog.MaterializedView {
				w.mu.newest[r.ID] = laterRecord{r, isConsequence(r, reader.Records)}
			}
		}
		last := reader.Batch()
		w.mu.read = last.LastOffset() + 1
	}
	return reader.Err()
}

// isConsequence returns laterRecord.isConsequence, given the records of the same commit.
func isConsequence(r *catalog.Record, all []*catalog.Record) bool {
	changesInputs := slices.ContainsFunc(all, func(other *catalog.Record) bool {
		return other.Erasure != nil || !other.Dropped && (other.Type != nil || other.Relation != nil && other.Relation.Kind != catalog.MaterializedView && other.Relation.Kind != catalog.Rejected)
	})
	isKept := !r.Dropped || slices.ContainsFunc(all, func(other *catalog.Record) bool { return other.Relation != nil && other.Relation.Replaces == r.ID })
	return changesInputs && isKept
}

// findStalled returns a view that counts accepts and whose current step has run for at least
// patience. It returns nil if there is none.
func (w *watchdog) findStalled(patience time.Duration, counts func(*catalog.Relation) bool) *catalog.Relation {
	w.mu.Lock()
	defer w.mu.Unlock()
	for s := range w.mu.slow {
		if s.blocks && time.Since(s.began) >= patience && counts(s.rel) {
			return s.rel
		}
	}
	return nil
}

func everyView(*catalog.Relation) bool { return true }

// interrupt cancels the steps that have run for at least patience.
func (w *watchdog) interrupt(patience time.Duration, cause error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for s := range w.mu.slow {
		if s.blocks && time.Since(s.began) >= patience {
			s.cancel(cause)
		}
	}
}

// stallError ends a wait for the views when a slow step blocks it.
type stallError struct{ err *errs.Error }

func (e stallError) Error() string { return e.err.Error() }
func (e stallError) Unwrap() error { return e.err }

// waitUnlessStalled calls wait, and cancels its context with a stallError as soon as findStalled finds a view.
func (w *watchdog) waitUnlessStalled(ctx context.Context, patience time.Duration, counts func(*catalog.Relation) bool, wait func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		look := time.NewTicker(watchEvery)
		defer look.Stop()
		for ctx.Err() == nil {
			select {
			case <-look.C:
			case <-ctx.Done():
			}
			if rel := w.findStalled(patience, counts); rel != nil {
				cancel(stallError{errs.New(errs.Unavailable, "materialized view %q has been computing one change for more than %v", rel.Name, patience).
					WithHint("Try again when it has finished, or drop or replace the view.")})
			}
		}
	})
	err := wait(ctx)
	if stall, ok := context.Cause(ctx).(stallError); ok && err != nil {
		return stall
	}
	return err
}

// doLevelUnlessStalled is doLevel with the limits of unlessStalled.
func (r *Views) doLevelUnlessStalled(ctx context.Context, request func() error) error {
	return r.unlessStalled(ctx, func(ctx context.Context) error { return r.doLevel(ctx, request) })
}

// unlessStalled calls wait, which needs all views at one Position, as a backup does. It fails when one view's step has run for
// taskPatience, and when the server runs without views.
func (r *Views) unlessStalled(ctx context.Context, wait func(context.Context) error) error {
	if r.o.WithoutViews {
		return errs.New(errs.Unavailable, "the server runs with --without-views, so its views are behind its tables").WithHint("Start it without that flag first.")
	}
	if r.Recovering() { // the stores are at different Positions
		select {
		case <-r.recovered:
		case <-r.stopped:
		case <-time.After(taskPatience):
			return version.ErrRecovering
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return r.o.watch.waitUnlessStalled(ctx, taskPatience, everyView, wait)
}

// Try calls wait, which may wait for the views, on behalf of a transaction that replaces the view old. Only that
// transaction's commit would cancel a slow step of old, so if such a step stalls, Try cancels wait and returns nil.
// When the server runs without views, Try does not call wait.
func (r *Views) Try(ctx context.Context, old delta.RelationID, wait func(context.Context) error) error {
	if r.o.WithoutViews {
		return nil
	}
	err := r.o.watch.waitUnlessStalled(ctx, replacePatience, func(rel *catalog.Relation) bool { return rel.ID == old }, wait)
	if _, stalled := err.(stallError); stalled {
		return nil
	}
	return err
}
