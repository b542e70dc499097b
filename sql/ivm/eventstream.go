package ivm

import (
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// defaultMaxFuture is how far an event's time may be ahead of its commit and still move the watermark. Without a bound one wrong
	// clock would close all windows for years. A day covers local times in a column without a time zone.
	defaultMaxFuture = 24 * time.Hour
	// defaultPatience is how long a silent partition holds the watermark back. It covers the batches that one producer sends to several
	// partitions at once, and delays a window little.
	defaultPatience = 3 * time.Second
	// marksPerPatience bounds the marks of a stream: a silent partition may be waited for longer by that fraction.
	marksPerPatience = 16
)

// streamRules are a stream's options, in microseconds.
type streamRules struct {
	// partitions is 0 where all partitions count as one.
	partitions, maxFuture, patience int64
	// idle is the silence of the whole stream after which its time goes on with the log's; 0: never.
	idle int64
}

func rulesOf(r *catalog.Relation) streamRules {
	partitions := int64(max(r.Partitions, 1))
	if r.Mapping < catalog.RecordSemantics { // a replay must close the windows that an earlier release has
		partitions = 0
	}
	return streamRules{partitions: partitions, maxFuture: plan.TimeOption(r, "max_future", defaultMaxFuture).Microseconds(),
		patience: plan.TimeOption(r, "idle_timeout", defaultPatience).Microseconds(), idle: plan.TimeOption(r, "idle_timeout", 0).Microseconds()}
}

// progress is an event time, and the log's time when it was reached or last confirmed.
type progress struct{ newest, heard int64 }

var noProgress = progress{op.Before, op.Before}

// eventStream tells how far the event time of one stream has come: to the least of its partitions' newest times. A silent partition
// counts as being where the whole stream was one patience ago. So the first batch of a backlog does not make the other partitions late,
// however long they have been silent.
//
// The result only rises between appends, so it is the same whether or not a tick ends there.
type eventStream struct {
	relation *catalog.Relation // the definition that rules are of; nil after a Restore
	id       delta.RelationID
	column   int
	delay    int64
	// followsDelay says that a change of the stream's watermark option applies to the running view.
	followsDelay bool
	// stage says that the relation is a view, which tells its own watermark. announced is the latest that it has told.
	stage     bool
	announced int64
	// shared says that only an Announcement moves reached.
	shared bool
	// readsLate says that the graph reads the stream's late rows.
	readsLate bool
	// owner is the view that reads the stream. sources are the streams behind this input, if the view has other inputs: see silent.go.
	owner   *closer
	sources []*eventStream
	// recent has whole as it was before the last step, and after each append of that step.
	recent []progress
	// lag is how far the stream must be past a window, because its rows join with earlier ones.
	lag int64
	// closes says that windows wait for the stream, joins that its rows are late by its own watermark and not by the view's.
	closes, joins bool
	watermark     op.Watermark
	// pinned is nil unless the watermark is given: see Program.PinWatermarks.
	pinned *int64

	rules      streamRules
	whole      progress
	partitions []progress
	// settled is where silent partitions are, and marks are the newest times that will be once they are a patience old.
	settled int64
	marks   []progress
	reached int64

	// staged is the newest time in each partition of the append that is being read.
	staged []stagedTime
	// early are times that were too far ahead for a fill, and may not be when the view's definition commits.
	early []int64
	// earliest has, during a fill by time, the earliest stored time from each block of rows on.
	earliest []int64
	// rows is the tick's delta, of which those before seen have been read and those before given are in the graph.
	rows        delta.Delta
	seen, given int
}

type stagedTime struct {
	partition int32
	newest    int64
}

func newEventStream(rel *catalog.Relation, column int) *eventStream {
	delay, _ := plan.Watermark(rel)
	return &eventStream{relation: rel, id: rel.ID, column: column, delay: delay.Microseconds(), rules: rulesOf(rel), stage: rel.Kind != catalog.Stream,
		watermark: op.Watermark{Old: op.Before, New: op.Before}, whole: noProgress, settled: op.Before, reached: op.Before, announced: op.Before}
}

// follow takes over the options of a new definition, which hold from now on.
func (s *eventStream) follow(snap *catalog.Snapshot, now int64) {
	if snap == nil {
		return
	}
	if r, ok := snap.ByID(s.id); ok && r != s.relation {
		if rules := rulesOf(r); rules != s.rules {
			s.advance(now)
			s.rules = rules
		}
		if delay, ok := plan.Watermark(r); ok && s.followsDelay {
			s.delay = delay.Microseconds()
		}
		s.relation = r
	}
}

