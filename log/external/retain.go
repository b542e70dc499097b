package external

import (
	"context"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/topics"
)

// retainedPrefix begins the properties that mark the topics whose retention is suspended. The topic's id follows.
const retainedPrefix = "kafka/retained/"

// Retention is how long the cluster keeps the records of a topic that this log created, unless that is suspended; 0: for ever, or the topic is another program's.
func (l *Log) Retention(id log.TopicID) time.Duration {
	t, _ := l.TopicByID(id)
	b, _ := l.binding(log.Partition{Topic: id})
	if d, err := time.ParseDuration(t.Config["retention.ms"] + "ms"); err == nil && d >= 0 && b.Made {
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
