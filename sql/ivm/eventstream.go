package ivm

import (
	"cmp"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file computes the event time that one input of a view has reached. The input's watermark is that time minus the stream's delay. Two clocks
// are involved: event times come from the rows, and the log's time (now, activeAt) is the commit time of appends. No wall clock is read, so a
// replay gives the same watermarks.
//
// There are two timeouts. A partition is silent once it has had no rows for the partition timeout, and then stops holding the watermark back.
// The whole stream is idle once it has had no rows for the stream timeout, and its event time then advances with the log's time. The option
// idle_timeout sets both. Without it, no partition becomes silent and the stream never becomes idle.
//
// A view's watermarkTracker (watermark.go) and the StreamTracker (streams.go) drive each eventStream: observeAppend reads the rows of an append,
// commit applies the append, and advance lets time pass. advance stores the results of silentTimeAt and reachedAt, which only predict. A backfill
// finds the first event time in another way (streamstart.go).

const (
	// defaultMaxFuture is how far an event's time may be ahead of its commit and still move the watermark. One wrong clock makes the events
	// of at most that long late.
	defaultMaxFuture = time.Minute
	// noTimeout is the partition timeout of a stream without idle_timeout, in microseconds. It can be added to any time of the log.
	noTimeout = op.Never / 4
	// These are the defaults of streams from before catalog.ExactSemantics.
	releasedMaxFuture, releasedPartitionTimeout = 24 * time.Hour, 3 * time.Second
	// samplesPerTimeout is how many samples of a stream's progress (streamState.samples) are kept for each partition timeout. Because the samples
	// are coarse, a silent partition may hold the watermark back for up to 1/samplesPerTimeout of the timeout longer.
	samplesPerTimeout = 16
)

// streamRules are the options of a stream that affect its watermark, with durations in microseconds. maxFuture is the option max_future, and
// partitionTimeout is the option idle_timeout, or noTimeout.
type streamRules struct {
	// partitions is the number of the stream's partitions, or 0 for a stream of an earlier release, whose partitions all count as one.
	partitions, maxFuture, partitionTimeout int64
	// streamTimeout is how long the whole stream must be silent before its event time advances with the log's time. Zero means never.
	streamTimeout int64
	// semantics is the version of the rules under which the stream was defined (catalog.Relation.Mapping). It is 0 for every version before
	// catalog.WatermarkSemantics.
	semantics int64
}

func rulesOf(r *catalog.Relation) streamRules {
	rules := streamRules{
		partitions:    int64(max(r.Partitions, 1)),
		maxFuture:     plan.TimeOption(r, "max_future", defaultMaxFuture).Microseconds(),
		streamTimeout: plan.TimeOption(r, "idle_timeout", 0).Microseconds(),
	}
	rules.partitionTimeout = cmp.Or(rules.streamTimeout, noTimeout)
	if r.Mapping < catalog.ExactSemantics {
		rules.maxFuture = plan.TimeOption(r, "max_future", releasedMaxFuture).Microseconds()
		rules.partitionTimeout = cmp.Or(rules.streamTimeout, releasedPartitionTimeout.Microseconds())
	}
	if r.Mapping < catalog.RecordSemantics {
		// Earlier releases treated all partitions as one, and a replay must close the same windows as they did.
		rules.partitions = 0
	}
	if r.Mapping >= catalog.WatermarkSemantics {
		rules.semantics = int64(r.Mapping)
	}
	return rules
}

// isLegacy reports whether the rules are those before catalog.WatermarkSemantics. Under them a partition counts as silent whenever it has
// no row that is on time, even during an open transaction or an outage of the server (holds.go).
func (r streamRules) isLegacy() bool { return r.semantics == 0 }

// timeProgress is the progress of a partition or a stream. newest is the greatest event time that it has had, and activeAt is the log's
// time at which it was last active, from which its timeout counts.
type timeProgress struct{ newest, activeAt int64 }

var noProgress = timeProgress{op.Before, op.Before}

// streamState is what is known from the appends to a stream so far. overall is the progress of all partitions together.
type streamState struct {
	overall    timeProgress
	partitions []timeProgress
	// silentTime is the event time that silent partitions count as having reached.
	silentTime int64
	// samples are recent values of overall, oldest first. A sample raises silentTime once it is older than the partition timeout.
	samples []timeProgress
	// openTxns are the open Kafka transactions. Each keeps the event time of its partition from advancing.
	openTxns []openTxn
}

var noState = streamState{overall: noProgress, silentTime: op.Before}

// eventStream tracks the event time that one input of a view has reached, which is the minimum of its partitions' newest event times. A
// silent partition counts as being where the whole stream was one partition timeout ago. So the first batch of a backlog does not make the other
// partitions late, however long they have been silent. An open transaction or an outage of the server does not count as silence (holds.go).
//
// The event time rises only between appends, so it does not depend on how the appends are divided into ticks.
type eventStream struct {
	relation *catalog.Relation // the definition from which the field rules was read; nil after a Restore
	id       delta.RelationID
	name     string
	column   int
	delay    int64
	// unit is the event-time column's unit in microseconds: 1 for a timestamp, and a day for a date. The watermark has the same unit.
	unit int64
	// isView says that the input is a view, which reports its own watermark. announced is the latest watermark that it has reported.
	isView    bool
	announced int64
	// isSharded says that the stream is sharded. The field reached then moves only when the log announces an event time for all shards (Announcement).
	isSharded bool
	// owner tracks the watermarks of the view that reads this input.
	owner *watermarkTracker
	watermarkUse
	inferenceSources
	backfillTimes
	// earliestFailure is the earliest time of an event on which the view's query has failed, or op.Never. The watermark does not pass it,
	// so that a corrected query can still count the event.
	earliestFailure int64
	// consumed has the number of rows that have been read, and the event time of the last row.
	consumed rowsRead
	// recordedWatermark is the watermark that watermarkTracker.noteLate has last recorded, so that a replay can find the same rows late.
	recordedWatermark int64

	rules streamRules
	streamState
	// reached is the event time to which the stream has advanced. It never falls, and the watermark is delay behind it.
	reached  int64
	lateness lateness

	// pendingTimes is the newest time in each partition of the append that is being read.
	pendingTimes []partitionTime
	// rows is the tick's delta. The rows before index rowsObserved have been read, and those before index rowsFed have been passed to the graph.
	rows                  delta.Delta
	rowsObserved, rowsFed int
}

// watermarkUse has the watermark of an input, and says how the view's operators use it.
type watermarkUse struct {
	// readsLate says that the view's query reads this input through late_rows().
	readsLate bool
	// lag is how far this stream's watermark must be past a window before the window closes. It is positive if a join may pair the stream's
	// rows with earlier rows of another stream.
	lag int64
	// isAwaited says that the view's windows close only when this stream's watermark has passed them. usesOwnWatermark says that a row is
	// late if it is behind this stream's watermark, and not if it is behind the view's combined watermark.
	isAwaited, usesOwnWatermark bool
	watermark                   op.Watermark
	// floor is a lower bound for the watermark (StreamProgress.Floor). A new view that reads late_rows() starts with it, so that it lists
	// the rows that older views drop as late.
	floor int64
	// pinned, unless it is nil, is a fixed watermark that replaces the computed one: see Program.PinWatermarks.
	pinned *int64
}

type partitionTime struct {
	partition int32
	newest    int64
}

func newEventStream(rel *catalog.Relation, column int) *eventStream {
	delay, _ := plan.Watermark(rel)
	unit := int64(1)
	if column >= 0 && rel.Columns[column].Type.OID == row.Date {
		unit = microsPerDay
	}
	return &eventStream{
		relation:          rel,
		id:                rel.ID,
		name:              rel.Name,
		column:            column,
		delay:             delay.Microseconds(),
		rules:             rulesOf(rel),
		isView:            rel.Kind != catalog.Stream,
		unit:              unit,
		earliestFailure:   op.Never,
		consumed:          rowsRead{last: op.Before},
		recordedWatermark: op.Before,
		watermarkUse:      watermarkUse{floor: op.Before, watermark: op.Watermark{Old: op.Before, New: op.Before}},
		streamState:       noState,
		reached:           op.Before,
		announced:         op.Before,
	}
}

// updateRules reads the stream's options, such as idle_timeout, from a catalog. They apply from the log's time now on, so the stream first
// advances to that time under the old options. It does not advance if filling is set, which means that the view is being backfilled.
func (s *eventStream) updateRules(snap *catalog.Snapshot, now int64, filling bool) {
	if snap == nil {
		return
	}
	if r, ok := snap.ByID(s.id); ok && r != s.relation {
		rules := rulesOf(r)
		if rules != s.rules && !filling {
			s.advance(now)
		}
		if rules.partitionTimeout < s.rules.partitionTimeout && !rules.isLegacy() {
			// The times of the samples were rounded up to a fraction of the old, longer partition timeout, so they may be hours in the future.
			for i := range s.samples {
				s.samples[i].activeAt = min(s.samples[i].activeAt, now)
			}
		}
		s.rules = rules
		if delay, ok := plan.Watermark(r); ok {
			s.delay = delay.Microseconds()
		}
		s.relation, s.name = r, r.Name
	}
}

// silentTimeAt returns the event time that silent partitions count as having reached at the log's time now. It also returns how many of the
// samples in s.samples are older than the partition timeout by then.
func (s *eventStream) silentTimeAt(now int64) (silentTime int64, samples int) {
	silentTime = s.silentTime
	for ; samples < len(s.samples) && s.samples[samples].activeAt+s.rules.partitionTimeout <= now; samples++ {
		silentTime = max(silentTime, s.samples[samples].newest)
	}
	return silentTime, samples
}

func (s *eventStream) isSilent(p timeProgress, now int64) bool {
	return p.activeAt+s.rules.partitionTimeout <= now
}

// isIdle reports whether the whole stream has been silent for the stream timeout, so that its event time advances with the log's time.
func (s *eventStream) isIdle(now int64) bool {
	return s.rules.streamTimeout > 0 && s.overall.activeAt+s.rules.streamTimeout <= now
}

// countsForAllPartitions reports whether a row of the given partition advances the event time of all partitions. That is so for rows that
// SQL has inserted, and for a stream that has, or is treated as having, a single partition.
func (s *eventStream) countsForAllPartitions(partition int32) bool {
	isOnlyPartition := s.rules.partitions == 1 && partition == 0
	return partition == AllPartitions || s.rules.partitions == 0 || isOnlyPartition
}

// partition returns the progress of a partition, which it adds if necessary.
func (s *eventStream) partition(index int32) *timeProgress {
	for len(s.partitions) <= int(index) {
		s.partitions = append(s.partitions, noProgress)
	}
	return &s.partitions[index]
}

// minPartitionTime returns the event time that all partitions will have reached at the log's time now, if no more rows arrive. It is what
// reachedAt uses for a stream that is not idle.
func (s *eventStream) minPartitionTime(now int64) int64 {
	if s.isSharded {
		return s.reached
	}
	silentTime, _ := s.silentTimeAt(now)
	least := s.minOpenTxnTime(now)
	// A partition that has never had a row may be missing from s.partitions, and counts as silent.
	if int64(len(s.partitions)) < max(s.rules.partitions, 1) {
		least = min(least, silentTime)
	}
	for _, p := range s.partitions {
		if s.isSilent(p, now) {
			p.newest = max(p.newest, silentTime)
		}
		least = min(least, p.newest)
	}
	return max(s.reached, least)
}

// reachedAt returns the event time that the stream will have reached at the log's time now, if no more rows arrive.
func (s *eventStream) reachedAt(now int64) int64 {
	// The event time of an idle stream is its newest event time plus the log's time that has passed since its last activity. An open Kafka
	// transaction caps that advance. The rule does not apply to a sharded stream, which only an Announcement moves, or to a stream without events.
	if s.isIdle(now) && !s.isSharded && s.overall.newest != op.Before {
		return max(s.reached, min(s.overall.newest+now-s.overall.activeAt, s.minOpenTxnTime(now)))
	}
	// inferredTimeAt is op.Before unless the input has never had a row, and takes its event time from the view's other streams (silent.go).
	return max(s.minPartitionTime(now), s.inferredTimeAt(now))
}

// advance lets the log's time pass until now, without new rows.
func (s *eventStream) advance(now int64) {
	silentTime, samples := s.silentTimeAt(now)
	s.reached = s.reachedAt(now)
	s.silentTime = silentTime
	s.samples = s.samples[samples:]
}

// watermarkFor returns the watermark of a stream that has reached an event time: that time minus the stream's delay, but not beyond an
// event on which the query has failed.
func (s *eventStream) watermarkFor(reached int64) int64 {
	if s.pinned != nil {
		return *s.pinned
	}
	return min(subSaturating(reached, s.delay), s.earliestFailure)
}

// inMicros converts a value of the event-time column, which is in days for a date, to microseconds. It saturates instead of overflowing.
func (s *eventStream) inMicros(time int64) int64 {
	if time < op.Before/s.unit {
		return op.Before
	}
	return min(time, op.Never/s.unit) * s.unit
}

// observeAppend collects the newest event time of an append for commit, and returns the number of its rows that are behind watermark. A row that is
// more than max_future ahead of its commit does not end the silence of its partition, which could otherwise hold the watermark back for years.
func (s *eventStream) observeAppend(a Append, watermark int64) (late int64) {
	times := s.rows.Rows.Column(s.column)
	plausible := a.Time.UnixMicro() + s.rules.maxFuture
	newest, ahead := op.Before, int64(0)
	end := min(a.End, s.rows.Len())
	for i := s.rowsObserved; i < end; i++ {
		t := op.TimeAt(times, i)
		if t < watermark {
			late++
		}
		// Under the legacy rules, a late row does not count as activity of its partition.
		if t <= plausible && (t >= watermark || !s.rules.isLegacy()) {
			newest = max(newest, t)
		} else if t > plausible && t != op.Never {
			ahead++
		}
	}
	if newest != op.Before && !s.isView {
		s.pendingTimes = append(s.pendingTimes, partitionTime{a.Partition, newest})
	}
	s.lateness.count(a, tally{int64(end - s.rowsObserved), late, ahead})
	return late
}

// markObserved notes that the rows of an append have been read.
func (s *eventStream) markObserved(a Append) {
	if end := min(a.End, s.rows.Len()); a.Relation == s.id && end > s.rowsObserved {
		s.consumed = rowsRead{s.consumed.rows + int64(end-s.rowsObserved), op.TimeAt(s.rows.Rows.Column(s.column), end-1)}
		s.rowsObserved = end
	}
}

// awaitsUnusedPartitions reports whether a partition that has never had a record holds the watermark back, whatever SQL inserts. Once a producer
// has written one partition, it may go on with the others.
func (s *eventStream) awaitsUnusedPartitions() bool {
	isUsed := func(p timeProgress) bool { return p.newest != op.Before }
	return s.rules.partitionTimeout == noTimeout && s.rules.partitions > 1 && slices.ContainsFunc(s.partitions, isUsed)
}

// commit advances the partitions to the event times that observeAppend has collected for an append. Rows that SQL has inserted advance all silent
// partitions.
func (s *eventStream) commit(now int64) {
	for _, t := range s.pendingTimes {
		if s.countsForAllPartitions(t.partition) {
			s.overall = timeProgress{max(s.overall.newest, t.newest), now}
			if !s.awaitsUnusedPartitions() {
				s.silentTime = max(s.silentTime, t.newest)
			}
			continue
		}
		s.forgetWrongClock(t, now)
		s.overall = timeProgress{max(s.overall.newest, t.newest), now}
		p := s.partition(t.partition)
		*p = timeProgress{max(p.newest, t.newest), now}
		// The sample's time is rounded up to a fraction of the timeout, so that the appends of that interval share one sample.
		step := max(s.rules.partitionTimeout/samplesPerTimeout, 1)
		mark := timeProgress{s.overall.newest, (now/step + 1) * step}
		if last := len(s.samples) - 1; last >= 0 && s.samples[last].activeAt >= mark.activeAt {
			s.samples[last].newest = mark.newest
		} else {
			s.samples = append(s.samples, mark)
		}
	}
	if len(s.pendingTimes) > 0 {
		s.recent = append(s.recent, s.overall)
	}
	s.pendingTimes = s.pendingTimes[:0]
	s.endTxns()
	s.advance(now)
	s.lateness.noteProgress(s.reached, s.overall.newest, now)
}
