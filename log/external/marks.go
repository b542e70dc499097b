package external

import (
	"context"
	"math"

	"github.com/miracledb/miracledb/log"
)

// markPrefix begins the properties that say something lasting about a topic's records. Its id, a slash and the mark follow.
const markPrefix = "kafka/mark/"

// markNote returns the note that marks a topic; nil: it has the mark.
func markNote(p *log.Properties, topic log.TopicID, mark string) *commit {
	name := markPrefix + topic.String() + "/" + mark
	if p.Values[name] != nil {
		return nil
	}
	return &commit{properties: map[string][]byte{name: {1}}}
}

// Mark stores a word with a topic, until the topic is dropped.
func (l *Log) Mark(ctx context.Context, topic log.TopicID, mark string) error {
	return l.note(ctx, func(p *log.Properties) (*commit, error) { return markNote(p, topic, mark), nil })
}

// Marked reports whether Mark or a log.Need has stored a word with a topic.
func (l *Log) Marked(topic log.TopicID, mark string) bool {
	return markNote(l.Properties(), topic, mark) == nil
}

// Wrote reports whether this log has ever written records to a topic.
func (l *Log) Wrote(t log.Topic) (wrote bool, err error) {
	for i := int32(0); i < t.Partitions && !wrote && err == nil; i++ {
		err = l.index.below(log.Partition{Topic: t.ID, Index: i}, classOwn, math.MaxInt64, func([]byte) { wrote = true })
	}
	return wrote, err
}
