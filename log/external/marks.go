package external

import (
	"context"
	"math"
	"strings"

	"github.com/miracledb/miracledb/log"
)

// A mark is a named, lasting fact about a topic's records, such as that their keys are not known. Each is stored as a property of the log,
// whose name is markPrefix, the topic's id, a slash and the mark's name.
const markPrefix = "kafka/mark/"

func markName(topic log.TopicID, mark string) string { return markPrefix + topic.String() + "/" + mark }

// markNote returns the record of __commits that adds marks to a topic, or nil if they change nothing.
func markNote(p *log.Properties, topic log.TopicID, marks log.Marks) *commit {
	changes := map[string][]byte{}
	for mark, value := range marks {
		name := markName(topic, mark)
		switch before := p.Values[name]; {
		case before == nil:
			changes[name] = []byte(value)
		case string(before) != value && string(before) != log.MixedMark:
			changes[name] = []byte(log.MixedMark)
		}
	}
	if len(changes) == 0 {
		return nil
	}
	return &commit{properties: changes}
}

// Mark sets a mark of a topic, until the topic is dropped.
func (l *Log) Mark(ctx context.Context, topic log.TopicID, mark string) error {
	return l.note(ctx, func(p *log.Properties) (*commit, error) { return markNote(p, topic, log.Marks{mark: log.SetMark}), nil })
}

// Marks returns what Mark, a log.Need and the log itself have stored with a topic.
func (l *Log) Marks(topic log.TopicID) log.Marks {
	marks, prefix := log.Marks{}, markName(topic, "")
	for name, value := range l.Properties().Values {
		if mark, ok := strings.CutPrefix(name, prefix); ok {
			marks[mark] = string(value)
		}
	}
	return marks
}

// Wrote reports whether this log has ever written records to a topic.
func (l *Log) Wrote(t log.Topic) (wrote bool, err error) {
	for i := int32(0); i < t.Partitions && !wrote && err == nil; i++ {
		err = l.index.below(log.Partition{Topic: t.ID, Index: i}, classOwn, math.MaxInt64, func([]byte) { wrote = true })
	}
	return wrote, err
}
