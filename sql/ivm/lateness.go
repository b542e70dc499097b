package ivm

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/version"
)

// This file warns the user of two problems with a view's watermark: many events arrive behind it, or a partition or an open Kafka
// transaction has kept it from advancing for minutes.

const (
	// latenessPeriod is how long a watermark may be held back without a warning. Late rows are counted over the current and the previous
	// period of this length.
	latenessPeriod = int64(5 * time.Minute / time.Microsecond)
	// A partition gets a warning if more than 1/lateShare of its rows are late, and the late rows number at least minLateRows.
	lateShare, minLateRows = 100, 10
)

// lateness has the statistics for the warnings about a stream's watermark. It affects no row, and is not saved in checkpoints.
type lateness struct {
	// tallies count rows by partition: index 0 for the current period, whose number is period, and index 1 for the period before it.
	tallies [2]map[int32]tally
	period  int64
	// reached is the event time at which the stream is stuck although it has newer events.
	// since is the log's time when it got stuck there, or 0 if it is not stuck.
	reached, since int64
}

type tally struct{ rows, late int64 }

func (l *lateness) count(a Append, rows, late int64) {
	l.rotatePeriod(a.Time.UnixMicro())
	t := l.tallies[0][a.Partition]
	l.tallies[0][a.Partition] = tally{t.rows + rows, t.late + late}
}

// rotatePeriod starts a new period if now lies outside the current one.
func (l *lateness) rotatePeriod(now int64) {
	period := now / latenessPeriod
	if period == l.period && l.tallies[0] != nil {
		return
	}
	if period > l.period+1 {
		l.tallies[0] = nil
	}
	l.tallies, l.period = [2]map[int32]tally{{}, l.tallies[0]}, period
}

func (l *lateness) noteProgress(reached, newest, now int64) {
	if newest <= reached {
		l.since = 0
	} else if l.since == 0 || reached != l.reached {
		l.reached, l.since = reached, now
	}
}

// worstPartition returns the partition with the most late rows in the last two periods before now, and its counts. It considers only
// partitions that exceed lateShare and minLateRows. most is zero if there is no such partition.
func (l *lateness) worstPartition(now int64) (partition int32, most tally) {
	sums := map[int32]tally{}
	for age, tallies := range l.tallies {
		// These tallies belong to the period l.period-age, and count only if that is the period of now or the one before it.
		if now/latenessPeriod > l.period-int64(age)+1 {
			break
		}
		for p, t := range tallies {
			sums[p] = tally{sums[p].rows + t.rows, sums[p].late + t.late}
		}
	}
	for _, p := range slices.Sorted(maps.Keys(sums)) {
		if t := sums[p]; t.late >= minLateRows && t.late*lateShare > t.rows && t.late > most.late {
			partition, most = p, t
		}
	}
	return partition, most
}

// Lateness returns warnings for a view with emit = 'on_window_close' that has recently had many late rows, or whose watermark has been held
// back for minutes.
func (p *Program) Lateness() (warnings []version.Warning) {
	c := p.timed.finalWatermarks
	if c == nil {
		return nil
	}
	for _, s := range c.streams {
		if c.lateRows >= minLateRows {
			warnings = append(warnings, s.warnOfLateRows(c.now)...)
		}
		if since := s.lateness.since; since != 0 && c.now-since >= latenessPeriod && !s.isSharded {
			warnings = append(warnings, s.warnOfHold(c.now)...)
		}
	}
	return warnings
}

func (s *eventStream) warnOfLateRows(now int64) []version.Warning {
	partition, t := s.lateness.worstPartition(now)
	if t.late == 0 {
		return nil
	}
	source := fmt.Sprintf("in partition %d of %q", partition, s.name)
	if s.isView || partition == AllPartitions {
		source = fmt.Sprintf("of %q", s.name)
	}
	return []version.Warning{{Text: fmt.Sprintf("%d of the last %d events %s were late", t.late, t.rows, source),
		Hint: "Raise the stream's idle_timeout for a backlog or a partition that pauses, and its watermark for events out of order. " +
			"If miracledb_views.watermark is in the future, lower max_future. Then create the view again to count the late events."}}
}

func (s *eventStream) warnOfHold(now int64) []version.Warning {
	cause, least := "", op.Never
	for index := range max(len(s.partitions), int(s.rules.partitions)) {
		p := noProgress
		if index < len(s.partitions) {
			p = s.partitions[index]
		}
		if s.isSilent(p, now) {
			p.newest = max(p.newest, s.silentTime)
		}
		if p.newest < least {
			cause, least = fmt.Sprintf("partition %d, which has no newer event", index), p.newest
		}
	}
	for _, t := range s.openTxns {
		if t.newest <= s.reached {
			cause = fmt.Sprintf("an open transaction of producer %d in partition %d", t.producer, t.partition)
		}
	}
	held := (time.Duration(now-s.lateness.since) * time.Microsecond).Truncate(time.Minute)
	return []version.Warning{{Text: fmt.Sprintf("the watermark of %q has been held back for %v by %s", s.name, held, cause),
		Hint: "End the transaction, correct or stop the partition's producer, or lower the stream's idle_timeout."}}
}
