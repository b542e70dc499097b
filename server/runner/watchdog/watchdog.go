package watchdog

import (
	"context"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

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
	// StallTimeout is how long a request such as a backup waits behind one step.
	StallTimeout = 30 * time.Second
)

// ErrBlocking is the error with which a view is stopped when its step holds up the writes of tables and streams.
var ErrBlocking = errs.SQL(codes.ConfigurationLimitExceeded, "one change took more than %v to compute, and writes were waiting for it", StallTimeout)

// Watchdog cancels a slow step of a view that a later append drops or replaces (definitions.go). It reads the catalog's topic itself,
// because the applier may not have reached that append, as in a replay. A DROP that rolls back cancels nothing.
type Watchdog struct {
	mu struct {
		sync.Mutex
		slow        map[*Step]struct{}
		definitions definitions
	}
}

// Step is a running step of a view that the Watchdog watches, from Begin to End.
type Step struct {
	w   *Watchdog
	rel *catalog.Relation
	// blocksReaders is set while readers of the view wait for the step.
	blocksReaders bool
	began         time.Time
	cancel        context.CancelCauseFunc
	timer         *time.Timer
	ended         bool // guarded by w.mu, as is timer
}

func New(l log.Log) *Watchdog {
	w := &Watchdog{}
	w.mu.slow = map[*Step]struct{}{}
	w.mu.definitions = newDefinitions(l)
	return w
}

// Begin starts to watch a step of the view rel, until the caller calls End. blocksReaders says that readers wait for the step. The Watchdog
// stops the step by calling cancel.
func (w *Watchdog) Begin(rel *catalog.Relation, blocksReaders bool, cancel context.CancelCauseFunc) *Step {
	s := &Step{w: w, rel: rel, blocksReaders: blocksReaders, began: time.Now(), cancel: cancel}
	w.mu.Lock()
	defer w.mu.Unlock()
	s.timer = time.AfterFunc(slowStep, s.check)
	return s
}

func (s *Step) End() {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	s.ended = true
	s.timer.Stop()
	delete(s.w.mu.slow, s)
}

// Pause excludes the time until resume is called from the step's duration, so that the step does not count as stalled.
// s may be nil.
func (s *Step) Pause() (resume func()) {
	if s == nil {
		return func() {}
	}
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	blocksReaders, since := s.blocksReaders, time.Now()
	s.blocksReaders = false
	return func() {
		s.w.mu.Lock()
		defer s.w.mu.Unlock()
		s.blocksReaders, s.began = blocksReaders, s.began.Add(time.Since(since))
	}
}

// check runs on the step's timer. It cancels the step if its view has been dropped or redefined, and the step has used up the time allowed in
// that case. Otherwise it lists the step as slow, and restarts the timer.
func (s *Step) check() {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if s.ended {
		return
	}
	if patience, _ := s.w.findPatienceLocked(s.rel); time.Since(s.began) >= patience {
		s.cancel(version.ErrSuperseded)
		return
	}
	s.w.mu.slow[s] = struct{}{}
	s.timer.Reset(watchEvery)
}

// findPatienceLocked reads the new catalog records, and returns how long a step of the definition rel may run.
func (w *Watchdog) findPatienceLocked(rel *catalog.Relation) (patience time.Duration, isSuperseded bool) {
	_ = w.mu.definitions.readCatalog() // The applier meets the same error and reports it.
	return w.mu.definitions.findPatience(rel)
}

// IsSuperseded reports whether a catalog record after the definition rel drops the view or changes how its rows are
// computed.
func (w *Watchdog) IsSuperseded(rel *catalog.Relation) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, isSuperseded := w.findPatienceLocked(rel)
	return isSuperseded
}

// MayGiveUp reports whether the remaining steps of the definition rel may be abandoned. They may if a later catalog record drops or redefines
// the view, and no other view needs those steps to finish.
func (w *Watchdog) MayGiveUp(rel *catalog.Relation) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	patience, _ := w.findPatienceLocked(rel)
	return patience != never
}

// IsDropped reports whether a later catalog record drops the view without replacing it, and no other view needs its steps to finish. Nobody
// then needs its rows or its state.
func (w *Watchdog) IsDropped(rel *catalog.Relation) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	patience, _ := w.findPatienceLocked(rel)
	return patience != never && w.mu.definitions.isDropped(rel.ID)
}

// findStalled returns a view whose current step has kept readers waiting for at least timeout, and for which isRelevant returns true. It
// returns nil if there is none.
func (w *Watchdog) findStalled(timeout time.Duration, isRelevant func(*catalog.Relation) bool) *catalog.Relation {
	w.mu.Lock()
	defer w.mu.Unlock()
	for s := range w.mu.slow {
		if s.blocksReaders && time.Since(s.began) >= timeout && isRelevant(s.rel) {
			return s.rel
		}
	}
	return nil
}

// Interrupt cancels the steps that have kept readers waiting for at least StallTimeout, of the views for which isRelevant returns true.
func (w *Watchdog) Interrupt(isRelevant func(*catalog.Relation) bool, cause error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for s := range w.mu.slow {
		if s.blocksReaders && time.Since(s.began) >= StallTimeout && isRelevant(s.rel) {
			s.cancel(cause)
		}
	}
}

// StallError is the error of WaitUnlessStalled when a view's step has kept readers waiting for too long.
type StallError struct{ err *errs.Error }

func (e StallError) Error() string { return e.err.Error() }
func (e StallError) Unwrap() error { return e.err }

// WaitUnlessStalled calls wait, and cancels it with a StallError as soon as a view's step has kept readers waiting for timeout. Only the views
// for which isRelevant returns true count.
func (w *Watchdog) WaitUnlessStalled(ctx context.Context, timeout time.Duration, isRelevant func(*catalog.Relation) bool, wait func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		ticker := time.NewTicker(watchEvery)
		defer ticker.Stop()
		for ctx.Err() == nil {
			select {
			case <-ticker.C:
			case <-ctx.Done():
			}
			if rel := w.findStalled(timeout, isRelevant); rel != nil {
				cancel(StallError{errs.New(errs.Unavailable, "materialized view %q has been computing one change for more than %v", rel.Name, timeout).
					WithHint("Try again when it has finished, or drop or replace the view.")})
			}
		}
	})
	err := wait(ctx)
	if stall, ok := context.Cause(ctx).(StallError); ok && err != nil {
		return stall
	}
	return err
}
