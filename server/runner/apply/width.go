package apply

import (
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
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
	// unknownExpansion is how much larger than in the log the compressed records of such a topic are assumed to be. LZ4 achieves no more.
	unknownExpansion = 256
	// rememberedRows is the weight, in rows, with which a topic's width enters its next estimate. A few narrow rows therefore do not make the
	// applier forget that the others are wide.
	rememberedRows = 1000
	// narrowRowCost is how many bytes of wide rows take about as long to apply as one narrow row of a table.
	narrowRowCost = 1024
)

// widths has, for each topic, the mean size in bytes of its recent decoded rows. Background jobs update it too.
type widths struct{ byTopic sync.Map }

func (w *widths) of(topic log.TopicID) int64 {
	if width, ok := w.byTopic.Load(topic); ok {
		return width.(int64)
	}
	return unknownWidth
}

// note updates the width of a topic with the given number of rows and their size. The width rises at once, and falls gradually.
func (w *widths) note(topic log.TopicID, rows, bytes int64) {
	width := bytes / rows
	if earlier, ok := w.byTopic.Load(topic); ok {
		width = max(width, (earlier.(int64)*rememberedRows+bytes)/(rememberedRows+rows))
	}
	w.byTopic.Store(topic, width)
}

// RecordCost estimates the work of applying one record of a topic, in bytes. A wide record costs its decoded size, and a narrow one a fixed
// amount. Any goroutine may call it.
func (a *Applier) RecordCost(topic log.TopicID) int64 {
	least := int64(narrowRowCost)
	if rel, ok := a.o.Catalog.Current().ByTopic(topic); ok && rel.AsTable().Kind == catalog.Stream {
		least /= heapCost
	}
	return max(least, a.widths.of(topic))
}

// estimateBytes estimates the size of an append's decoded rows.
func (a *Applier) estimateBytes(e *log.Entry) int64 {
	size := sumRecords(e, a.widths.of)
	for _, b := range e.Batches {
		if _, isKnown := a.widths.byTopic.Load(b.Partition.Topic); isKnown {
			continue
		}
		rel, ok := a.o.Catalog.Current().ByTopic(b.Partition.Topic)
		if !ok || !rel.IsTableOrStream() {
			continue
		}
		if header, err := record.ParseHeader(b.Batch); err == nil && header.Codec() != record.None {
			size += unknownExpansion * int64(len(b.Batch))
		}
	}
	return size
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
			w.note(rel.Topic, int64(len(edits)), tick.EditBytes(edits...)+8*int64(len(edits)*len(rel.Columns)))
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
			w.note(rel.Topic, size.rows, size.bytes)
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
