package external

import (
	"context"
	"hash/maphash"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// A producer's transaction takes effect in a table at its commit, but compaction keeps the record with the highest offset of each key. If
// another write of the same key lies between the transaction's record and its commit, the transaction is "overtaken": the table has its
// value, while compaction keeps the other. This file detects that, and stores a lasting flag (a mark) with the topic.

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
	k := overtaking{producer: marker.ProducerID, seed: maphash.MakeSeed(), last: map[uint64]int64{}, lost: map[uint64]bool{}, pending: map[int64][]keyAt{}}
	var failed error
	ps, _, _ := w.log.state(c.partition)
	visit := func(b record.Batch) {
		if b.LastOffset() < t.first {
			return
		}
		if !w.log.isOwn(&ps, b) {
			k.visit(b, b.Transactional())
		} else if named, err := w.log.index.at(c.partition, classOwn, b.LastOffset()); err != nil {
			failed = err
		} else if named != nil && !b.Control() { // our marker may come after theirs, although our records were ordered first
			k.visit(b, false)
		}
	}
	kept := c.recent.batches
	if n := len(kept); n == 0 || kept[0].BaseOffset > t.first || kept[n-1].LastOffset()+1 != marker.base {
		if err := w.log.cluster.each(ctx, c.topic, c.partition.Index, t.first, marker.base, visit); err != nil {
			return err
		}
	} else if slices.ContainsFunc(kept, func(b record.Batch) bool { return b.BaseOffset > t.first && b.ProducerID != marker.ProducerID }) {
		for _, b := range kept {
			visit(b)
		}
	}
	if len(k.lost) > 0 {
		w.mark(c, log.Marks{OvertakenMark: log.SetMark})
	}
	return failed
}

// overtaking follows the keys of one transaction through the batches up to its marker. Keys are hashes: a collision can only set a needless mark.
type overtaking struct {
	producer int64
	seed     maphash.Seed
	last     map[uint64]int64  // the transaction's highest offset of each key
	lost     map[uint64]bool   // the keys for which a higher offset has taken effect
	pending  map[int64][]keyAt // records with such keys in other transactions that have not ended, by producer
}

type keyAt struct {
	key    uint64
	offset int64
}

// visit processes the next batch. deferred is set if its records take effect with a marker.
func (k *overtaking) visit(b record.Batch, deferred bool) {
	if b.Control() {
		for _, r := range k.pending[b.ProducerID] {
			if k.last[r.key] < r.offset && commits(b) {
				k.lost[r.key] = true
			}
		}
		delete(k.pending, b.ProducerID)
		return
	}
	_ = eachRecord(b.Bytes, func(r record.Record) { // an unreadable batch has a mark of its own
		key := maphash.Bytes(k.seed, r.Key)
		switch _, written := k.last[key]; {
		case r.Key == nil:
		case deferred && b.ProducerID == k.producer:
			k.last[key] = r.Offset
			delete(k.lost, key)
		case written && deferred:
			k.pending[b.ProducerID] = append(k.pending[b.ProducerID], keyAt{key, r.Offset})
		case written:
			k.lost[key] = true
		}
	})
}
