package apply

import (
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// The applier must decide how many appends fit in one tick before it has decoded them. This file estimates their decoded size from the
// number of their records and the width of the topic's earlier rows.

const (
	// The decoded rows of the appends that are merged into one tick may take 1/tickShare of Options.Memory. The limit on the bytes read from
	// the log (ReadBytes) does not bound those rows, because the log is compressed.
	tickShare = 32
	// unknownWidth is the size in bytes that is assumed for a row of a topic that has had no rows yet.
	unknownWidth = 1024
)

// widths has, for each topic, the mean size in bytes of a decoded row in the latest tick that held some of its rows in memory.
// Background jobs update it too.
type widths struct{ byTopic sync.Map }

func (w *widths) of(topic log.TopicID) int64 {
	if width, ok := w.byTopic.Load(topic); ok {
		return width.(int64)
	}
	return unknownWidth
}

// countRecords returns the number of records that take effect with an append.
func countRecords(e *log.Entry) int64 { return sumRecords(e, func(log.TopicID) int64 { return 1 }) }

// sumRecords returns a weighted count of the records that take effect with an append. Each record counts as weight(topic).
func sumRecords(e *log.Entry, weight func(log.TopicID) int64) (n int64) {
	for i := range e.Batches {
		n += int64(e.Batches[i].Records) * weight(e.Batches[i].Partition.Topic)
	}
	for _, r := range e.Commits {
		n += (r.Marker - r.First) * weight(r.Partition.Topic)
	}
	return n
}

// learnEdits updates the mean row size of each table's topic from the table's changed rows.
func (w *widths) learnEdits(snap *catalog.Snapshot, all map[delta.RelationID][]heap.Edit) {
	for id, edits := range all {
		// The estimate adds 8 bytes for each column, because a value such as NULL takes one byte when encoded and more when decoded.
		if rel, ok := snap.ByID(id); ok {
			w.byTopic.Store(rel.Topic, tick.EditBytes(edits...)/int64(len(edits))+8*int64(len(rel.Columns)))
		}
	}
}

// learn updates the mean row size of each topic from the rows of a tick.
func (w *widths) learn(t *tick.Tick) {
	w.learnEdits(t.Catalog, t.Edits)
	sizes := map[delta.RelationID]struct{ bytes, rows int64 }{}
	for id, rec := range t.EachRecord {
		size := sizes[id]
		size.bytes += int64(processors.Batch{Rows: rec}.Bytes())
		size.rows += rec.NumRows()
		sizes[id] = size
	}
	for id, size := range sizes {
		if rel, ok := t.Catalog.ByID(id); ok {
			w.byTopic.Store(rel.Topic, size.bytes/size.rows)
		}
	}
}

// hasSeveralWrites reports whether more than one of the appends has records of a table or a stream.
func hasSeveralWrites(snap *catalog.Snapshot, entries []log.Entry) bool {
	ofRelation := func(topic log.TopicID) int64 {
		if rel, ok := snap.ByTopic(topic); ok && rel.IsTableOrStream() {
			return 1
		}
		return 0
	}
	writing := 0
	for i := 0; i < len(entries) && writing < 2; i++ {
		if sumRecords(&entries[i], ofRelation) > 0 {
			writing++
		}
	}
	return writing > 1
}
