package ivm

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A tier is a view that downsamples its input into time buckets, such as totals by hour, and that may have a retention. A coarser tier,
// such as totals by day, may read it. This file removes the buckets that the retention has expired.
//
// A timedCircuit is the running view, and its graph is the network of operators. To expire buckets, it selects them with op.Buckets.Retract.
// The next step of the graph, which must have no input, then emits the retractions of their rows. Normally stepTier does that for all expired
// buckets at once, by calling retractions. If their groups are on disk, expirePart first removes them batch by batch, by calling retractPart.
//
// When a tier has to be computed again, as after CREATE OR REPLACE, the input of its older buckets may have expired. It then keeps their
// stored rows as its history (history.go). They replace the graph's rows for the same groups, and expire with their buckets too.

// tier implements the retention of a view that groups by a time bucket and has that bucket as a column. Expired buckets are first hidden:
// they are retracted from the view, but their groups stay in the state. They are forgotten, which removes them from the state, once the
// input can no longer retract one of their rows, unless an aggregate has DISTINCT. The retention is not part of the graph, so ALTER changes
// it without touching the state.
type tier struct {
	node *plan.Aggregate
	// key is the index of the time bucket among the GROUP BY expressions, and column is its index among the view's columns.
	key, column int
	// timeline says from which time column of which relation the bucket is computed, and by what function.
	timeline        *timeline
	firstOpenBucket func(int64) int64 // maps a time to the earliest bucket that has not ended then
	buckets         *op.Buckets
	// canForget says that the groups of expired buckets can be removed, once the input retracts none of their rows. appendOnly says that the
	// input never retracts a row. Otherwise the groups are removed only if the input is a tier that has forgotten those rows itself.
	canForget, appendOnly bool
	// keepsExpired is the argument of Program.KeepExpiredGroups.
	keepsExpired bool

	// The time buckets before horizon have expired, and are retracted from the view. Those before forgottenBefore are also removed from the state.
	horizon, forgottenBefore int64
	retentionGraceStart      time.Time // nothing expires for one retention period from then on
	// expired has the last step's changes to the rows of expired buckets, until Program.Expired returns them.
	expired processors.Batch
	// hiddenRowsMu is held while a coarser tier copies this tier's expired rows (TakeHidden). This tier takes no tick meanwhile, but several
	// coarser tiers may try to copy at once.
	hiddenRowsMu iolock.Mutex
}

// tierOf returns the state for the retention of a view that groups by a time bucket, and has only projections and filters above that Aggregate.
// It returns nil for any other view.
func tierOf(n plan.Node) *tier {
	// shown has, for each column of the view, the column of n that it shows unchanged, or -1.
	shown := indexes(len(n.Columns()))
	for !plan.HasSubquery(n) {
		switch n := n.(type) {
		case *plan.Aggregate:
			// A GROUP BY key can be the time bucket if it is a column of the view, has a time type, sorts by the input's time, and is not computed
			// from now().
			fits := func(group int, line *timeline) bool {
				return slices.Contains(shown, group) && line.relation != clock && !line.unordered && isTime(n.Groups[group].Type())
			}
			// Some such keys may step back a little as time advances (timeline.approximate). The first key that never does is preferred,
			// because existing checkpoints record the expiry by that key.
			key, line := windowKey(n, func(group int, line *timeline) bool { return fits(group, line) && !line.approximate })
			if line == nil {
				key, line = windowKey(n, fits)
			}
			if line == nil {
				return nil
			}
			return &tier{node: n, key: key, column: slices.Index(shown, key), timeline: line, horizon: op.Before, forgottenBefore: op.Before}
		case *plan.Project:
			for i, at := range shown {
				shown[i] = -1
				if at < 0 {
					continue
				}
				if c, ok := n.Exprs[at].(*expr.Column); ok {
					shown[i] = c.Index
				}
			}
		case *plan.Filter, *plan.Sort, *plan.With:
		default:
			return nil
		}
		n = n.Inputs()[0]
	}
	return nil
}

