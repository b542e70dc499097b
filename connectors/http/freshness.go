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
	if next, ok := log.TimeAfter(l, at); ok {
		f.FreshAt = notAfterCurrent(ctx, next.UTC().Add(-time.Microsecond))
	}
	return f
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
func (c *changes) last(v *version.Version, rel *catalog.Relation) *time.Time {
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
	known = change{at: at, end: end}
	if t, err := c.o.Log.TimeOf(at); err == nil {
		known.time = new(t.UTC())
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
