package broker

import (
	"maps"
	"math"
	"time"

	"github.com/miracledb/miracledb/log"
)

// flushSettings caches the settings of a topic that the flusher needs: when its partitions begin new segments, and whether their keys are indexed.
type flushSettings struct {
	bytes       int64 // segment.bytes, or 0 for Options.SegmentSize
	age         time.Duration
	hasKeyIndex bool
	topic       *log.Topic
}

func flushSettingsOf(t *log.Topic) flushSettings {
	r := flushSettings{topic: t, hasKeyIndex: t.Enabled(log.ConfigKeyIndex)}
	// segment.ms is capped, so that it does not overflow a time.Duration.
	r.age = time.Duration(min(t.Number("segment.ms"), math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
	if t.IsSet("segment.bytes") {
		r.bytes = t.Number("segment.bytes")
	}
	return r
}

// refreshSettings updates the flusher's cached settings of each topic, and the set of partitions that have a key index, if any topic has changed.
func (f *flusher) refreshSettings() error {
	f.durable.mu.RLock()
	s := f.durable.mu.state
	if f.topicSettings != nil && s.topicsVersion == f.settingsVersion {
		f.durable.mu.RUnlock()
		return nil
	}
	indexed := map[log.Partition]bool{}
	if f.topicSettings == nil {
		f.topicSettings = make(map[log.TopicID]flushSettings, len(s.topics.ByID))
	}
	f.settingsVersion = s.topicsVersion
	for id, t := range s.topics.ByID {
		r := f.topicSettings[id]
		if r.topic != t { // Comparing the pointers detects a change, because a log.Topic is replaced and never modified.
			r = flushSettingsOf(t)
			deletes, compacts := t.Cleanup()
			hasNoPolicy := !deletes && !compacts
			// Options.Cut removes records only from closed segments, so these topics close their segments at the age Options.CutRoll at the latest.
			usesCutRoll := hasNoPolicy || id == log.CatalogTopicID || t.Name == log.TimeTopic
			if f.opts.CutRoll > 0 && usesCutRoll {
				r.age = min(r.age, f.opts.CutRoll)
			}
			f.topicSettings[id] = r
		}
		for i := int32(0); r.hasKeyIndex && i < t.Partitions; i++ {
			indexed[log.Partition{Topic: id, Index: i}] = true
		}
	}
	// The cache now has every existing topic, so any further entry belongs to a dropped topic.
	if len(f.topicSettings) > len(s.topics.ByID) {
		maps.DeleteFunc(f.topicSettings, func(id log.TopicID, _ flushSettings) bool { return s.topics.ByID[id] == nil })
	}
	f.durable.mu.RUnlock()
	if err := f.keys.setIndexedPartitions(indexed); err != nil {
		f.topicSettings = nil // Clearing the cache makes the next call try again.
		return err
	}
	return nil
}