// operator wraps the tier's aggregate in an operator whose buckets can expire.
func (tr *tier) operator(a *op.Aggregate, appendOnly bool, settings expr.Settings) (_ processors.Operator, err error) {
	tr.buckets, tr.appendOnly = op.NewBuckets(a, tr.key), appendOnly
	tr.canForget = !slices.ContainsFunc(tr.node.Calls, func(c plan.AggregateCall) bool { return c.Distinct })
	tr.firstOpenBucket, err = compileMonotonic(tr.timeline.lowerBound, settings)
	return tr.buckets, err
}

// horizonAt returns the earliest time bucket that has not expired at the time now, under the retention in timing.
func (tr *tier) horizonAt(timing catalog.Timing, now time.Time) int64 {
	if !timing.Expires() || timing.IsExpirySuspended(tr.retentionGraceStart, now) {
		return tr.horizon
	}
	return max(tr.horizon, tr.bucketAt(timing.Horizon(now)))
}

// hasRowsToExpire reports whether the view has rows in time buckets that its retention removes by the time now. t.tier must not be nil.
func (t *timedCircuit) hasRowsToExpire(now time.Time) bool {
	from, to := t.tier.horizon, t.tier.horizonAt(t.timing, now)
	return to > from && (t.tier.buckets.Has(from, to) || t.history.has(from, to))
}

// retractions returns the view's rows of the time buckets in [from, to), with weight -1.
func (t *timedCircuit) retractions(from, to int64, step stepper) (processors.Batch, error) {
	if from >= to {
		return processors.Batch{}, nil
	}
	t.tier.buckets.Retract(from, to)
	computed, err := step(nil) // This step without input emits the retractions.
	if err != nil || t.history == nil {
		return computed, err
	}
	return t.history.retractions(computed, from, to)
}

// negateWeights returns the rows of b with their weights negated.
func negateWeights(b processors.Batch) processors.Batch {
	out := processors.Batch{Rows: b.Rows}.Retain()
	for i := range b.Len() {
		out.Weights = append(out.Weights, -b.Weight(i))
	}
	return out
}

// selectRows returns the rows of b whose buckets have expired, or, if hidden is false, the other rows.
func (tr *tier) selectRows(b processors.Batch, hidden bool) processors.Batch {
	return op.Where(b, func(i int) bool {
		isExpired := op.TimeAt(b.Rows.Column(tr.column), i) < tr.horizon
		return isExpired == hidden
	})
}

// ExpiresInParts reports whether the retention has expired groups that are on disk, as of the Moment that was last passed to Program.At.
// Such groups may not fit into memory together. So while this is true, the caller must call Step without input and with Moment.Expiring
// set, which retracts one batch of them. Only then may it pass new input.
func (p *Program) ExpiresInParts() bool {
	t := p.timed
	if t.tier == nil {
		return false
	}
	from, until := t.tier.horizon, t.tier.horizonAt(t.timing, t.moment.Now)
	return t.tier.buckets.HasEvicted(from, until) || t.history.hasEvicted(from, until)
}

// expirePart retracts some of the expired rows from the view.
func (t *timedCircuit) expirePart(ctx context.Context, to delta.Position) (delta.Delta, error) {
	tier, out := t.tier, delta.Delta{Relation: t.View(), From: t.Position(), To: to}
	gone, err := t.retractPart(t.bufferingStepper(ctx, to))
	if err != nil {
		return out, err
	}
	tier.expired.Release()
	tier.expired = negateWeights(gone)
	gone = t.filterOwned(gone)
	out.Rows, out.Weights = gone.Rows, gone.Weights
	return out, nil
}

// retractPart returns the retractions of the next batch of expired rows on disk. The rows kept from an earlier computation (history.go) come
// first, and then the aggregate's groups. The last batch of groups advances tier.horizon, the earliest time bucket that the view still shows.
// If no expired group is on disk, the ordinary step that follows advances it instead.
func (t *timedCircuit) retractPart(step stepper) (processors.Batch, error) {
	tier := t.tier
	from, until := tier.horizon, tier.horizonAt(t.timing, t.moment.Now)
	if t.history.hasEvicted(from, until) {
		return t.history.retractPart(from, until, int(t.pieceBytes)), nil
	}
	if more := tier.buckets.RetractPart(from, until, int(t.pieceBytes)); !more {
		tier.horizon = until
	}
	gone, err := step(nil) // This step without input emits the retractions.
	if err != nil || t.history == nil {
		return gone, err
	}
	return t.history.retractions(gone, from, tier.horizon)
}

