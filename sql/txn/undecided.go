package txn

import (
	"context"
	"errors"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// An append that has been submitted cannot be taken back, so a canceled commit keeps waiting for a grace period. If the log still has not
// answered, the client gets 08007 (outcome unknown), and the transaction is detached: it keeps its locks in the background until the outcome
// is known.

const (
	// outcomeGrace is how long a canceled commit still waits for the log, before its outcome counts as unknown.
	outcomeGrace = 2 * time.Second
	// shutdownGrace replaces outcomeGrace when the session is terminated. It is longer than the time for which a node that has lost its
	// leadership waits to learn the outcome of its writes.
	shutdownGrace = 6 * time.Second
)

// WithGrace returns the context in which to wait for a write that cannot be taken back. It ends some time after ctx, so that a cancellation
// leaves the outcome unknown only if the log hangs.
func WithGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	graceCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		grace := outcomeGrace
		if e, ok := errors.AsType[*errs.Error](context.Cause(ctx)); ok && e.State == codes.AdminShutdown {
			grace = shutdownGrace
		}
		time.AfterFunc(grace, cancel)
	})
	return graceCtx, func() {
		stop()
		cancel()
	}
}

// Undecided returns the error of a commit whose wait for l was canceled.
func Undecided(l log.Log) *errs.Error {
	reason := "it was canceled while it waited for the disk, or for a majority of the members"
	if l.Shared() != nil {
		reason = "the Kafka cluster does not answer"
	}
	return &errs.Error{Kind: errs.Unknown, State: codes.TransactionResolutionUnknown, Message: "the outcome of the commit is not known: " + reason,
		Hint: "It may still take effect: check before you retry."}
}

// MayWait reports whether Commit may wait for the log.
func (tx *Tx) MayWait() bool { return tx.Dirty() || len(tx.dependencies) > 0 }

// awaitOrDetach waits for an append. If ctx and its grace period end first, it detaches the transaction and returns true.
func (tx *Tx) awaitOrDetach(ctx context.Context, t *log.Ticket) bool {
	if t.Wait(ctx) == nil {
		return false
	}
	graceCtx, cancel := WithGrace(ctx)
	defer cancel()
	select {
	case <-t.Done():
		return false
	case <-graceCtx.Done():
	}
	tx.detach(ctx, t)
	return true
}

// awaitApplied waits until a durable append is applied to the tables. Canceling ctx cannot undo the append, so the wait normally continues.
// A cancellation ends it only if the disk is full, where the applier may be unable to proceed.
func (tx *Tx) awaitApplied(ctx context.Context, t *log.Ticket) error {
	err := tx.awaitHeap(ctx, t)
	canceled := ctx.Err() != nil
	for err != nil && canceled { // The wait goes on for one grace period at a time, with a check of the disk after each.
		graceCtx, cancel := WithGrace(ctx)
		err = tx.awaitHeap(graceCtx, t)
		canceled = graceCtx.Err() != nil
		cancel()
		if err != nil && canceled && tx.seq.isDiskFull() {
			tx.detach(ctx, t)
			return &errs.Error{Kind: errs.Unknown, State: codes.TransactionResolutionUnknown, Message: "the commit is in the log, but cannot take effect while the disk is full",
				Hint: "Free some space, and do not repeat the transaction."}
		}
	}
	return err
}

// awaitHeap waits until the append t is applied to the tables. That includes the applier's background writes: the rows of a large
// transaction, which it reads from the write buffer, and the new indexes of an altered table. It does not include the initial rows of a new
// relation. The session waits for those separately, because a client must be able to cancel that wait.
func (tx *Tx) awaitHeap(ctx context.Context, t *log.Ticket) error {
	o := &tx.seq.o
	if err := o.WaitApplied(ctx, t.Position); err != nil {
		return err
	}
	// The catalog now has the names of the transaction's new relations, so the creation of topics need no longer be blocked (names.go).
	tx.names.release()
	for rel := range tx.Relations() {
		if err := o.AwaitTable(ctx, rel.ID); err != nil {
			return err
		}
	}
	for _, r := range tx.catalogRecords {
		if r.Relation == nil || r.Version <= 1 { // Version 1 is a new relation.
			continue
		}
		for x := range r.Relation.IndexesWithEntries() {
			if err := o.AwaitTable(ctx, x.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

// detach separates a transaction from its session when the session stops waiting for the commit. A goroutine keeps the transaction's locks
// and files until the append has failed or is applied.
func (tx *Tx) detach(ctx context.Context, t *log.Ticket) {
	s := tx.seq
	s.mu.Lock()
	// Locks of the same owner never conflict. A new owner makes the session's next transaction wait for these locks too.
	tx.party = &LockOwner{PID: tx.party.PID}
	s.mu.Unlock()
	tx.outcomeKnown = make(chan struct{})
	// This goroutine always ends, because the log completes every ticket, at the latest when it stops.
	go func() {
		defer close(tx.outcomeKnown)
		<-t.Done()
		if t.Err() != nil {
			s.forgetDefinitions(tx.catalogRecords)
		} else {
			_ = tx.awaitHeap(context.WithoutCancel(ctx), t) // it fails only when the node stops
		}
		tx.release()
	}()
}

// AfterOutcome calls f at once or, if Commit has returned without knowing the outcome, as soon as that is known.
func (tx *Tx) AfterOutcome(f func()) {
	if tx.outcomeKnown == nil {
		f()
		return
	}
	go func() {
		<-tx.outcomeKnown
		f()
	}()
}
