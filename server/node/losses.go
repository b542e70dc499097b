package node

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

// streamFaults is what is wrong with this node's rows of streams.
type streamFaults struct {
	sync.Mutex
	lost     map[log.TopicID]string
	rejected map[delta.RelationID]rejections
	exchange exchangeFault
}

// rejections counts the records that a sharded stream has rejected since the node started.
type rejections struct {
	count int
	last  time.Time
}

// announceLosses makes reads fail wherever the data directory lacks rows. Every program that queries a directory passes here, so none can
// take one shard for the whole database.
func (n *Node) announceLosses() {
	l := catalog.Losses{Topics: map[log.TopicID]string{}}
	for key, what := range n.dir.meta.Lost {
		if id, err := catalog.ParseTopicID(key); err == nil {
			l.Topics[id] = what
		}
	}
	if n.shards == nil {
		l.Alone = n.dir.meta.Shard
	}
	n.Catalog.SetLosses(l)
	n.streams.Lock()
	defer n.streams.Unlock()
	n.streams.lost = l.Topics
}

// stopStream records that the stores have missed records of a stream. The record is durable before the stores move on.
func (k *overKafka) stopStream(topic log.TopicID, what string) error {
	k.lacks.Lock()
	defer k.lacks.Unlock()
	if k.dir.meta.Lost[topic.String()] != "" {
		return nil
	}
	before, lost := k.dir.meta.Lost, map[string]string{topic.String(): what}
	maps.Copy(lost, before)
	k.dir.meta.Lost = lost
	if err := k.dir.writeMeta(); err != nil {
		k.dir.meta.Lost = before // or a second attempt would take the loss for stored
		return err
	}
	k.announceLosses()
	k.slog.Error("a stream has lost rows, and cannot be read on this node", "cause", what, "hint", catalog.LossRemedy)
	return nil
}

// noteRejected is runner.Options.Rejected.
func (n *Node) noteRejected(rel *catalog.Relation, records int) {
	n.metrics.rejected(rel, records)
	if _, sharded := rel.ShardKey(); !sharded || records == 0 {
		return
	}
	n.streams.Lock()
	defer n.streams.Unlock()
	if n.streams.rejected == nil {
		n.streams.rejected = map[delta.RelationID]rejections{}
	}
	n.streams.rejected[rel.ID] = rejections{n.streams.rejected[rel.ID].count + records, time.Now()}
}

// streamReport is streamFaults as a member tells it to the others, for the streams that exist.
type streamReport struct {
	Lost     map[delta.RelationID]string `json:"lost,omitempty"`
	Rejected map[delta.RelationID]int    `json:"rejected,omitempty"`
}

func (n *Node) reportStreams() streamReport {
	r, snap := streamReport{Lost: map[delta.RelationID]string{}, Rejected: map[delta.RelationID]int{}}, n.Catalog.Current()
	n.streams.Lock()
	defer n.streams.Unlock()
	for topic, what := range n.streams.lost {
		if rel, ok := snap.ByTopic(topic); ok {
			r.Lost[rel.ID] = what
		}
	}
	for id, rejected := range n.streams.rejected {
		if time.Since(rejected.last) < rejectionAlarm {
			r.Rejected[id] = rejected.count
		}
	}
	return r
}

// raise raises an alarm for each stream that the viewer may see. where names the node.
func (r streamReport) raise(snap *catalog.Snapshot, v httpapi.Viewer, where string, raise raiseAlarm) {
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

// raiseStreamFaults raises the alarms about the streams of the other members.
func (s *shardSet) raiseStreamFaults(v httpapi.Viewer, raise raiseAlarm) {
	for _, m := range s.shardMembers() {
		if m.Reachable && !m.Self {
			s.reports.of(m.ID).Streams.raise(s.Catalog.Current(), v, fmt.Sprintf("member %d with shard %v", m.ID, m.Shard), raise)
		}
	}
}
