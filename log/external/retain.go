package external

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sort"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/topics"
)

// retainedPrefix begins the properties that mark the topics whose retention is suspended. The topic's id follows.
const retainedPrefix = "kafka/retained/"

// Retention returns a topic's declared retention.ms. It is 0 if that is unlimited, the topic is compacted, or this log did not create it.
func (l *Log) Retention(id log.TopicID) time.Duration {
	t, _ := l.TopicByID(id)
	b, _ := l.binding(log.Partition{Topic: id})
	_, compact := t.Cleanup()
	if d, err := time.ParseDuration(t.Config["retention.ms"] + "ms"); err == nil && d >= 0 && b.Made && !compact {
		return max(d, time.Millisecond)
	}
	return 0
}

// Retain suspends the retention of some topics that this log created, and resumes that of all others. Only the writer calls it. A topic is
// marked for as long as its settings may differ, so the next writer completes what a crash has interrupted.
func (l *Log) Retain(ctx context.Context, ids map[log.TopicID]bool) (err error) {
	all := map[log.TopicID]bool{}
	for name := range l.Properties().Values {
		if text, ok := strings.CutPrefix(name, retainedPrefix); ok {
			id, _ := topics.ParseID(text)
			all[id] = false
		}
	}
	maps.Copy(all, ids)
	for id, retained := range all {
		err = errors.Join(err, l.retain(ctx, id, retained))
	}
	return err
}

func (l *Log) retain(ctx context.Context, id log.TopicID, retained bool) error {
	mark := func(value []byte) error {
		return l.ChangeProperties(ctx, func(*log.Properties) (map[string][]byte, error) {
			return map[string][]byte{retainedPrefix + id.String(): value}, nil
		})
	}
	t, known := l.TopicByID(id)
	b, _ := l.binding(log.Partition{Topic: id})
	if !known || !b.Made {
		return mark(nil)
	}
	if retained {
		if err := mark([]byte("yes")); err != nil {
			return err
		}
		return l.configure(ctx, b.Name, l.config(t, 0), nil)
	}
	if err := l.configure(ctx, b.Name, statedConfig(t, 0), nil); err != nil {
		return err
	}
	return mark(nil)
}

// DeleteUpTo deletes the records of a topic that belong to the appends up to at. It keeps those that a replay from stored would read.
func (l *Log) DeleteUpTo(ctx context.Context, id log.TopicID, at, stored log.Position) error {
	t, _ := l.TopicByID(id)
	b, _ := l.binding(log.Partition{Topic: id})
	var below kadm.Offsets
	for i := range t.Partitions {
		p := log.Partition{Topic: id, Index: i}
		offset, err := l.deletable(p, t.Sharded, at, stored)
		if err != nil {
			return err
		}
		if offset > l.start(p) {
			below.AddOffset(b.Name, i, offset, -1)
		}
	}
	if len(below) == 0 || !b.Made || l.lookAt(ctx, b) { // another topic may have its name by now
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := l.cluster.admin.DeleteRecords(ctx, below)
	if err = cmp.Or(err, resp.Error()); err != nil {
		return errs.New(errs.Unavailable, "deleting expired records of topic %s: %w", b.Name, err)
	}
	for i, done := range resp[b.Name] {
		l.cut(log.Partition{Topic: id, Index: i}, done.LowWatermark)
	}
	return nil
}

// deletable returns the offset below which DeleteUpTo may delete in a partition.
func (l *Log) deletable(p log.Partition, sharded bool, at, stored log.Position) (offset int64, err error) {
	ps, stable, err := l.state(p)
	if err != nil {
		return 0, nil // the topic has been dropped
	}
	if offset, err = l.index.endAt(p, at.Sequence); err != nil {
		return 0, err
	}
	// Our own records may have overtaken those of other producers below them, which then have a later Position or none yet.
	ordered := ps.Mark
	if sharded {
		ordered = ps.Ranged
	}
	offset = min(offset, ordered, stable)
	offset = int64(sort.Search(int(offset), func(o int) bool {
		later := false
		if err == nil {
			err = l.index.below(p, classForeign, int64(o), func(value []byte) { later = decodeStretch(value).sequence > at.Sequence })
		}
		return later
	}))
	if ps.Awaited != nil {
		offset = min(offset, ps.Awaited.First)
	}
	// A replay reads a transaction's records again at its commit.
	for next := ps.End; err == nil && next >= 0; {
		marker := stretch{}
		err = l.index.below(p, classMarker, next, func(value []byte) { marker = decodeStretch(value) })
		if marker.sequence <= stored.Sequence {
			break
		}
		offset, next = min(offset, marker.first), marker.base-1
	}
	return offset, err
}
