package catalog

import (
	"cmp"
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// This file reads and decodes the catalog's topic. An object is pruned when a later Prune record says that it was dropped and that nothing
// needs its records any more. Compaction may have removed any of those records already, so a reader can ask to skip them all.

// DecodeBatches appends the records of whole batches of the catalog's topic to list.
func DecodeBatches(list []*Record, batches []byte) ([]*Record, error) {
	return decodeFiltered(list, batches, nil)
}

// decodeFiltered is DecodeBatches without the records of the objects for which skips, if it is not nil, returns true.
func decodeFiltered(list []*Record, batches []byte, skips func(delta.RelationID) bool) ([]*Record, error) {
	err := new(record.Iterator).Each(batches, func(_ int32, encoded record.Record) error {
		if skips != nil && skips(idOfKey(encoded.Key)) {
			return nil
		}
		r, err := DecodeRecord(encoded.Value)
		list = append(list, r)
		return err
	})
	return list, err
}

// TopicReader reads the catalog's topic batch by batch, up to the end that it had at the reader's creation.
type TopicReader struct {
	*record.Reader
	// Records are those of the current batch.
	Records []*Record
	skips   func(delta.RelationID) bool
	err     error
}

// ReadTopic begins at an offset, or at the topic's start if that is later.
func ReadTopic(l log.Log, from int64) *TopicReader {
	p := log.Partition{Topic: log.CatalogTopicID}
	bounds, err := l.Bounds(p)
	return &TopicReader{Reader: record.NewReader(l, p, max(from, bounds.Start), bounds.End), err: err}
}

// ReadUnpruned reads the topic from its start, without the records that were pruned up to a Position.
func ReadUnpruned(ctx context.Context, l log.Log, until log.Position) *TopicReader {
	pruned, err := findPruned(ctx, l, until)
	r := ReadTopic(l, 0)
	r.err = cmp.Or(err, r.err)
	r.skips = func(id delta.RelationID) bool { return pruned.Covers(id, r.Batch().BaseOffset) }
	return r
}

// FollowTopic is ReadTopic for a caller that keeps its offset between calls. Its first call, with offset 0, skips the objects that have
// been pruned by then.
func FollowTopic(ctx context.Context, l log.Log, from int64) *TopicReader {
	if from == 0 {
		return ReadUnpruned(ctx, l, l.End())
	}
	return ReadTopic(l, from)
}

func findPruned(ctx context.Context, l log.Log, until log.Position) (Pruned, error) {
	pruned, r := Pruned{}, ReadTopic(l, 0)
	r.skips = func(id delta.RelationID) bool { return id != pruneID }
	for r.Next(ctx) {
		at, err := r.Position()
		if err != nil || until.Less(at) {
			return pruned, err
		}
		for _, one := range r.Records {
			if one.Prune != nil {
				pruned.Add(one.Prune, r.Batch().BaseOffset)
			}
		}
	}
	return pruned, r.Err()
}

// Next reads the next batch that has records. It returns false after the last batch and at an error.
func (r *TopicReader) Next(ctx context.Context) bool {
	for r.err == nil && r.Reader.Next(ctx) {
		r.Records, r.err = decodeFiltered(nil, r.Batch().Bytes, r.skips)
		if len(r.Records) > 0 {
			return r.err == nil
		}
	}
	return false
}

// Err returns the error that has stopped Next.
func (r *TopicReader) Err() error { return cmp.Or(r.err, r.Reader.Err()) }
