package external

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// This file finds the transactions that other records have overtaken (record.Overtaking), and stores a lasting flag (a mark) with their topic.

// Marks that the log sets on the topics of tables. Their names are stored.
const (
	// OvertakenMark means that a transaction has taken effect after a record with the same key and a higher offset. Compaction keeps that one.
	OvertakenMark = "overtaken-transaction"
	// UnreadableMark means that the keys of a batch are not known. Compaction may know them.
	UnreadableMark = "unreadable-batch"
)

// recent is the batches of a partition since its oldest open transaction began, without a gap. It saves fetching them again.
type recent struct{ batches []record.Batch }

// wantsMark reports whether a partition is a table's, and lacks a mark.
func (w *writer) wantsMark(c *scan, mark string) bool {
	t, _ := w.log.TopicByID(c.partition.Topic)
	return keptWhole(&t) && w.properties.Values[markName(t.ID, mark)] == nil
}

// mark stores marks with a partition's topic.
func (w *writer) mark(c *scan, marks log.Marks) {
	if note := markNote(w.properties, c.partition.Topic, marks); note != nil {
		w.note(*note)
	}
}

// remember keeps a batch that was ordered, and drops those that no open transaction needs.
func (w *writer) remember(c *scan, b record.Batch) {
	r := &c.recent
	if len(c.open) == 0 && len(r.batches) == 0 {
		return
	}
	from := int64(noFence) // Batches below from are dropped. noFence is above every offset.
	for _, t := range c.open {
		from = min(from, t.first)
	}
	if n := len(r.batches); n > 0 && r.batches[n-1].LastOffset()+1 != b.BaseOffset {
		from = max(from, b.BaseOffset)
	}
	if w.recent+int64(len(b.Bytes)) > keptBytes || !w.wantsMark(c, OvertakenMark) {
		from = noFence
	}
	r.batches, w.recent = append(r.batches, b), w.recent+int64(len(b.Bytes))
	for len(r.batches) > 0 && r.batches[0].LastOffset() < from {
		w.recent -= int64(len(r.batches[0].Bytes))
		r.batches[0], r.batches = record.Batch{}, r.batches[1:]
	}
}

// markIfOvertaken sets OvertakenMark if it is due for the transaction that a marker commits.
func (w *writer) markIfOvertaken(ctx context.Context, c *scan, t *openTxn, marker arrival) error {
	if !w.wantsMark(c, OvertakenMark) {
		return nil
	}
	var found *record.Overtaking
	var failed error
	from := t.first
	ps, _, _ := w.log.state(c.partition)
	visit := func(b record.Batch) {
		if b.LastOffset() < from {
			return
		}
		if !w.log.isOwn(&ps, b) {
			_ = found.Visit(b, b.Transactional()) // An unreadable batch has a mark of its own.
		} else if named, err := w.log.index.at(c.partition, classOwn, b.LastOffset()); err != nil {
			failed = err
		} else if named != nil && !b.Control() { // our marker may come after theirs, although our records were ordered first
			_ = found.Visit(b, false)
		}
	}
	kept := c.recent.batches
	n := len(kept)
	isKept := n > 0 && kept[0].BaseOffset <= t.first && kept[n-1].LastOffset()+1 == marker.base
	if isKept && !slices.ContainsFunc(kept, func(b record.Batch) bool { return b.BaseOffset > t.first && b.ProducerID != marker.ProducerID }) {
		return nil
	}
	for ; from < marker.base && failed == nil; from = found.Rest {
		found = record.NewOvertaking(marker.ProducerID)
		if isKept {
			for _, b := range kept {
				visit(b)
			}
		} else if err := w.log.cluster.each(ctx, c.topic, c.partition.Index, from, marker.base, visit); err != nil {
			return err
		}
		if found.Keys() != nil {
			w.mark(c, log.Marks{OvertakenMark: log.SetMark})
			break
		}
	}
	return failed
}
