package catalog

import (
	"cmp"
	"context"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// DecodeBatches appends the records of whole batches of the catalog's topic to list.
func DecodeBatches(list []*Record, batches []byte) ([]*Record, error) {
	err := new(record.Iterator).Each(batches, func(_ int32, encoded record.Record) error {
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
	err     error
}

// ReadTopic begins at an offset, or at the topic's start if that is later.
func ReadTopic(l log.Log, from int64) *TopicReader {
	p := log.Partition{Topic: log.CatalogTopicID}
	bounds, err := l.Bounds(p)
	return &TopicReader{Reader: record.NewReader(l, p, max(from, bounds.Start), bounds.End), err: err}
}

// Next reads the next batch. It returns false after the last batch and at an error.
func (r *TopicReader) Next(ctx context.Context) bool {
	if r.err != nil || !r.Reader.Next(ctx) {
		return false
	}
	r.Records, r.err = DecodeBatches(nil, r.Batch().Bytes)
	return r.err == nil
}

// Err returns the error that has stopped Next.
func (r *TopicReader) Err() error { return cmp.Or(r.err, r.Reader.Err()) }