// settledAt is settled at a time, and the number of marks that are in it.
func (s *eventStream) settledAt(now int64) (settled int64, marks int) {
	for settled = s.settled; marks < len(s.marks) && s.marks[marks].heard+s.rules.patience <= now; marks++ {
		settled = max(settled, s.marks[marks].newest)
	}
	return settled, marks
}

// partitionsAt is how far the partitions have come at a time, if no more rows arrive.
func (s *eventStream) partitionsAt(now int64) int64 {
	if s.shared {
		return s.reached
	}
	settled, _ := s.settledAt(now)
	least := op.Never
	if int64(len(s.partitions)) < max(s.rules.partitions, 1) {
		least = settled
	}
	for _, p := range s.partitions {
		if p.heard+s.rules.patience <= now {
			p.newest = max(p.newest, settled)
		}
		least = min(least, p.newest)
	}
	return max(s.reached, least)
}

// reachedAt is reached at a time, if no more rows arrive.
func (s *eventStream) reachedAt(now int64) int64 {
	if silence := now - s.whole.heard; s.rules.idle > 0 && !s.shared && s.whole.newest != op.Before && silence >= s.rules.idle {
		return max(s.reached, s.whole.newest+silence)
	}
	return max(s.partitionsAt(now), s.borrowedAt(now))
}

func (s *eventStream) advance(now int64) {
	settled, marks := s.settledAt(now)
	s.reached, s.settled, s.marks = s.reachedAt(now), settled, s.marks[marks:]
}

// behind is the watermark that belongs to a time reached.
func (s *eventStream) behind(reached int64) int64 {
	if s.pinned != nil {
		return *s.pinned
	}
	return earlier(reached, s.delay)
}

// see reads the rows of a part of an append, and counts those behind a watermark. A row that is late, or too far ahead, is no sign of
// life from its partition: one wrong clock must not hold the others back.
func (s *eventStream) see(a Append, watermark int64) (late int64) {
	times, plausible, newest := s.rows.Rows.Column(s.column), a.Time.UnixMicro()+s.rules.maxFuture, op.Before
	for i := s.seen; i < min(a.End, s.rows.Len()); i++ {
		if t := op.TimeAt(times, i); t < watermark {
			late++
		} else if t <= plausible {
			newest = max(newest, t)
		}
	}
	if newest != op.Before && !s.stage {
		s.staged = append(s.staged, stagedTime{a.Partition, newest})
	}
	return late
}

// pass notes that the rows of an append have been read.
func (s *eventStream) pass(a Append) {
	if a.Relation == s.id {
		s.seen = max(s.seen, min(a.End, s.rows.Len()))
	}
}

// commit ends an append. A transaction of SQL speaks for all silent partitions.
func (s *eventStream) commit(now int64) {
	for _, t := range s.staged {
		s.whole = progress{max(s.whole.newest, t.newest), now}
		if t.partition == Everywhere || s.rules.partitions == 0 || s.rules.partitions == 1 && t.partition == 0 {
			s.settled = max(s.settled, t.newest)
			continue
		}
		for len(s.partitions) <= int(t.partition) {
			s.partitions = append(s.partitions, noProgress)
		}
		s.partitions[t.partition] = progress{max(s.partitions[t.partition].newest, t.newest), now}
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
	s.advance(now)
}

// maxEarlyTimes bounds early.
const maxEarlyTimes = 1 << 16

// seeOld reads rows that are older than the view. They belong to no partition, and none is late.
func (s *eventStream) seeOld(times arrow.Array, now int64) {
	if s.stage {
		return
	}
	plausible := now + s.rules.maxFuture
	for i := range times.Len() {
		if t := op.TimeAt(times, i); t <= plausible {
			s.settled = max(s.settled, t)
		} else if t <= plausible+time.Hour.Microseconds() && len(s.early) < maxEarlyTimes {
			s.early = append(s.early, t)
		}
	}
}

// begin follows the last of those rows.
func (s *eventStream) begin(now int64) {
	for _, t := range s.early {
		if t <= now+s.rules.maxFuture {
			s.settled = max(s.settled, t)
		}
	}
	s.whole, s.early, s.reached = progress{s.settled, now}, nil, max(s.reached, s.announced)
	s.recent = append(s.recent[:0], s.whole)
}
