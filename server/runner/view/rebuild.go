package view

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/sql/ivm"
)

// This file recovers a view whose state file is missing from a checkpoint. The checkpoint's manifest has the watermarks of each view
// whose rows depend on when its events arrived. With them, the view's first step rebuilds the circuit as of the checkpoint. The replay
// then gives the same rows at the same Positions as the run before the crash. That matters because other views and publications may have
// seen those rows.

// savedProgress has a checkpoint's Position and time, and the encoded watermarks (times) that a view had at that checkpoint.
type savedProgress struct {
	at    log.Position
	now   time.Time
	times []byte
}

// isRebuildable reports whether checkpoints store the view's watermarks, from which rebuild can compute the state if the view's state
// file is lost. A member of a cluster does not need them, because it copies a lost state from another member. A shard needs them, because
// it may have no replica. A shard that resulted from a split is excluded, because the state that it has inherited cannot be computed from
// its own events.
func (k *Task) isRebuildable() bool {
	v := k.v
	isUnsplitShard := k.o.Shard != log.Shard{} && k.o.Split.At.IsZero()
	if k.o.Replicated && !isUnsplitShard {
		return false
	}
	if !v.program.Resumable() || v.rel.Staged() || v.readsExpiringTier(k.catalog) {
		return false
	}
	return len(v.rel.EventTimes) > 0 || v.dependsOnPast(k.catalog)
}

// rebuild computes the circuit's state as of the checkpoint from which the server started, if the view's state file was lost and t is the
// first step after that checkpoint. Otherwise it does nothing. It is called before each step, while k.catalog is still the catalog at the
// step's start.
func (k *Task) rebuild(ctx context.Context, t *Step) error {
	v, saved := k.v, k.saved
	k.saved = savedProgress{}
	if saved.times == nil || saved.at != t.From || v.phase != empty || !k.isRebuildable() {
		return nil
	}
	p := viewstore.Progress{Progress: ivm.Progress{Times: saved.times}}
	if err := p.ReadEvents(k.o.Views, v.rel.ID); err != nil {
		return err
	}
	k.makeRoom()
	err := viewstore.ReadPast(&k.o.Options, k.catalog, saved.at, saved.now, func(from *viewstore.Reading) error {
		// Repeats says that the same query has stored the progress at this Position, so the computation only rebuilds the state. Its rows are
		// already stored, and are discarded below. A replicated node must fail unless the state is exactly the former one.
		r := ivm.Resumption{Progress: p.Progress, Repeats: true, Expiry: from.Expiry, FindsOtherRows: k.findsOtherRows(ctx, from)}
		if k.o.Replicated {
			r.IfInexact = errDiverges
		}
		v.program.Resume(r)
		return errs.Guard(func() error { return v.compute(ctx, from, func(delta.Delta) error { return nil }) })
	})
	if err != nil {
		return k.failFill(ctx, err)
	}
	// The computation has reported the rows and events on which the query fails. They were stored before the crash, so they are discarded
	// here.
	v.faults.close()
	v.program.TakeProgress()
	k.lose(v.program.TakeLoss())
	k.o.UnsavedRecords.Add(v.stats.read.Load())
	return nil
}
