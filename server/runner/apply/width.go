package apply

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
)

const (
	// tickShare of the views' memory bounds the rows of appends that are merged into one tick. ReadBytes does not, since the log is compressed.
	tickShare = 32
	// unknownWidth is assumed for the records of a topic that has given no rows yet.
	unknownWidth = 1024
)

// widths are the bytes of a decoded row in each topic's latest tick.
type widths map[log.TopicID]int64

func (w widths) of(topic log.TopicID) int64 {
	if width, ok := w[topic]; ok {
		return width
	}
	return unknownWidth
}

// sumRecords adds up the records that take effect with an append, each with the weight of its topic.
func sumRecords(e *log.Entry, weight func(log.TopicID) int64) (n int64) {
	for i := range e.Batches {
		n += int64(e.Batches[i].Records) * weight(e.Batches[i].Partition.Topic)
	}
	for _, r := range e.Commits {
		n += (r.Marker - r.First) * weight(r.Partition.Topic)
	}
	return n
}

func (w widths) learn(t *tick.Tick) {
	for id, edits := range t.Edits {
		if rel, ok := t.Catalog.ByID(id); ok { // a NULL takes one byte in an edit, and more in a delta
			w[rel.Topic] = tick.EditBytes(edits...)/int64(len(edits)) + 8*int64(len(rel.Columns))
		}
	}
	sizes := map[delta.RelationID][2]int64{}
	for id, rec := range t.EachRecord {
		sizes[id] = [2]int64{sizes[id][0] + int64(processors.Batch{Rows: rec}.Bytes()), sizes[id][1] + rec.NumRows()}
	}
	for id, size := range sizes {
		if rel, ok := t.Catalog.ByID(id); ok {
			w[rel.Topic] = size[0] / size[1]
		}
	}
}

// severalWrite reports whether more than one of the appends has rows for a relation. learn has seen their tick.
func (w widths) severalWrite(entries []log.Entry) bool {
	writing := 0
	for i := 0; i < len(entries) && writing < 2; i++ {
		if sumRecords(&entries[i], func(topic log.TopicID) int64 { return w[topic] }) > 0 {
			writing++
		}
	}
	return writing > 1
}
