package ivm

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/processors/op"
)

// An append-only view that has lost its state rebuilds it by replaying the stored events up to its saved Progress (resume.go). That cannot
// always reproduce the former state, for example because events have expired. That is a gap. This file detects gaps, which the view then
// shows as warnings.

// noteGaps gives the view a warning if its rows may differ from those of a view that has never lost its state. Those rows are never
// corrected, so the warning is stored as a part of the Progress.
func (r *resumer) noteGaps() error {
	t, h := r.t, newHistory(r.t.program)
	h.keys, h.floors = nil, nil
	if !r.Empty {
		h.gap, h.setAside = r.stored.gap, r.stored.setAside
	}
	mayBeLate, err := r.mayHaveMissedLateRows()
	if r.Lost || mayBeLate || r.Interrupted && r.hasMissed() && len(t.lookingUp) > 0 {
		h.gap = r.now
	}
	wasHeld := slices.ContainsFunc(r.stored.streams, func(s *eventStream) bool { return s.failed != op.Never })
	lacksFailed := r.Failing && (len(r.unfound) > 0 || len(r.Failed) == 0 && !wasHeld)
	looksUpAgain := len(t.lookingUp) > 0 && (!t.byEvent || r.Failing)
	// The view of an earlier release has not recorded which events were late.
	dependsOnLate := t.closer != nil && (t.reach > 0 || r.c.hasSessions())
	countsLate := dependsOnLate && r.stored.late > 0 && r.stored.end.number == 0
	isInexact := lacksFailed || looksUpAgain || countsLate || r.hasEmittedLate && r.IsAwaited || r.lacksOpenRows()
	if r.IfInexact != nil && (isInexact || dependsOnLate && r.lacksCrossings) {
		return r.IfInexact
	}
	if isInexact {
		h.setAside++
	}
	if h.gap != 0 || h.setAside > 0 {
		t.history = h
	}
	return err
}

// mayHaveMissedLateRows reports whether a final view that had stopped would have found one of the missed rows late.
func (r *resumer) mayHaveMissedLateRows() (may bool, _ error) {
	for _, in := range r.inputs {
		for _, s := range in.streams {
			if !r.Interrupted || r.t.closer == nil || r.Missed[in.id] == 0 || s.relation.Final {
				continue
			}
			// A stream's event time passes its newest event only through an idle_timeout, an input view or other shards. Otherwise the
			// stored progress says where the view had stopped.
			newest := s.reached
			if i := r.stored.end.find(s); i >= 0 && !s.stage && !s.shared && s.rules.idle == 0 {
				newest = max(r.stored.streams[i].whole.newest, r.stored.streams[i].reached)
			}
			err := r.eachRecord(in.id, []int{s.column}, func(rec arrow.Record, first int) {
				for i := max(r.covered(in)-first, 0); i < int(rec.NumRows()); i++ {
					if time := op.TimeAt(rec.Column(0), i); time != op.Never {
						may = may || time < earlier(newest, s.delay)
						newest = max(newest, time)
					}
				}
			})
			if err != nil {
				return false, err
			}
		}
	}
	return may, nil
}

// lacksOpenRows reports whether an operator might still hold an event that has expired.
func (r *resumer) lacksOpenRows() bool {
	expired := op.Before
	for _, s := range r.c.streams {
		if newest, some := r.Expiry(s.relation, s.column); some && s.relation.Expires() {
			expired = max(expired, newest)
		}
	}
	if r.t.closer == nil || expired == op.Before {
		return false
	}
	if r.t.reach == op.Never || r.c.hasSessions() { // An open session may have begun at any time.
		return true
	}
	expired = later(expired, r.t.reach)
	return r.c.awaitsTime(expired, stay) || slices.ContainsFunc(r.c.streams, func(s *eventStream) bool { return expired >= r.watermarkOf(s) })
}

// HoldsExpired reports whether a view whose failing query can be corrected still holds events in its state that have expired from their
// stream. watermarks is a result of InputWatermarks, and the events are those that it has not passed yet.
func (p *Program) HoldsExpired(watermarks []int64, expiry Expiry) bool {
	c := p.time.closer
	if c == nil || !p.time.correctable || len(watermarks) != len(c.streams) {
		return false
	}
	least := op.Never
	for i, s := range c.streams {
		least = min(least, s.inMicros(watermarks[i]))
	}
	return slices.ContainsFunc(c.streams, func(s *eventStream) bool {
		newest, some := expiry(s.relation, s.column)
		return some && newest >= least
	})
}
