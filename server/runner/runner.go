package runner

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/apply"
	"github.com/miracledb/miracledb/server/runner/maintain"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Options are the log, the stores and the settings with which a Runner works.
type Options = tick.Options

// Runner applies the log to the stores and the materialized views. It runs two stages concurrently: the applier, which turns appends into
// ticks, and Views, which applies those ticks to the column store and the views.
type Runner struct {
	stop context.CancelFunc // cancels the context Options.Stopping
	// Views maintains the materialized views, and writes checkpoints.
	*maintain.Views
	o        Options
	applier  *apply.Applier
	hurry    chan struct{} // receives the signal of Hurry, which ends the applier's pause
	fairness fairness
	waiters  atomic.Int32 // the number of callers in WaitApplied
	// lastHurried is when Hurry last ended a pause. It belongs to the applier's goroutine.
	lastHurried time.Time

	mu struct {
		sync.Mutex
		applied log.Position
		changed chan struct{} // closed and replaced when applied advances; nil once Run has ended
		err     error
	}
}

// Open restores the catalog and the circuits to the Position at which the replay starts. It starts no goroutine.
func Open(o Options) (_ *Runner, err error) {
	o.CheckpointInterval = orDefault(o.CheckpointInterval, 30*time.Second)
	o.CheckpointRecords = orDefault(o.CheckpointRecords, 1_000_000)
	o.Window = orDefault(o.Window, time.Hour)
	o.LargeTick = orDefault(o.LargeTick, 100_000)
	o.SlowRows = orDefault(o.SlowRows, txn.SlowRows)
	o.MaxBacklog = orDefault(o.MaxBacklog, 4*limit.GiB)
	o.Pace = orDefault(o.Pace, defaultPace)
	if o.Clock == nil {
		o.Clock = clock.System{}
	}
	if o.Holders == nil {
		o.Holders = &views.Holders{}
	}
	stopping, stop := context.WithCancel(context.Background())
	defer func() {
		if err != nil {
			stop()
		}
	}()
	o.Stopping = stopping
	// A crash may have left rows and index entries that were written in advance for a definition that never took effect.
	if err := o.Tables.UnstageAll(); err != nil {
		return nil, err
	}
	maintained, err := maintain.Open(o)
	if err != nil {
		return nil, err
	}
	start := maintained.Start()
	if err := apply.ReadCatalog(&o, start); err != nil {
		return nil, err
	}
	if err := maintained.Restore(); err != nil {
		return nil, err
	}
	r := &Runner{Views: maintained, o: o, applier: apply.New(&o, start, maintained.ReplayTickEnds()), hurry: make(chan struct{}, 1), stop: stop}
	r.fairness.findJobs, r.fairness.costOf = maintained.FindAwaited, r.applier.RecordCost
	r.mu.applied, r.mu.changed = start, make(chan struct{})
	return r, nil
}

// Stored returns a queryable snapshot (a version) of the stores of a stopped server. It returns nil unless all stores are at the log's end. It
// uses the fields FS, Dir, Log, Tables, Views and Columnar of o, and o.Catalog, which must be empty.
func Stored(o Options) (*version.Version, error) {
	return maintain.StoredVersion(o, func(end log.Position) error { return apply.ReadCatalog(&o, end) })
}

func orDefault[T comparable](v, def T) T {
	var zero T
	if v == zero {
		return def
	}
	return v
}

// Run applies the log until ctx ends or an error stops it.
func (r *Runner) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	context.AfterFunc(ctx, r.stop)
	// The applier runs in a new goroutine, and the views in this one. The stage that ends first cancels the other.
	var wg sync.WaitGroup
	wg.Add(1)
	go func() {
		defer wg.Done()
		defer r.Views.EndOfTicks()
		cancel(r.apply(ctx))
		_ = r.applier.Wait() // Views.Follow reports the failure of a background write.
	}()
	err := r.Views.Follow(ctx)
	cancel(err)
	r.Views.Stop()
	wg.Wait()
	if err == nil || errors.Is(err, context.Canceled) {
		err = context.Cause(ctx) // the applier's error, if it ended first
	}
	r.mu.Lock()
	r.mu.err = err
	close(r.mu.changed)
	r.mu.changed = nil
	r.mu.Unlock()
	if errs.Is(err, errs.Canceled) || err == context.Canceled {
		return nil
	}
	return err
}

