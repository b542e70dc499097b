package broker

import (
	"maps"
	"math"
	"time"

	"github.com/miracledb/miracledb/log"
)

// roll caches the settings of a topic that the flusher needs: when its partitions begin new segments, and whether their keys are indexed.
type roll struct {
	bytes int64 // 0 for the default
	age   time.Duration
	keys  bool // the topic has a key index
	of    *log.Topic
}

func rollOf(t *log.Topic) roll {
	r := roll{of: t, keys: t.Enabled(log.ConfigKeyIndex)}
	r.age = time.Duration(min(t.Number("segment.ms"), math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
	if t.IsSet("segment.bytes") {
		r.bytes = t.Number("segment.bytes")
	}
	return r
}

// refresh brings rolls and the key index up to date with the topics' settings.
func (f *flusher) refresh() error {
	f.durable.mu.RLock()
	s := f.durable.mu.state
	if f.rolls != nil && s.changes == f.rollsOf {
		f.durable.mu.RUnlock()
		return nil
	}
	indexed := map[log.Partition]bool{}
	if f.rolls == nil {
		f.rolls = make(map[log.TopicID]roll, len(s.topics.ByID))
	}
	f.rollsOf = s.changes
	for id, t := range s.topics.ByID {
		r := f.rolls[id]
		if r.of != t { // a topic's description is replaced, never changed
			r = rollOf(t)
			deletes, compacts := t.Cleanup()
			hasNoPolicy := !deletes && !compacts
			usesCutRoll := hasNoPolicy || id == log.CatalogTopicID || t.Name == log.TimeTopic
			if f.opts.CutRoll > 0 && usesCutRoll {
				r.age = min(r.age, f.opts.CutRoll)
			}
			f.rolls[id] = r
		}
		for i := int32(0); r.keys && i < t.Partitions; i++ {
			indexed[log.Partition{Topic: id, Index: i}] = true
		}
	}
	if len(f.rolls) > len(s.topics.ByID) {
		maps.DeleteFunc(f.rolls, func(id log.TopicID, _ roll) bool { return s.topics.ByID[id] == nil })
	}
	f.durable.mu.RUnlock()
	if err := f.keys.follow(indexed); err != nil {
		f.rolls = nil // so that the next call tries again
		return err
	}
	return nil
}
