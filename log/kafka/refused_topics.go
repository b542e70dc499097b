package kafka

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// maxRefusedTopics and maxRememberedValue bound what refusedTopics holds.
const maxRefusedTopics, maxRememberedValue = 10_000, 128

// refusedTopics remembers the valid settings of topics whose creation was refused. MirrorMaker only warns of a refusal, and then produces, which
// creates the topic automatically. With the defaults in place of its settings, retention would remove the records of a compacted topic.
type refusedTopics struct {
	mu struct {
		sync.Mutex
		byName map[string]map[string]string
	}
}

// note records the outcome of a request to create a topic. It remembers the valid settings after a refusal, and otherwise forgets the
// topic.
func (r *refusedTopics) note(want *kmsg.CreateTopicsRequestTopic, outcome error) {
	valid := map[string]string{}
	for _, c := range want.Configs {
		if def, known := log.Config(c.Name); known && c.Value != nil && len(*c.Value) <= maxRememberedValue && def.Check(c.Name, *c.Value) == nil {
			valid[c.Name] = *c.Value
		}
	}
	if log.CheckConfig(valid) != nil { // Only the minimum and the maximum compaction lag can contradict each other.
		delete(valid, "max.compaction.lag.ms")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.byName, want.Topic)
	if outcome == nil || errorCode(outcome) == kerr.TopicAlreadyExists.Code || len(valid) == 0 || !validTopicName(want.Topic) {
		return
	}
	if r.mu.byName == nil || len(r.mu.byName) >= maxRefusedTopics {
		r.mu.byName = map[string]map[string]string{}
	}
	r.mu.byName[want.Topic] = valid
}

// settings returns the valid settings of the last refused request to create a topic, or nil.
func (r *refusedTopics) settings(name string) map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.byName[name]
}

// forget removes the entry of a topic that has been created.
func (r *refusedTopics) forget(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.byName, name)
}
