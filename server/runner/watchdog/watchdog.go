package watchdog

import (
	"context"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// slowStep is how long a step runs before the watchdog first checks it, and watchEvery is the interval of further
	// checks.
	slowStep   = time.Second
	watchEvery = 200 * time.Millisecond
	// StallTimeout is how long a request such as a backup waits behind one step.
	StallTimeout = 30 * time.Second
)

// ErrBlocking stops a view whose step holds up the writes of tables and streams.
var ErrBlocking = errs.SQL(codes.ConfigurationLimitExceeded, "one change took more than %v to compute, and writes were waiting for it", StallTimeout)

// ErrSuperseded stops a view whose rows nobody will read again.
var ErrSuperseded = errs.New(errs.Unavailable, "the view is being dropped or replaced")

// Watchdog cancels a slow step of a view that a later append drops or replaces (definitions.go). It reads the catalog's topic itself,
// because the applier may not have reached that append, as in a replay. A DROP that rolls back cancels nothing.
type Watchdog struct {
	mu struct {
		sync.Mutex
		slow        map[*Step]struct{}
		definitions definitions
	}
}

// Step is one running piece of a view's work.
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

// Begin watches a step of a view until its End. blocksReaders says that readers wait for the step.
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

// check runs on the step's timer. It cancels the step if its view is superseded and its time is up, and otherwise lists it as slow.
func (s *Step) check() {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if s.ended {
		return
	}
	if patience, _ := s.w.findPatienceLocked(s.rel); time.Since(s.began) >= patience {
		s.cancel(ErrSuperseded)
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

// MayGiveUp reports whether the definition rel is superseded, and no other view depends on its remaining steps.
func (w *Watchdog) MayGiveUp(rel *catalog.Relation) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	patience, _ := w.findPatienceLocked(rel)
	return patience != never
}

// IsDropped reports whether a later catalog record drops the view without a successor, so that nobody needs its rows or its state.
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

// Interrupt cancels the steps that have kept readers waiting for at least timeout.
func (w *Watchdog) Interrupt(timeout time.Duration, cause error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for s := range w.mu.slow {
		if s.blocksReaders && time.Since(s.began) >= timeout {
			s.cancel(cause)
		}
	}
}

// StallError ends a wait for the views when a slow step blocks it.
type StallError struct{ err *errs.Error }

func (e StallError) Error() string { return e.err.Error() }
func (e StallError) Unwrap() error { return e.err }

// WaitUnlessStalled calls wait, and cancels its context with a StallError as soon as findStalled finds a view.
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
