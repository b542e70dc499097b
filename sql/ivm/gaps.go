package ivm

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/processors/op"
)

// An append-only view that has lost its state rebuilds it by replaying the stored events (resume.go). The view's stored Progress (r.stored) says
// how many events it had read, and under which watermarks. Events that were appended after that point are called missed. The replay cannot always
// reproduce the former state, for example because events have expired. That is a gap. This file detects gaps, which the view then shows as warnings.
//
// There are two warnings: history.resumedAt says that missed events may be absent or wrongly counted, and history.inexactChanges says that the
// rebuilt state may differ from the lost one.

// noteGaps gives the view a warning if its rows may differ from those of a view that has never lost its state. Such rows are never corrected,
// so the warning is stored with the view's Progress. If r.IfInexact is set, noteGaps returns that error for an inexact replay instead.
func (r *resumer) noteGaps() error {
	t, h := r.timed, newHistory(r.timed.program)
	h.keys, h.floors = nil, nil // The history is used here only for its warnings, resumedAt and inexactChanges. It keeps no rows.
	// The earlier warnings remain, unless the view has never had a row (r.Empty).
	if !r.Empty {
		h.resumedAt, h.inexactChanges = r.stored.resumedAt, r.stored.inexactChanges
	}
	// The first warning applies if missed events have expired (r.Lost), or may have been late. It also applies if the view had stopped
	// (r.Interrupted) and joins missed events with a lookup() table, which may have changed since.
	mayBeLate, err := r.mayHaveMissedLateRows()
	missedLookups := r.Interrupted && r.hasMissed() && len(t.lookupStreams) > 0
	if r.Lost || mayBeLate || missedLookups {
		h.resumedAt = r.now
	}
	// r.Failing says that the old query had failed on some rows. lacksFailed says that the replay has not found them all, or that the old query has
	// left no record of them. looksUpAgain says that the replay may have joined old events with the current rows of a lookup() table.
	wasHeld := slices.ContainsFunc(r.stored.streams, func(s *eventStream) bool { return s.earliestFailure != op.Never })
	recordedNoFailure := len(r.Failed) == 0 && !wasHeld
	lacksFailed := r.Failing && (len(r.pendingFailures) > 0 || recordedNoFailure)
	looksUpAgain := len(t.lookupStreams) > 0 && (!t.isRowByRow || r.Failing)
	// A view of an earlier release has not recorded which events were late (r.stored.end.number is 0), so the replay counts them as on time.
	// That matters if an event can affect other rows after its own window has closed.
	dependsOnLate := t.finalWatermarks != nil && (t.eventLifetime > 0 || r.watermarks.hasSessions())
	countsLate := dependsOnLate && r.stored.lateRows > 0 && r.stored.end.number == 0
	// If the replay has emitted a row on which the old query failed, that row is behind this view's watermark. Another view that closes its windows
	// by that watermark (r.IsAwaited) may drop the row as late.
	isLateForReader := r.hasEmittedLate && r.IsAwaited
	isInexact := lacksFailed || looksUpAgain || countsLate || isLateForReader || r.lacksOpenRows()
	// If only some records of late rows were lost (r.lacksLatePoints), the replay may be inexact. That suffices for the error, but gives no warning.
	mayCountLate := dependsOnLate && r.lacksLatePoints
	if r.IfInexact != nil && (isInexact || mayCountLate) {
		return r.IfInexact
	}
	if isInexact {
		h.inexactChanges++
	}
	if h.resumedAt != 0 || h.inexactChanges > 0 {
		t.history = h
	}
	return err
}

// mayHaveMissedLateRows is for a view with emit = 'on_window_close' that resumes after a stop. It reports whether one of the rows that arrived
// during the stop might have been late if the view had been running.
func (r *resumer) mayHaveMissedLateRows() (may bool, _ error) {
	for _, in := range r.inputs {
		for _, s := range in.streams {
			if !r.Interrupted || r.timed.finalWatermarks == nil || r.Missed[in.id] == 0 || s.relation.Final {
				continue
			}
			// newest estimates the stream's event time before the first missed row. An idle_timeout, an input view or other shards can move that time
			// without a row of the stream, so the current value is used in those cases. Otherwise the value that the view had stored is used.
			newest := s.reached
			if i := r.stored.end.find(s); i >= 0 && !s.isView && !s.isSharded && s.rules.streamTimeout == 0 {
				newest = max(r.stored.streams[i].overall.newest, r.stored.streams[i].reached)
			}
			err := r.eachRecord(in.id, []int{s.column}, func(rec arrow.Record, first int) {
				// The first coveredRows rows were read before the stop. Each later row is compared with the watermark that the rows before it give.
				for i := max(r.coveredRows(in)-first, 0); i < int(rec.NumRows()); i++ {
					if time := op.TimeAt(rec.Column(0), i); time != op.Never {
						may = may || time < subSaturating(newest, s.delay)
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

// lacksOpenRows reports whether the lost state may have held an event that has since expired from its stream, such as an event of an open
// window. The replay cannot restore such an event.
func (r *resumer) lacksOpenRows() bool {
	expired := op.Before
	for _, s := range r.watermarks.streams {
		if newest, hasExpired := r.Expiry(s.relation, s.column); hasExpired && s.relation.Expires() {
			expired = max(expired, newest)
		}
	}
	if r.timed.finalWatermarks == nil || expired == op.Before {
		return false
	}
	if r.timed.eventLifetime == op.Never || r.watermarks.hasSessions() { // An open session may have begun at any time.
		return true
	}
	// An expired event can affect rows up to eventLifetime later. It may still matter if a window of that later time is open, or if a stored
	// watermark has not passed that time.
	expired = addSaturating(expired, r.timed.eventLifetime)
	return r.watermarks.awaitsTime(expired, currentWatermark) || slices.ContainsFunc(r.watermarks.streams, func(s *eventStream) bool { return expired >= r.watermarkOf(s) })
}

// HoldsExpired reports whether the view's state may hold events that have expired from their stream, so that a replay could not rebuild it.
// watermarks is a result of InputWatermarks, and the state holds the events that those watermarks have not passed. The result is false
// unless the view has emit = 'on_window_close' and records its failing events for a corrected query.
func (p *Program) HoldsExpired(watermarks []int64, expiry Expiry) bool {
	c := p.timed.finalWatermarks
	if c == nil || !p.timed.correctable || len(watermarks) != len(c.streams) {
		return false
	}
	least := op.Never
	for i, s := range c.streams {
		least = min(least, s.inMicros(watermarks[i]))
	}
	return slices.ContainsFunc(c.streams, func(s *eventStream) bool {
		newest, hasExpired := expiry(s.relation, s.column)
		return hasExpired && newest >= least
	})
}
