package ivm

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/processors/op"
)

// A view that goes on from its stored rows (history.go, resume.go) cannot always reach the result that its query would have given, as when
// events of an open window have expired. This file detects that. The caller takes the Loss after each step, and makes reads of the view fail.

// Loss is the reason why a view's rows may be wrong, or "".
type Loss string

const (
	// LostChange is the only Loss that a running view can have again and again.
	LostChange Loss = "a group whose input has expired, or was looked up, could not take a change exactly"
	// LostEarlier is found in a state or a Progress that an earlier release has stored.
	LostEarlier Loss = "an earlier release has let it go on without some of its input"

	lostFailed    Loss = "rows on which its earlier query failed could not be computed again"
	lostFiltered  Loss = "the groups that its HAVING leaves out have lost their expired rows"
	lostOpenRows  Loss = "events that had expired may have counted in its open windows or running totals"
	lostLookups   Loss = "the events of its open windows were looked up again"
	lostLateness  Loss = "it has counted events that were late"
	lostForReader Loss = "a corrected row came too late for a view that closes windows over it"
	lostHidden    Loss = "it has missed events of expired buckets, which coarser tiers lack"
)

// note records a loss. Any other reason takes the place of LostChange, which the view's owner may have accepted.
func (l *Loss) note(reason Loss) {
	if *l == "" || *l == LostChange {
		*l = reason
	}
}

// TakeLoss returns what the view has lost since the last call.
func (p *Program) TakeLoss() Loss {
	loss := p.timed.loss
	p.timed.loss = ""
	return loss
}

// LeaveUnfilled tells a new Program the columns that are NULL in its kept rows because the view has got them later.
func (p *Program) LeaveUnfilled(columns []int) { p.timed.unfilled = columns }

// noteLoss follows a replay, and reports a Loss if the rebuilt state may differ from the former one. If r.IfInexact is set, it returns that
// error instead.
func (r *resumer) noteLoss() error {
	t := r.timed
	// The old query may have failed on rows that the replay has not found, or of which it has left no record.
	wasHeld := slices.ContainsFunc(r.stored.streams, func(s *eventStream) bool { return s.earliestFailure != op.Never })
	recordedNoFailure := len(r.Failed) == 0 && !wasHeld
	// Late events matter if an event can affect other rows after its own window has closed.
	dependsOnLate := t.finalWatermarks != nil && (t.eventLifetime > 0 || r.watermarks.hasSessions())
	var loss Loss
	switch {
	case r.Failing && (len(r.pendingFailures) > 0 || recordedNoFailure):
		loss = lostFailed
	case len(t.lookupStreams) > 0 && !t.isRowByRow && slices.ContainsFunc(r.inputs, r.mayFindOtherRows):
		loss = lostLookups
	case dependsOnLate && r.stored.lateRows > 0 && r.stored.end.number == 0: // An earlier release has not recorded which events were late.
		loss = lostLateness
	case r.hasEmittedLate && r.IsAwaited:
		loss = lostForReader
	case t.lacksOpenRows(r.watermarkOf, r.Expiry):
		loss = lostOpenRows
	}
	if r.IfInexact != nil && (loss != "" || dependsOnLate && r.lacksLatePoints) {
		return r.IfInexact
	}
	if r.stored.hasLoss && !r.Empty && loss == "" {
		loss = LostEarlier
	}
	t.loss = loss
	return nil
}

// mayFindOtherRows reports whether the replay may have joined an event of an input that still matters with other rows than at its arrival.
func (r *resumer) mayFindOtherRows(in *storedRows) bool {
	first := 0
	if len(in.streams) == 1 && r.timed.finalWatermarks != nil {
		first = in.rows
		err := r.eachRecord(in.id, []int{in.streams[0].column}, func(rec arrow.Record, offset int) {
			closed := op.Before // Events up to this time are known not to matter.
			for i := 0; i < int(rec.NumRows()) && first == in.rows; i++ {
				if time := op.TimeAt(rec.Column(0), i); time > closed && r.timed.mayHoldEvent(time, r.watermarkOf) {
					first = offset + i
				} else {
					closed = max(closed, time)
				}
			}
		})
		if err != nil {
			return true
		}
	}
	return first < r.coveredRows(in) && (r.FindsOtherRows == nil || r.FindsOtherRows(in.id, first))
}

// lacksOpenRows reports whether the state that the view has at some watermarks may hold an event that has expired from its stream, such as
// an event of an open window. A replay cannot restore such an event.
func (t *timedCircuit) lacksOpenRows(watermarkOf func(*eventStream) int64, expiry Expiry) bool {
	c := t.finalWatermarks
	if c == nil {
		return false
	}
	expired := op.Before
	for _, s := range c.streams {
		if newest, hasExpired := expiry(s.relation, s.column); hasExpired && s.relation.Expires() {
			expired = max(expired, newest)
		}
	}
	return expired != op.Before && t.mayHoldEvent(expired, watermarkOf)
}

// mayHoldEvent reports whether an event of a given time may affect rows that a final view has not emitted at some watermarks.
func (t *timedCircuit) mayHoldEvent(time int64, watermarkOf func(*eventStream) int64) bool {
	c := t.finalWatermarks
	if t.eventLifetime == op.Never || c.hasSessions() { // An open session may have begun at any time.
		return true
	}
	// An event can affect rows up to eventLifetime later. It may still matter if a window of that later time is open, or if a watermark has
	// not passed that time.
	time = addSaturating(time, t.eventLifetime)
	return slices.ContainsFunc(c.streams, func(s *eventStream) bool { return time >= watermarkOf(s) }) || c.awaitsTime(time, watermarkOf)
}

// HoldsExpired reports whether the state of a view with emit = 'on_window_close' may hold events that have expired from their stream, so that
// a replay could not rebuild it. watermarks is a result of InputWatermarks.
func (p *Program) HoldsExpired(watermarks []int64, expiry Expiry) bool {
	c := p.timed.finalWatermarks
	if c == nil || len(watermarks) != len(c.streams) {
		return false
	}
	return p.timed.lacksOpenRows(func(s *eventStream) int64 { return watermarks[slices.Index(c.streams, s)] }, expiry)
}