// apply is the applier's loop: it reads appends, applies them as ticks, and sends each tick to the views.
func (r *Runner) apply(ctx context.Context) error {
	for {
		entries, err := r.applier.Next(ctx)
		if err != nil {
			return err
		}
		r.fairness.noteWrites(r.o.Catalog.Current(), entries)
		r.applier.SetContended(r.fairness.isContended())
		for rest := entries; len(rest) > 0; {
			n := r.applier.CountNextTick(rest, r.Views.MergeLimit())
			t, err := r.applier.Apply(ctx, rest[:n])
			if err != nil {
				return err
			}
			rest = rest[n:]
			r.setApplied(t.To)
			// The callback tells Send whether a client waits for the applier. A stalled queue of ticks may then grow beyond its usual length.
			if err := r.Views.Send(ctx, t, func() bool { return r.waiters.Load() > 0 }); err != nil {
				return err
			}
		}
		r.pause(ctx, entries)
	}
}

func (r *Runner) setApplied(p log.Position) {
	if r.o.Applied != nil {
		r.o.Applied(p)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.applied = p
	close(r.mu.changed)
	r.mu.changed = make(chan struct{})
}

// Now returns the time of the clock from which the log takes its commit times.
func (r *Runner) Now() time.Time { return r.o.Clock.Now() }

// HasApplied reports whether WaitApplied would return at once.
func (r *Runner) HasApplied(p log.Position) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.mu.applied.Less(p)
}

// WaitApplied waits until the applier has applied the appends up to p to the heap, the row store of tables.
func (r *Runner) WaitApplied(ctx context.Context, p log.Position) error {
	for {
		r.mu.Lock()
		applied, changed, err := r.mu.applied, r.mu.changed, r.mu.err
		r.mu.Unlock()
		if !applied.Less(p) {
			return nil
		}
		if changed == nil {
			return errs.New(errs.Unavailable, "the views have stopped: %w", err)
		}
		r.NoteReader()
		r.waiters.Add(1)
		select {
		case <-changed:
		case <-ctx.Done():
		}
		r.waiters.Add(-1)
		if ctx.Err() != nil && !r.HasApplied(p) {
			return ctx.Err()
		}
	}
}

// Close writes a last checkpoint, so that the next start replays nothing. It writes none after a failure, or if a view is behind. Run must
// have returned.
func (r *Runner) Close() error {
	if r.mu.err != nil && !errs.Is(r.mu.err, errs.Canceled) && r.mu.err != context.Canceled {
		r.Views.Discard()
		return nil
	}
	return r.Views.Close()
}

// Filling reports which index is being built, the number of its table's rows, and how many of them are done. ok is false if no index is
// being built.
func (r *Runner) Filling() (relation, index delta.RelationID, rows, done int64, ok bool) {
	return r.applier.Filling()
}

// StageIndex begins to build the index x of a table before the index's definition commits. rel is the table's definition with that index.
func (r *Runner) StageIndex(rel *catalog.Relation, x *catalog.Index) *apply.StagedIndex {
	return r.applier.StageIndex(rel, x)
}

// FindAwaited returns a channel for each background write that a commit should wait for. The channel is closed when that write ends. The
// commit has the catalog records in records, and changes the relations in written. It should wait for the background writes of those
// relations. It should also wait for those that its catalog records depend on, because applying the records would otherwise stall all
// relations.
func (r *Runner) FindAwaited(records []*catalog.Record, written []delta.RelationID) (ends []<-chan struct{}) {
	for _, job := range append(r.applier.FindAwaited(records), r.Views.FindAwaited(records, written)...) {
		ends = append(ends, job.Done())
	}
	return ends
}
