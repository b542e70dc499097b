package postgres

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/sql/txn"
)

// Bounds of the transactions that wait for the disk together.
const (
	maxPendingCommits = 1024
	maxPendingBytes   = int64(8 * limit.MiB)
)

// commits is a worker's state of committing. Many commits share one fsync.
type commits struct {
	chain txn.Chain
	// size is about the bytes of the open transaction, and changed are the tables whose state it must store.
	size    int64
	changed []*table

	pending      chan pendingCommit
	pendingBytes atomic.Int64
	unsettled    sync.WaitGroup
}

type pendingCommit struct {
	wait     func() error
	position position
	size     int64
}

// touch makes the open transaction store a table's state.
func (w *worker) touch(t *table) {
	if !slices.Contains(w.changed, t) {
		w.changed = append(w.changed, t)
	}
}

// commit adds the position to the open transaction and orders it in the log.
func (w *worker) commit(ctx context.Context) error {
	w.position.end = w.reached
	if err := w.storePosition(ctx); err != nil {
		return err
	}
	for _, t := range w.changed {
		if err := w.storeTable(ctx, t); err != nil {
			return err
		}
	}
	wait, err := w.replica.CommitIn(ctx, &w.chain)
	if err != nil {
		return err
	}
	w.unsettled.Add(1)
	full := w.pendingBytes.Add(w.size) > maxPendingBytes
	w.pending <- pendingCommit{wait, w.position, w.size}
	// A table is shown as ready only when queries see its rows.
	if full || slices.ContainsFunc(w.changed, func(t *table) bool { return t.Ready }) {
		if err := w.settle(ctx); err != nil {
			return err
		}
		if err := w.releaseCopied(ctx); err != nil {
			return err
		}
	}
	for _, t := range w.changed {
		w.status.setTable(t, w.passOf(t) != nil)
	}
	w.size, w.changed = 0, w.changed[:0]
	return nil
}

// awaitCommits runs in a goroutine of its own and advances the durable position.
func (w *worker) awaitCommits() {
	for c := range w.pending {
		if err := c.wait(); err != nil {
			w.fail(err)
		} else {
			w.status.advance(c.position)
			w.stream.hurry()
		}
		w.pendingBytes.Add(-c.size)
		w.unsettled.Done()
	}
}

// settle waits until all earlier transactions are durable and visible.
func (w *worker) settle(ctx context.Context) error {
	w.unsettled.Wait()
	return ctx.Err()
}
