package txn

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// A consumer and compaction find a row's records by the bytes of their key within one partition. So where a table's options name no
// key_format or partitioner, SQL writes as the newest records of its topic are written. No replay depends on that choice, and it is not stored.

const (
	// A topic with producers is sampled again when it has grown by a tenth, or by resampleRecords.
	resampleRecords = 100_000
	sampleTimeout   = 5 * time.Second
)

// convention is how the records of one topic are keyed and partitioned.
type convention struct {
	hasProducers atomic.Bool
	mu           struct {
		sync.Mutex
		// options is nil until a sample, at which the topic had end offsets.
		options map[string]string
		end     int64
		// followed is the last result of Followed, for table.
		table, followed *catalog.Relation
	}
}

func (s *Sequencer) conventionOf(topic log.TopicID) *convention {
	c, ok := s.conventions.Load(topic)
	if !ok {
		c, _ = s.conventions.LoadOrStore(topic, &convention{})
	}
	return c.(*convention)
}

// Forget frees what is cached about the topic of a dropped table.
func (s *Sequencer) Forget(topic log.TopicID) { s.conventions.Delete(topic) }

// Followed returns a definition that differs from a relation's only in the options by which SQL keys and partitions its records.
func (s *Sequencer) Followed(rel *catalog.Relation) *catalog.Relation {
	if rel.Kind != catalog.Table || rel.Partitioner != "" || rel.Topic.IsZero() {
		return rel
	}
	c := s.conventionOf(rel.Topic)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.options == nil || c.hasProducers.Load() {
		if end := s.endOf(rel); c.mu.options == nil || end-c.mu.end > min(c.mu.end/10, resampleRecords) {
			s.sample(c, rel.Topic, end)
		}
	}
	if len(c.mu.options) == 0 {
		return rel
	}
	if c.mu.table != rel {
		followed := *rel
		followed.Options = maps.Clone(c.mu.options)
		maps.Copy(followed.Options, rel.Options)
		c.mu.table, c.mu.followed = rel, &followed
	}
	return c.mu.followed
}

// sample updates a convention, whose mutex the caller holds. An option stays as it is if no value fits, or if the log cannot be read.
func (s *Sequencer) sample(c *convention, id log.TopicID, end int64) {
	var found map[string]string
	var unfit []string
	topic, _ := s.o.Log.TopicByID(id)
	if table, exists := s.o.Catalog.Current().ByTopic(id); exists && table.Kind == catalog.Table && end > 0 && !topic.Internal {
		ctx, cancel := context.WithTimeout(context.Background(), sampleTimeout)
		defer cancel()
		var err error
		if found, unfit, err = ingest.KeyOptions(ctx, s.o.Log, topic, table); err != nil {
			return
		}
	}
	options := map[string]string{}
	maps.Copy(options, found)
	if options[mapping.KeyFormat] != "json" { // Other formats change how keys are read, so they are settled in the definition.
		delete(options, mapping.KeyFormat)
	}
	for _, name := range unfit {
		if earlier, ok := c.mu.options[name]; ok {
			options[name] = earlier
		}
	}
	c.mu.options, c.mu.end, c.mu.table = options, end, nil
}