// stepTier steps a view whose time buckets can expire (a tier). It retracts the buckets that have expired, processes the input, and returns the
// change of the view. Views that roll this view up still count the expired rows, so tier.expired gets the change of those rows: the rows that
// have just expired, and the input's effect on buckets that had expired before.
func (t *timedCircuit) stepTier(inputs map[delta.RelationID]delta.Delta, step stepper) (processors.Batch, error) {
	tier, horizon := t.tier, t.tier.horizonAt(t.timing, t.moment.Now)
	gone, err := t.retractions(tier.horizon, horizon, step)
	if err != nil {
		return gone, err
	}
	tier.horizon = horizon
	changes, err := t.mergeWithHistory(step(inputs))
	// A horizon of op.Before means that no bucket has ever expired.
	if err != nil || horizon == op.Before {
		return changes, err
	}
	defer changes.Release()
	// Expired groups leave the state now, with two exceptions. The members of a cluster remove them only in a tick that all end at the same
	// Position, because a late row starts a removed group again, and all members must get the same result. And if a large input is divided among
	// several calls of Step, the groups stay until the last call, because the rest of the input may retract one of their rows.
	if !t.moment.isLocalTick() && !t.moment.Partial {
		tier.forget(t.keptInput(tier.timeline.relation.ID))
		t.history.forget(tier.forgottenBefore)
	}
	tier.expired.Release()
	if tier.expired, err = concatBatches(negateWeights(gone), tier.selectRows(changes, true)); err != nil {
		return gone, err
	}
	return concatBatches(gone, tier.selectRows(changes, false))
}

// forget removes the groups of expired time buckets from the state, as far as the input can no longer retract any of their rows.
func (tr *tier) forget(in *keptInput) {
	if tr.keepsExpired {
		return
	}
	// forgottenBefore is written only when it changes. If this view has no retention, a view over it may read the field concurrently.
	if before := tr.forgettableBefore(in); before != tr.forgottenBefore {
		tr.forgottenBefore = before
	}
	tr.buckets.Forget(tr.forgottenBefore)
}

// forgettableBefore returns the time bucket before which expired groups can leave the state, because the input will retract none of their rows.
// The parameter in is the input whose time is bucketed. If that input is itself a view with expiring buckets (in.finer), it retracts no row of a
// bucket that it has removed from its own state.
func (tr *tier) forgettableBefore(in *keptInput) int64 {
	switch {
	case !tr.canForget || tr.keepsExpired:
	case tr.appendOnly:
		return tr.horizon
	case in != nil && in.finer != nil && tr.groupsBucketsOf(in.finer):
		return max(tr.forgottenBefore, min(tr.horizon, tr.firstOpenBucket(in.finer.tier.forgottenBefore)))
	}
	return tr.forgottenBefore
}

// groupsBucketsOf reports whether each bucket of the tier is computed directly and exactly from the bucket column of a finer tier.
func (tr *tier) groupsBucketsOf(finer *timedCircuit) bool {
	return tr.timeline.direct && !tr.timeline.approximate && tr.timeline.column == finer.tier.column
}

// withoutExpired wraps a function that takes the view's rows, so that it gets no rows of expired buckets.
func (tr *tier) withoutExpired(yield func(processors.Batch) error) func(processors.Batch) error {
	return func(b processors.Batch) error {
		shown := tr.selectRows(b, false)
		defer shown.Release()
		if shown.Len() == 0 {
			return nil
		}
		return yield(shown)
	}
}

// Tier returns the relation whose time the view groups into buckets that a retention can remove. ok is false if the view has no such buckets.
func (p *Program) Tier() (of delta.RelationID, ok bool) {
	if p.timed.tier == nil {
		return 0, false
	}
	return p.timed.tier.timeline.relation.ID, true
}

// Expired returns the changes that the last Step made to the rows of expired buckets, as the delta that ExpiredOf names. The caller owns
// it.
func (p *Program) Expired() (d delta.Delta) {
	if tr := p.timed.tier; tr != nil {
		tr.expired = p.timed.filterOwned(tr.expired)
		d = delta.Delta{Relation: ExpiredOf(p.graph.View()), Rows: tr.expired.Rows, Weights: tr.expired.Weights}
		tr.expired = processors.Batch{}
	}
	return d
}
