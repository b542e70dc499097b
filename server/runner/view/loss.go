package view

import (
	"fmt"

	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/version"
)

// A view is exact, or it fails. If a view has had to go on without some of its input, this file stores that loss with its rows. Reads then
// fail until a replacement WITH (discard_expired) accepts the loss, or computes the view from whole inputs. The circuit keeps running
// meanwhile, so that nothing more is lost.

const (
	lostExpired    ivm.Loss = "events that it had not taken have expired, or were replaced"
	lostChanges    ivm.Loss = "its groups whose input has expired may lack changes that came while it was not running"
	lostLookupTime ivm.Loss = "a table that it looks up has changed while it was not running"
	lostPartOfStep ivm.Loss = "it stopped amid an append"
	lostJoinedRows ivm.Loss = "events were joined with a view that was failing or stopped"
	lostInReplay   ivm.Loss = "its earlier query stopped in a replay, and not in the original run: restore again with the original's --memory"
)

// ErrStateLost stops a view instead of computing it from what is left of its input, because its rows may be the only copy of the rest.
var ErrStateLost = fmt.Errorf("%w: its state is lost, and rows that it was computed from have expired or were read by lookup", version.ErrInexact)

// loss is a task's copy of its view's viewstore.Loss.
type loss struct {
	record *viewstore.Loss
	// isUnsaved is set until a step has written record.
	isUnsaved bool
}

// countDiscards returns catalog.Relation.Discards of the view, or of the user's view if it is a part.
func (k *Task) countDiscards() uint64 {
	if whole, ok := k.catalog.ByID(k.v.rel.PartOf); ok {
		return whole.Discards
	}
	return k.v.rel.Discards
}

// isInexact reports whether the view has a loss that its owner has not accepted.
func (k *Task) isInexact() bool {
	return k.loss.record != nil && k.loss.record.Discards >= k.countDiscards()
}

// findLoss returns the error with which reads of an inexact view fail, or nil.
func (k *Task) findLoss() error {
	if !k.isInexact() {
		return nil
	}
	return fmt.Errorf("%w, because %s", version.ErrInexact, k.loss.record.Reason)
}

// lose makes the view inexact, unless reason is "" or the view's definition accepts it.
func (k *Task) lose(reason ivm.Loss) {
	v := k.v
	if reason == "" || v.acceptsLoss || reason == ivm.LostChange && v.rel.DiscardsExpired || k.isInexact() {
		return
	}
	record := &viewstore.Loss{Discards: k.countDiscards(), Reason: reason}
	if reason == ivm.LostEarlier { // A checkpoint reports it at each start, also after it was accepted.
		record.Discards = 0
	}
	k.loss = loss{record, true}
}

// saveLoss stores what the view has lost in a step. b is nil in a replay of a step whose writes are already stored, and so is its loss.
func (k *Task) saveLoss(b *viewstore.Batch) error {
	if v := k.v; v.isRunning() {
		if found := v.program.TakeLoss(); b != nil {
			k.lose(v.lossInFill)
			k.lose(found)
		}
		v.lossInFill, v.acceptsLoss = "", false
	}
	if b == nil || !k.loss.isUnsaved {
		return nil
	}
	k.loss.isUnsaved = false
	return viewstore.WriteLoss(b, k.v.rel.ID, k.loss.record)
}
