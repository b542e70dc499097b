package ingest

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// An UPDATE of a primary key is a tombstone of the old key and a record of the new one, and nothing else connects the two. So a row may have
// had another key if a commit of SQL has both written it and deleted a row.

// effectOf describes the append of a reader's batch. The result is zero for an append that the log has forgotten.
func effectOf(ctx context.Context, l log.Log, p log.Partition, reader *record.Reader) (log.Effect, error) {
	at, err := reader.Position()
	if errors.Is(err, log.ErrHistoryRemoved) || errors.Is(err, log.ErrOffsetOutOfRange) {
		return log.Effect{}, nil
	} else if err != nil {
		return log.Effect{}, err
	}
	for epoch := at.Epoch; epoch > 0; epoch-- { // The previous append may be from before a restore.
		entries, err := l.ReadFrom(ctx, log.Position{Epoch: epoch, Sequence: at.Sequence - 1}, 1)
		if err == nil {
			return log.Effect{Partition: p, Position: at, BySQL: entries[0].Txn != 0}, nil
		} else if !errors.Is(err, log.ErrHistoryRemoved) {
			return log.Effect{}, err
		}
	}
	return log.Effect{}, nil
}

// EachBesideDelete reads a table's topic, and returns the commits of SQL that have deleted a key which is not erased. It calls visit with
// each key whose row such a commit has written.
func (f *KeyFinder) EachBesideDelete(ctx context.Context, l log.Log, isErased func(log.KeyDigest) bool, visit func(log.Position, log.KeyDigest)) ([]log.Position, error) {
	topic, _ := l.TopicByID(f.rel.Topic)
	var it record.Iterator
	deleting := map[log.Position]bool{}
	noteDeletes := func(p log.Partition, reader *record.Reader) error {
		var effect *log.Effect
		return it.EachInPlace(reader.Batch().Bytes, func(_ int32, r *record.Record) error {
			if r.Value != nil || isRetired(r) {
				return nil
			}
			if effect == nil {
				found, err := effectOf(ctx, l, p, reader)
				if err != nil {
					return err
				}
				effect = &found
			}
			if effect.BySQL && !deleting[effect.Position] && !isErased(f.Digest(*r, *effect)) {
				deleting[effect.Position] = true
			}
			return nil
		})
	}
	visitWrites := func(p log.Partition, reader *record.Reader) error {
		at, err := reader.Position()
		if errors.Is(err, log.ErrHistoryRemoved) || errors.Is(err, log.ErrOffsetOutOfRange) || err == nil && !deleting[at] {
			return nil
		} else if err != nil {
			return err
		}
		return it.EachInPlace(reader.Batch().Bytes, func(_ int32, r *record.Record) error {
			if r.Value != nil {
				visit(at, f.Digest(*r, log.Effect{Partition: p, Position: at, BySQL: true}))
			}
			return nil
		})
	}
	if err := eachBatch(ctx, l, topic, noteDeletes); err != nil || len(deleting) == 0 {
		return nil, cmp.Or(err, f.err)
	}
	err := eachBatch(ctx, l, topic, visitWrites)
	return slices.SortedFunc(maps.Keys(deleting), log.Position.Compare), cmp.Or(err, f.err)
}

// eachBatch calls visit whenever a reader has read another batch of a topic's committed records.
func eachBatch(ctx context.Context, l log.Log, topic log.Topic, visit func(log.Partition, *record.Reader) error) error {
	for i := range topic.Partitions {
		p := log.Partition{Topic: topic.ID, Index: i}
		reader, err := record.ReadCommitted(l, p)
		if err != nil {
			return err
		}
		for err == nil && reader.Next(ctx) {
			err = visit(p, reader)
		}
		if err := cmp.Or(err, reader.Err()); err != nil {
			return err
		}
	}
	return nil
}
