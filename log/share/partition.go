package share

import (
	"slices"
	"sort"
	"time"
)

// Status is what has become of a record, by Kafka's numbers.
type Status int8

// The states of a record.
const (
	Available    Status = 0
	Acquired     Status = 1
	Acknowledged Status = 2
	Archived     Status = 4 // rejected, delivered too often, or missing from the log
)

func (s Status) done() bool { return s == Acknowledged || s == Archived }

// Limits are the settings of a group.
type Limits struct {
	// Deliveries is how often a record may be delivered.
	Deliveries int
	// Locks bounds the records that were delivered and are neither acknowledged nor archived. At the limit, only those are delivered again.
	Locks int
	// Lock is how long a member holds a record before it can be delivered to another.
	Lock time.Duration
}

// span is a run of records of one state.
type span struct {
	first, last int64
	status      Status
	deliveries  int
	member      string    // who has them
	until       time.Time // when their locks end
}

func (s *span) size() int64 { return s.last - s.first + 1 }

// Partition is a share group's delivery state in one partition. It is not safe for concurrent use.
type Partition struct {
	start int64
	// spans follow each other without a gap, from start on.
	spans []span
}

// New returns a Partition in which nothing has been delivered.
func New(start int64) *Partition { return &Partition{start: start} }

// Start is the first record that is neither acknowledged nor archived.
func (p *Partition) Start() int64 { return p.start }

// end returns the offset after the last span. No record from there on has been delivered.
func (p *Partition) end() int64 {
	if n := len(p.spans); n > 0 {
		return p.spans[n-1].last + 1
	}
	return p.start
}

// Done counts the records from the start on that are acknowledged or archived.
func (p *Partition) Done() (n int64) {
	for i := range p.spans {
		if s := &p.spans[i]; s.status.done() {
			n += s.size()
		}
	}
	return n
}

// Next returns the offset from which to read records for the next delivery. It returns false if Limits.Locks allows none at present.
func (p *Partition) Next(l Limits) (int64, bool) {
	for i := range p.spans {
		if p.spans[i].status == Available {
			return p.spans[i].first, true
		}
	}
	return p.end(), p.unfinished() < int64(l.Locks)
}

// unfinished counts the records in the spans that are neither acknowledged nor archived.
func (p *Partition) unfinished() int64 { return p.end() - p.start - p.Done() }

// Wake is when the first lock ends; zero: there is none.
func (p *Partition) Wake() (wake time.Time) {
	for i := range p.spans {
		if s := &p.spans[i]; s.status == Acquired && (wake.IsZero() || s.until.Before(wake)) {
			wake = s.until
		}
	}
	return wake
}

// Expire frees the records whose locks have ended, and reports whether there were any.
func (p *Partition) Expire(now time.Time, l Limits) bool {
	return p.free(l, func(s *span) bool { return !s.until.After(now) })
}

// Release frees what a member has, and reports whether it had anything.
func (p *Partition) Release(member string, l Limits) bool {
	return p.free(l, func(s *span) bool { return s.member == member })
}

func (p *Partition) free(l Limits, which func(*span) bool) (any bool) {
	for i := range p.spans {
		if s := &p.spans[i]; s.status == Acquired && which(s) {
			s.release(l)
			any = true
		}
	}
	p.settle()
	return any
}

// release gives records back, for the next delivery if they may have one.
func (s *span) release(l Limits) {
	if s.deliveries < l.Deliveries {
		s.become(Available)
	} else {
		s.become(Archived)
	}
}

func (s *span) become(status Status) {
	s.status, s.member, s.until = status, "", time.Time{}
	if status.done() {
		s.deliveries = 0 // The count is not needed again, and equal counts let State merge neighbours.
	}
}

// Trim drops the state of the records below an offset, after the log has deleted them.
func (p *Partition) Trim(start int64) {
	if start <= p.start {
		return
	}
	i := p.cut(start)
	p.spans, p.start = slices.Delete(p.spans, 0, i), start
	p.settle()
}

// find returns the index of the span that an offset is in, or of the first behind it.
func (p *Partition) find(offset int64) int {
	return sort.Search(len(p.spans), func(i int) bool { return p.spans[i].last >= offset })
}

// cut splits the span that holds an offset, so that a span begins there. It returns the index of the first span at or after the offset.
func (p *Partition) cut(offset int64) int {
	i := p.find(offset)
	if i < len(p.spans) && p.spans[i].first < offset {
		left := p.spans[i]
		left.last, p.spans[i].first = offset-1, offset
		p.spans = slices.Insert(p.spans, i, left)
		i++
	}
	return i
}

// within splits the spans at both ends of a range of offsets, and returns the spans inside it, which the caller may change in place.
func (p *Partition) within(first, last int64) []span {
	i := p.cut(first)
	j := p.cut(last + 1)
	return p.spans[i:j]
}

// settle moves the start past the leading spans that are done, merges like neighbours, and drops a last span that was never delivered.
func (p *Partition) settle() {
	left := p.spans[:0]
	for _, s := range p.spans {
		if n := len(left); n == 0 && s.status.done() {
			p.start = s.last + 1
		} else if n > 0 && left[n-1].like(&s) {
			left[n-1].last = s.last
		} else {
			left = append(left, s)
		}
	}
	if n := len(left); n > 0 && left[n-1].status == Available && left[n-1].deliveries == 0 {
		left = left[:n-1]
	}
	clear(p.spans[len(left):])
	p.spans = left
}

// like reports whether two neighbours may be merged. Acknowledged and archived spans count as alike. Otherwise the archived marker of each
// transaction would add spans for as long as a member holds an earlier record.
func (s *span) like(o *span) bool {
	if s.status.done() && o.status.done() {
		return true
	}
	return s.status == o.status && s.deliveries == o.deliveries && s.member == o.member && s.until.Equal(o.until)
}
