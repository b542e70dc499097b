package losses

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// rejectionAlarm is how long a rejected record of a sharded stream is an alarm.
const rejectionAlarm = 24 * time.Hour

// Streams is what is wrong with this node's rows of streams.
type Streams struct {
	mu       sync.Mutex
	lost     map[log.TopicID]string
	rejected map[delta.RelationID]rejections
}

// rejections counts the records that a sharded stream has rejected since the node started.
type rejections struct {
	count int
	last  time.Time
}

// Announce tells the catalog which rows are missing, so that reads of them fail. lost describes the loss of each topic, by its id. alone is
// the shard of a node that has no other shards to ask.
func (s *Streams) Announce(c *catalog.Catalog, lost map[string]string, alone log.Shard) {
	l := catalog.Losses{Topics: map[log.TopicID]string{}, Alone: alone}
	for key, what := range lost {
		if id, err := catalog.ParseTopicID(key); err == nil {
			l.Topics[id] = what
		}
	}
	c.SetLosses(l)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lost = l.Topics
}

// NoteRejected counts the rejected records of a sharded stream.
func (s *Streams) NoteRejected(rel *catalog.Relation, records int) {
	if _, sharded := rel.ShardKey(); !sharded || records == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rejected == nil {
		s.rejected = map[delta.RelationID]rejections{}
	}
	s.rejected[rel.ID] = rejections{s.rejected[rel.ID].count + records, time.Now()}
}

// Report is Streams as a member tells it to the others, for the streams that exist.
type Report struct {
	Lost     map[delta.RelationID]string `json:"lost,omitempty"`
	Rejected map[delta.RelationID]int    `json:"rejected,omitempty"`
}

// Report describes the streams of a catalog.
func (s *Streams) Report(snap *catalog.Snapshot) Report {
	r := Report{Lost: map[delta.RelationID]string{}, Rejected: map[delta.RelationID]int{}}
	s.mu.Lock()
	defer s.mu.Unlock()
	for topic, what := range s.lost {
		if rel, ok := snap.ByTopic(topic); ok {
			r.Lost[rel.ID] = what
		}
	}
	for id, rejected := range s.rejected {
		if time.Since(rejected.last) < rejectionAlarm {
			r.Rejected[id] = rejected.count
		}
	}
	return r
}

// Raise raises an alarm for each stream that the viewer may see. where names the node.
func (r Report) Raise(snap *catalog.Snapshot, v httpapi.Viewer, where string, raise func(severity, message, hint string)) {
	for _, id := range slices.Sorted(maps.Keys(r.Lost)) {
		if rel, ok := snap.ByID(id); ok && v.Sees(rel) {
			raise("error", fmt.Sprintf("stream %q and the views over it cannot be read on %s: %s", rel.Name, where, r.Lost[id]), catalog.LossRemedy)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(r.Rejected)) {
		if rel, ok := snap.ByID(id); ok && v.Sees(rel) {
			raise("warning", fmt.Sprintf("sharded stream %q has rejected %d records on %s", rel.Name, r.Rejected[id], where),
				fmt.Sprintf("%s__rejected has them, with the reasons. CALL retry_rejected brings in those that were only in the wrong partition.", rel.Name))
		}
	}
}
