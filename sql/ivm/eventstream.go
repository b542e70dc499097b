package ivm

import (
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file computes how far the event time of one input has advanced, from which its watermark follows. Two clocks are involved: event times
// come from the rows, and the log's time (now, heard) is the commit time of appends. No wall clock is read, so a replay gives the same
// watermarks. The patience is the stream's idle_timeout: a partition without rows for that long is silent, and stops holding the watermark
// back. A view's closer (watermark.go) and the StreamTracker (streams.go) drive each eventStream: see reads the rows of an append, commit
// applies the append, and advance lets time pass.

const (
	// defaultMaxFuture is how far an event's time may be ahead of its commit and still move the watermark. Without a bound one wrong
	// clock would close all windows for years. A day covers local times in a column without a time zone.
	defaultMaxFuture = 24 * time.Hour
	// defaultPatience is how long a silent partition holds the watermark back. It covers the batches that one producer sends to several
	// partitions at once, and delays a window little.
	defaultPatience = 3 * time.Second
	// marksPerPatience is how many samples of a stream's progress (streamState.marks) are kept per idle timeout. In return for that bound,
	// a silent partition may be waited for longer, by this fraction of the timeout.
	marksPerPatience = 16
)

// streamRules are a stream's options, with times in microseconds. maxFuture is max_future, and patience is idle_timeout or its default.
type streamRules struct {
	// partitions is 0 where all partitions count as one.
	partitions, maxFuture, patience int64
	// idle is how long the whole stream must be silent before its event time advances with the log's time. Zero means never.
	idle int64
	// semantics is the stream's catalog.Relation.Mapping if that is at least catalog.WatermarkSemantics, and otherwise 0.
	semantics int64
}

func rulesOf(r *catalog.Relation) streamRules {
	rules := streamRules{partitions: int64(max(r.Partitions, 1)), maxFuture: plan.TimeOption(r, "max_future", defaultMaxFuture).Microseconds(),
		patience: plan.TimeOption(r, "idle_timeout", defaultPatience).Microseconds(), idle: plan.TimeOption(r, "idle_timeout", 0).Microseconds()}
	if r.Mapping < catalog.RecordSemantics {
		// Earlier releases treated all partitions as one, and a replay must close the same windows as they did.
		rules.partitions = 0
	}
	if r.Mapping >= catalog.WatermarkSemantics {
		rules.semantics = int64(r.Mapping)
	}
	return rules
}

// released reports whether the rules are those before catalog.WatermarkSemantics. Under them a partition counts as silent whenever it has
// no row that is on time, even during an open transaction or an outage of the server (holds.go).
func (r streamRules) released() bool { return r.semantics == 0 }

// progress has the newest event time seen, and the log's time (heard) at which it was reached or last confirmed.
type progress struct{ newest, heard int64 }

var noProgress = progress{op.Before, op.Before}

// streamState is what is known from the appends to a stream so far. whole is the progress of all partitions together.
type streamState struct {
	whole      progress
	partitions []progress
	// settled is the event time that silent partitions count as having reached.
	settled int64
	// marks are recent samples of whole, oldest first. A sample raises settled once it is older than the idle timeout.
	marks []progress
	// open are the open Kafka transactions, each of which keeps its partition's time from advancing.
	open []openTxn
}

var noState = streamState{whole: noProgress, settled: op.Before}

// eventStream tells how far the event time of one stream has come: to the least of its partitions' newest times. A silent partition
// counts as being where the whole stream was one idle timeout ago. So the first batch of a backlog does not make the other partitions late,
// however long they have been silent. An open transaction or an outage of the server does not count as silence (holds.go).
//
// The result only rises between appends, so it is the same whether or not a tick ends there.
type eventStream struct {
	relation *catalog.Relation // the definition that rules are of; nil after a Restore
	id       delta.RelationID
	name     string
	column   int
	delay    int64
	// unit is the length of one step of the column in microseconds. The watermark of a date is in days.
	unit int64
	// stage says that the input is a view, which reports its own watermark. announced is the latest watermark that it has reported.
	stage     bool
	announced int64
	// shared says that the stream is sharded, so that only an Announcement for all shards moves reached.
	shared bool
	// readsLate says that the graph reads the stream's late rows.
	readsLate bool
	// owner tracks the watermarks of the view that reads this input.
	owner *closer
	// sources are the streams from which this input's watermark is computed, directly or through views. The list is empty unless the view
	// follows several relations: see silent.go.
	sources []*eventStream
	// recent has the stream's overall progress (whole) before the last step, and after each append of that step. An input that has never
	// had a record borrows its event time from these values (silent.go).
	recent []progress
	// lag is how far this stream must be past a window before the window closes, because its rows join with earlier rows.
	lag int64
	// closes says that windows wait for this stream. joins says that its rows are judged late by its own watermark, and not by the view's.
	closes, joins bool
	watermark     op.Watermark
	// floor is a lower bound for the watermark (StreamProgress.Floor). A new view that reads late_rows() starts with it, so that it lists
	// the rows that older views drop as late.
	floor int64
	// pinned is nil unless the watermark is given: see Program.PinWatermarks.
	pinned *int64
	// failed is the earliest time of an event that awaits a corrected query, or op.Never.
	failed int64
	// taken has the number of rows that have been read, and the event time of the last row.
	taken counted
	// crossed is the watermark that closer.noteLate has last recorded, so that a replay can find the same rows late.
	crossed int64

	rules streamRules
	streamState
	// reached is the event time to which the stream has advanced. It never falls, and the watermark is delay behind it.
	reached  int64
	lateness lateness

	// staged is the newest time in each partition of the append that is being read.
	staged []stagedTime
	// early are event times that were too far in the future during a backfill, but may be plausible when the view's definition commits.
	early []int64
	// earliest has, during a backfill in time order (timedfill.go), the earliest stored time from each block of rows on.
	earliest []int64
	// rows is the tick's delta. The rows before index seen have been read, and those before index given have been passed to the graph.
	rows        delta.Delta
	seen, given int
}

type stagedTime struct {
	partition int32
	newest    int64
}

func newEventStream(rel *catalog.Relation, column int) *eventStream {
	delay, _ := plan.Watermark(rel)
	unit := int64(1)
	if column >= 0 && rel.Columns[column].Type.OID == row.Date {
		unit = microsPerDay
	}
	return &eventStream{relation: rel, id: rel.ID, name: rel.Name, column: column, delay: delay.Microseconds(), rules: rulesOf(rel), stage: rel.Kind != catalog.Stream,
		unit: unit, failed: op.Never, taken: counted{last: op.Before}, crossed: op.Before, floor: op.Before,
		watermark: op.Watermark{Old: op.Before, New: op.Before}, streamState: noState, reached: op.Before, announced: op.Before}
}

// follow adopts the stream's options from a catalog, which apply from now on. No time passes while the view is filling.
func (s *eventStream) follow(snap *catalog.Snapshot, now int64, filling bool) {
	if snap == nil {
		return
	}
	if r, ok := snap.ByID(s.id); ok && r != s.relation {
		rules := rulesOf(r)
		if rules != s.rules && !filling {
			s.advance(now)
		}
		if rules.patience < s.rules.patience && !rules.released() {
			// The samples' times were rounded up to a fraction of the old idle timeout, so they may be hours ahead.
			for i := range s.marks {
				s.marks[i].heard = min(s.marks[i].heard, now)
			}
		}
		s.rules = rules
		if delay, ok := plan.Watermark(r); ok {
			s.delay = delay.Microseconds()
		}
		s.relation, s.name = r, r.Name
	}
}

// settledAt returns the event time that silent partitions count as having reached at a time of the log. It also returns how many of the
// samples in s.marks are older than the idle timeout by then.
func (s *eventStream) settledAt(now int64) (settled int64, marks int) {
	for settled = s.settled; marks < len(s.marks) && s.marks[marks].heard+s.rules.patience <= now; marks++ {
		settled = max(settled, s.marks[marks].newest)
	}
	return settled, marks
}

func (s *eventStream) isSilent(p progress, now int64) bool { return p.heard+s.rules.patience <= now }

// isIdle reports whether the whole stream has been silent for its idle_timeout, so that its event time advances with the log's time.
func (s *eventStream) isIdle(now int64) bool {
	return s.rules.idle > 0 && s.whole.heard+s.rules.idle <= now
}

// isWhole reports whether the rows of a partition count for the whole stream.
func (s *eventStream) isWhole(partition int32) bool {
	return partition == Everywhere || s.rules.partitions == 0 || s.rules.partitions == 1 && partition == 0
}

// partition returns the progress of a partition, which it adds if necessary.
func (s *eventStream) partition(index int32) *progress {
	for len(s.partitions) <= int(index) {
		s.partitions = append(s.partitions, noProgress)
	}
	return &s.partitions[index]
}

// partitionsAt returns the event time that all partitions will have reached at a time of the log, if no more rows arrive.
func (s *eventStream) partitionsAt(now int64) int64 {
	if s.shared {
		return s.reached
	}
	settled, _ := s.settledAt(now)
	least := s.heldAt(now)
	if int64(len(s.partitions)) < max(s.rules.partitions, 1) {
		least = min(least, settled)
	}
	for _, p := range s.partitions {
		if s.isSilent(p, now) {
			p.newest = max(p.newest, settled)
		}
		least = min(least, p.newest)
	}
	return max(s.reached, least)
}

// reachedAt returns the event time that the stream will have reached at a time of the log, if no more rows arrive.
func (s *eventStream) reachedAt(now int64) int64 {
	if s.isIdle(now) && !s.shared && s.whole.newest != op.Before {
		return max(s.reached, min(s.whole.newest+now-s.whole.heard, s.heldAt(now)))
	}
	return max(s.partitionsAt(now), s.borrowedAt(now))
}

// advance lets the log's time pass until now, without new rows.
func (s *eventStream) advance(now int64) {
	settled, marks := s.settledAt(now)
	s.reached, s.settled, s.marks = s.reachedAt(now), settled, s.marks[marks:]
}

// watermarkFor returns the watermark of a stream that has reached an event time: that time minus the stream's delay, but not beyond an
// event on which the query has failed.
func (s *eventStream) watermarkFor(reached int64) int64 {
	if s.pinned != nil {
		return *s.pinned
	}
	return min(earlier(reached, s.delay), s.failed)
}

// inMicros converts a value of the column.
func (s *eventStream) inMicros(time int64) int64 {
	if time < op.Before/s.unit {
		return op.Before
	}
	return min(time, op.Never/s.unit) * s.unit
}

// see reads the event times of one part of an append, and returns how many are behind watermark. A row that is more than maxFuture ahead does
// not end the silence of its partition, which could otherwise hold the watermark for years.
func (s *eventStream) see(a Append, watermark int64) (late int64) {
	times, plausible, newest := s.rows.Rows.Column(s.column), a.Time.UnixMicro()+s.rules.maxFuture, op.Before
	end := min(a.End, s.rows.Len())
	for i := s.seen; i < end; i++ {
		t := op.TimeAt(times, i)
		if t < watermark {
			late++
		}
		if t <= plausible && (t >= watermark || !s.rules.released()) {
			newest = max(newest, t)
		}
	}
	if newest != op.Before && !s.stage {
		s.staged = append(s.staged, stagedTime{a.Partition, newest})
	}
	s.lateness.count(a, int64(end-s.seen), late)
	return late
}

// pass notes that the rows of an append have been read.
func (s *eventStream) pass(a Append) {
	if end := min(a.End, s.rows.Len()); a.Relation == s.id && end > s.seen {
		s.taken = counted{s.taken.rows + int64(end-s.seen), op.TimeAt(s.rows.Rows.Column(s.column), end-1)}
		s.seen = end
	}
}

// commit advances the partitions to the event times that see has collected for an append. Rows that SQL has inserted advance all silent
// partitions.
func (s *eventStream) commit(now int64) {
	for _, t := range s.staged {
		if s.isWhole(t.partition) {
			s.whole, s.settled = progress{max(s.whole.newest, t.newest), now}, max(s.settled, t.newest)
			continue
		}
		s.forgetWrongClock(t, now)
		s.whole = progress{max(s.whole.newest, t.newest), now}
		p := s.partition(t.partition)
		*p = progress{max(p.newest, t.newest), now}
		step := max(s.rules.patience/marksPerPatience, 1)
		mark := progress{s.whole.newest, (now/step + 1) * step}
		if last := len(s.marks) - 1; last >= 0 && s.marks[last].heard >= mark.heard {
			s.marks[last].newest = mark.newest
		} else {
			s.marks = append(s.marks, mark)
		}
	}
	if len(s.staged) > 0 {
		s.recent = append(s.recent, s.whole)
	}
	s.staged = s.staged[:0]
	s.endTxns()
	s.advance(now)
	s.lateness.noteProgress(s.reached, s.whole.newest, now)
}

// maxEarlyTimes bounds early.
const maxEarlyTimes = 1 << 16

// seeStored reads the times of rows that are older than the view. None of them is late.
func (s *eventStream) seeStored(times arrow.Array, now int64) {
	if s.stage {
		return
	}
	plausible := now + s.rules.maxFuture
	for i := range times.Len() {
		t := op.TimeAt(times, i)
		if t <= plausible {
			s.settled = max(s.settled, t)
		} else if t <= plausible+time.Hour.Microseconds() && len(s.early) < maxEarlyTimes {
			s.early = append(s.early, t)
		}
	}
}

// reachedByOld returns how far the stream will have advanced after begin, without changing it.
func (s *eventStream) reachedByOld(streams Streams, now int64) int64 {
	begun := *s
	begun.shared, begun.recent = false, nil
	begun.begin(streams, now)
	return begun.partitionsAt(now)
}

// begin initializes the stream's progress from streams, once seeStored has read all rows of a backfill. If a stored event is newer than an
// incomplete progress, a silent partition counts as having reached that event's time, at the latest after its idle timeout. The event time
// that older views have reached is not copied, so a new view waits for a partition that is already late for them.
func (s *eventStream) begin(streams Streams, now int64) {
	stored := s.settled
	for _, t := range s.early {
		if t <= now+s.rules.maxFuture {
			stored = max(stored, t)
		}
	}
	known, incomplete := streams.decode(s.id)
	if incomplete && stored > known.whole.newest {
		known.whole.newest = stored
		if _, isTracked := streams.find(s.id); isTracked && s.rules.partitions > 1 {
			known.marks = append(known.marks, progress{stored, now})
		} else {
			known.settled = stored
		}
	}
	if s.readsLate && !s.shared && s.pinned == nil {
		s.floor = streams.floorOf(s.id)
	}
	known.whole.heard = now
	s.streamState, s.early, s.reached = known, nil, max(s.reached, s.announced)
	s.recent = append(s.recent[:0], s.whole)
}
