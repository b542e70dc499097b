package ivm

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/version"
)

// This file warns the user of three problems with a view's watermark: many events arrive behind it, most are too far ahead to move it, or a
// partition or an open Kafka transaction keeps it from advancing.

const (
	// holdAlarmAfter is how long a watermark may be held back without an alarm.
	holdAlarmAfter = 30 * time.Second
	// usualSkew is how far the event times of partitions may be apart without a finding, if the watermark's interval is shorter.
	usualSkew = int64(10 * time.Second / time.Microsecond)
	// Late rows are counted over the current and the previous period of length latenessPeriod.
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

// tally counts rows, and those among them that were late or beyond max_future.
type tally struct{ rows, late, ahead int64 }

func (t tally) plus(u tally) tally { return tally{t.rows + u.rows, t.late + u.late, t.ahead + u.ahead} }

func (l *lateness) count(a Append, t tally) {
	l.rotatePeriod(a.Time.UnixMicro())
	l.tallies[0][a.Partition] = l.tallies[0][a.Partition].plus(t)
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

// recentTallies returns the counts of each partition in the last two periods before now.
func (l *lateness) recentTallies(now int64) map[int32]tally {
	sums := map[int32]tally{}
	for age, tallies := range l.tallies {
		// These tallies belong to the period l.period-age, and count only if that is the period of now or the one before it.
		if now/latenessPeriod > l.period-int64(age)+1 {
			break
		}
		for p, t := range tallies {
			sums[p] = sums[p].plus(t)
		}
	}
	return sums
}

// Lateness returns what is wrong with the watermark of a view with emit = 'on_window_close'.
func (p *Program) Lateness() (warnings []version.Warning) {
	c := p.timed.finalWatermarks
	if c == nil {
		return nil
	}
	for _, s := range c.streams {
		tallies := s.lateness.recentTallies(c.now)
		if c.lateRows >= minLateRows {
			warnings = append(warnings, s.warnOfLateRows(tallies)...)
		}
		if !s.isView {
			warnings = append(warnings, s.warnOfFutureRows(tallies)...)
		}
		if s.lateness.since != 0 && !s.isSharded && !s.isView {
			warnings = append(warnings, s.warnOfHold(c.now)...)
		}
	}
	return warnings
}

// warnOfLateRows names the partition with the most late rows, among those that exceed lateShare and minLateRows.
func (s *eventStream) warnOfLateRows(tallies map[int32]tally) (warnings []version.Warning) {
	most := int64(0)
	for _, p := range slices.Sorted(maps.Keys(tallies)) {
		if t := tallies[p]; t.late >= minLateRows && t.late*lateShare > t.rows && t.late > most {
			most, warnings = t.late, []version.Warning{{Text: fmt.Sprintf("%d of the last %d events %s were late", t.late, t.rows, s.describeSource(p)),
				Hint: "Raise the stream's idle_timeout for a backlog or a partition that pauses, and its watermark for events out of order. " +
					"If miracledb_views.watermark is in the future, lower max_future. Then create the view again to count the late events."}}
		}
	}
	return warnings
}

// warnOfFutureRows names a partition most of whose events do not move the watermark.
func (s *eventStream) warnOfFutureRows(tallies map[int32]tally) []version.Warning {
	for _, p := range slices.Sorted(maps.Keys(tallies)) {
		if t := tallies[p]; t.ahead*2 > t.rows {
			return []version.Warning{{
				Text: fmt.Sprintf("%d of the last %d events %s were more than max_future ahead of the server's clock, and close no window", t.ahead, t.rows, s.describeSource(p)),
				Hint: "Correct the producer's clock. For local times in a column without a time zone, raise the stream's max_future."}}
		}
	}
	return nil
}

func (s *eventStream) describeSource(partition int32) string {
	if s.isView || partition == AllPartitions {
		return fmt.Sprintf("of %q", s.name)
	}
	return fmt.Sprintf("in partition %d of %q", partition, s.name)
}

// warnOfHold names what keeps the watermark behind the stream's newest event. The partitions of a stream are never quite level, so a
// small distance does not count.
func (s *eventStream) warnOfHold(now int64) []version.Warning {
	if subSaturating(s.overall.newest, max(s.delay, usualSkew)) <= s.reached {
		return nil
	}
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
	return []version.Warning{{Text: fmt.Sprintf("the watermark of %q is held back by %s", s.name, cause),
		Hint:  "End the transaction, or correct the partition's producer. To go on without a silent partition, set or lower the stream's idle_timeout.",
		Alarm: time.UnixMicro(s.lateness.since).Add(holdAlarmAfter)}}
}
