package datadir

import (
	"cmp"
	"strings"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
)

// Source describes the log in a Kafka cluster when a snapshot of its stores was taken.
type Source struct {
	Origin
	// Ends has the end offsets of each topic's partitions, by topic id.
	Ends map[string][]int64 `json:"ends,omitempty"`
}

// recordEnds adds the ends of a log's partitions to a snapshot's copy of MetaName.
func (d *Dir) recordEnds(l log.Log) error {
	if err := d.readMeta(); err != nil || d.Meta.Shard.IsZero() {
		return err
	}
	ends := map[string][]int64{}
	for _, t := range l.Topics() {
		for i := range t.Partitions {
			b, _ := l.Bounds(log.Partition{Topic: t.ID, Index: i}) // zero if the topic has just been dropped
			ends[t.ID.String()] = append(ends[t.ID.String()], b.End)
		}
	}
	d.Meta.Source.Ends = ends
	return d.WriteMeta()
}

// OriginName is Origin.Log for a database in a Kafka cluster.
func OriginName(clusterID, database string) string {
	if database == "" || database == external.DefaultName {
		return "kafka " + clusterID
	}
	return "kafka " + clusterID + " database " + database
}

// Database is the --brokers-name of the log.
func (o Origin) Database() string {
	_, name, _ := strings.Cut(o.Log, " database ")
	return cmp.Or(name, external.DefaultName)
}

// Lack is what the stores have missed of a topic, because a Kafka cluster had removed it.
type Lack struct {
	// Cut is set when retention or a deletion did it, and not only compaction.
	Cut bool `json:"cut,omitempty"`
	// Deletes is set when compaction may have removed the delete of a row that the stores have.
	Deletes bool `json:"deletes,omitempty"`
	// After is the Position before the first such append, and Time that of the newest.
	After log.Position `json:"after,omitzero"`
	Time  time.Time    `json:"time"`
}
