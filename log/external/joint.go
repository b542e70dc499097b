package external

import (
	"context"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/log"
)

// This file gives all commit markers of a foreign transaction one Position, so that no reader sees a part of it. Their append, a joint, usually
// has one marker of each partition. If the markers of two transactions cross, it has both, and the batches between them.

// joint is an append that is being gathered.
type joint struct {
	entry log.Entry
	refs  []ref
	// plain and committed are the batches for the log.TxnHook. In an append, the plain ones take effect first.
	plain, committed []log.PartitionBatch
}

// step orders a scan's first arrival, or something that must precede it. Errors: errBehind, the cluster's.
func (w *writer) step(ctx context.Context, c *scan, a arrival) error {
	if !a.isForeignCommit() || c.open[a.ProducerID] == nil {
		return w.take(ctx, c, a)
	}
	defer c.beginReach()()
	c.met = a.end
	err := w.approachCommit(ctx, c)
	c.awaitsSiblings = err == errBehind
	return err
}

func (w *writer) approachCommit(ctx context.Context, c *scan) error {
	set, next := w.findCommitSet(c)
	if next != nil {
		return next(ctx)
	}
	scans := parentsFirst(set)
	for _, other := range scans {
		if isReady, err := w.prepareCommit(ctx, other); !isReady {
			return err
		}
	}
	// An earlier transaction in the set may not need the rest.
	for _, other := range scans {
		if set.size() == len(set) {
			break
		}
		if smaller, next := w.findCommitSet(other); next == nil && smaller.size() < set.size() {
			set = smaller
		}
	}
	for other, n := range set {
		if w.log.scanner.state(other).arrivals[n-1].base >= other.fence {
			return errBehind
		}
	}
	return w.orderJoint(ctx, set)
}

func (s commitSet) size() (arrivals int) {
	for _, n := range s {
		arrivals += n
	}
	return arrivals
}

// parentsFirst lists the scans of a set, each after those that its records need.
func parentsFirst(set commitSet) (list []*scan) {
	left := maps.Clone(set)
	var add func(*scan)
	add = func(c *scan) {
		if _, ok := left[c]; ok {
			delete(left, c)
			for _, parent := range c.parents {
				add(parent)
			}
			list = append(list, c)
		}
	}
	for c := range set {
		add(c)
	}
	return list
}

// prepareCommit reports whether a scan's first arrival is a commit marker whose needs are met. Otherwise it works towards that.
func (w *writer) prepareCommit(ctx context.Context, c *scan) (isReady bool, _ error) {
	a, _, _ := w.log.scanner.head(c)
	switch {
	case !a.isForeignCommit():
		return false, w.orderUpToCommit(ctx, c)
	case c.reaching || c.hold == nil && !w.needs(ctx, c, a):
		c.met = max(c.met, a.end)
		return true, nil
	}
	defer c.beginReach()()
	return false, w.meet(ctx, c, a)
}

// orderUpToCommit orders the arrivals before a scan's first commit marker, or some of them.
func (w *writer) orderUpToCommit(ctx context.Context, c *scan) error {
	a, ok, _ := w.log.scanner.head(c)
	switch {
	case !ok || a.base >= c.fence || w.bytes > reachBytes:
		return errBehind
	case !c.reaching && (c.hold != nil || w.needs(ctx, c, a)):
		defer c.beginReach()()
		return w.meet(ctx, c, a)
	case !c.reaching:
		c.met = max(c.met, a.end)
		return w.orderUnheld(ctx, c)
	}
	// Its needs have led here, so they cannot all be met. It still follows what its parents have before their commits.
	for _, parent := range c.parents {
		if first, ok, _ := w.log.scanner.head(parent); ok && !parent.reaching && !first.isForeignCommit() && first.base < parent.fence {
			defer c.beginReach()()
			return w.orderUpToCommit(ctx, parent)
		}
	}
	c.hold = nil
	return w.take(ctx, c, a)
}

// orderUnheld orders a scan's arrivals until one is a commit marker or needs something.
func (w *writer) orderUnheld(ctx context.Context, c *scan) error {
	for range len(w.log.scanner.state(c).arrivals) {
		a, ok, _ := w.log.scanner.head(c)
		switch {
		case !ok || a.isForeignCommit() || w.needs(ctx, c, a):
			return nil
		case a.base >= c.fence || w.bytes > reachBytes:
			return errBehind
		}
		if err := w.take(ctx, c, a); err != nil {
			return err
		}
	}
	return nil
}

// orderJoint gives the arrivals of a set one Position.
func (w *writer) orderJoint(ctx context.Context, set commitSet) (err error) {
	w.flush(ctx)
	j := &joint{}
	w.joint = j
	for _, c := range parentsFirst(set) {
		c.hold, c.awaitsSiblings = nil, false
		for _, a := range slices.Clone(w.log.scanner.state(c).arrivals[:set[c]]) {
			if err == nil && a.isAheadOf(c.next) {
				err = w.take(ctx, c, a)
			}
		}
	}
	w.flush(ctx)
	w.joint = nil
	if err != nil { // The cursors have passed a part of the transaction.
		w.discard(errAborted(err))
		return err
	}
	ordered := len(j.refs) == 0
	order := func() (*log.Ticket, error) {
		ordered = true
		return w.order(&j.entry, j.refs, nil).ticket, nil
	}
	if hook, batches := w.log.hooks.Txn(), append(j.plain, j.committed...); hook != nil && len(batches) > 0 {
		_, _ = hook(ctx, batches, order)
	}
	if !ordered { // A hook cannot refuse what the cluster has acknowledged.
		_, _ = order()
	}
	return nil
}

// addRunToJoint adds batches that lie between the markers of the joint.
func (w *writer) addRunToJoint(r foreignRun, batch log.PartitionBatch) {
	j := w.joint
	j.entry.Batches, j.refs, r.scan.noted = append(j.entry.Batches, batch), append(j.refs, r.ref), r.ref.end()
	if r.producer >= 0 {
		return
	}
	if w.log.hooks.Get(batch.Partition.Topic) != nil {
		j.plain = append(j.plain, batch)
	}
	if w.wantsMark(r.scan, OvertakenMark) { // They take effect before a transaction with lower offsets.
		w.mark(r.scan, log.Marks{OvertakenMark: log.SetMark})
	}
}
