package http

import (
	"context"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Freshness says which appends an answer has seen.
type Freshness struct {
	Position string    `json:"position" doc:"the last append that tables and views have seen" example:"1/42"`
	FreshAt  time.Time `json:"fresh_as_of" doc:"all appends up to this time are visible"`
}

// FreshnessOf reports how new a version is: as new as the moment, unless there are appends after it, or a follower may lack some.
func FreshnessOf(ctx context.Context, l log.Log, at log.Position) Freshness {
	f := Freshness{at.String(), notAfterCurrent(ctx, time.Now())}
	if at.Less(l.End()) {
		if next, ok := timeOf(ctx, l, at); ok {
			f.FreshAt = notAfterCurrent(ctx, next.Add(-time.Microsecond))
		}
	}
	return f
}

// timeOf is when the first append after a Position was made.
func timeOf(ctx context.Context, l log.Log, after log.Position) (time.Time, bool) {
	if !after.Less(l.End()) {
		return time.Time{}, false
	}
	if t, ok := l.(interface {
		TimeOf(log.Position) (time.Time, error)
	}); ok { // the built-in log knows it without reading what was written
		next := after
		next.Sequence++
		at, err := t.TimeOf(next)
		return at.UTC(), err == nil
	}
	entries, err := l.ReadFrom(ctx, after, 1)
	if err != nil || len(entries) == 0 {
		return time.Time{}, false
	}
	return entries[0].Time.UTC(), true
}

// records counts a topic's records, about: those that compaction has removed count.
func records(l log.Log, t *log.Topic) (n int64) {
	for i := range t.Partitions {
		if b, err := l.Bounds(log.Partition{Topic: t.ID, Index: i}); err == nil {
			n += b.End - b.Start
		}
	}
	return n
}

// changes remembers when relations changed last, as finding out may read an old append.
type changes struct {
	o  *Options
	mu struct {
		sync.Mutex
		byID map[delta.RelationID]change
	}
}

type change struct {
	at   log.Position
	end  int64 // of the topic's partitions together: as long as that is the same nothing was written
	time *time.Time
}

// last is when a row of the relation changed last; nil: never, or nobody knows any more.
func (c *changes) last(ctx context.Context, v *version.Version, rel *catalog.Relation) *time.Time {
	at, end := v.View(rel.ID).Changed, int64(0)
	c.mu.Lock()
	defer c.mu.Unlock()
	known, ok := c.mu.byID[rel.ID]
	if rel.Kind != catalog.MaterializedView {
		if end = ends(c.o.Log, rel.Topic); ok && known.end == end {
			return known.time
		}
		at = newest(c.o.Log, rel.Topic)
	}
	if ok && known.at == at {
		return known.time
	}
	if at.IsZero() {
		return nil
	}
	before := at
	before.Sequence--
	known = change{at: at, end: end}
	if t, ok := timeOf(ctx, c.o.Log, before); ok {
		known.time = &t
	}
	if c.mu.byID == nil {
		c.mu.byID = map[delta.RelationID]change{}
	}
	c.mu.byID[rel.ID] = known
	return known.time
}

// ends sums up where a topic's partitions end.
func ends(l log.Log, topic log.TopicID) (sum int64) {
	if t, ok := l.TopicByID(topic); ok {
		for i := range t.Partitions {
			if b, err := l.Bounds(log.Partition{Topic: t.ID, Index: i}); err == nil {
				sum += b.End
			}
		}
	}
	return sum
}

// newest is the last append to a topic.
func newest(l log.Log, topic log.TopicID) (last log.Position) {
	t, ok := l.TopicByID(topic)
	if !ok {
		return last
	}
	for i := range t.Partitions {
		p := log.Partition{Topic: t.ID, Index: i}
		b, err := l.Bounds(p)
		if err != nil || b.End == b.Start {
			continue
		}
		if at, err := l.PositionOf(p, b.End-1); err == nil && last.Less(at) {
			last = at
		}
	}
	return last
}
