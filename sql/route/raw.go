package route

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// rawIterator reads the records of a topic without a schema straight from the log, since no store has a copy of them. It reads each partition
// up to where it ended when the statement began.
type rawIterator struct {
	ctx     context.Context
	readers []*record.Reader // for the partitions that remain, in order
	index   int32            // the partition of readers[0]
	it      record.Iterator
}

func newRawIterator(ctx context.Context, l log.Log, rel *catalog.Relation) (*rawIterator, error) {
	t, ok := l.TopicByID(rel.Topic)
	if !ok {
		return nil, errs.SQL(codes.UndefinedTable, "topic %q does not exist", rel.TopicName)
	}
	r := &rawIterator{ctx: ctx}
	for i := range t.Partitions {
		one, err := record.ReadCommitted(l, log.Partition{Topic: t.ID, Index: i})
		if err != nil {
			return nil, err
		}
		r.readers = append(r.readers, one)
	}
	return r, nil
}

// Next returns the rows of the next batch of records.
func (r *rawIterator) Next() ([]row.Row, error) {
	for len(r.readers) > 0 {
		reader := r.readers[0]
		if !reader.Next(r.ctx) {
			if err := reader.Err(); err != nil {
				return nil, err
			}
			r.readers, r.index = r.readers[1:], r.index+1
			continue
		}
		rows, err := r.rows(reader)
		if err != nil || len(rows) > 0 {
			return rows, err
		}
	}
	return nil, nil
}

func (r *rawIterator) rows(reader *record.Reader) ([]row.Row, error) {
	if err := r.it.Reset(reader.Batch()); err != nil {
		return nil, err
	}
	var rows []row.Row
	for r.it.Next() {
		rec := r.it.Record()
		if !reader.Within(rec.Offset) {
			continue
		}
		one, err := ingest.RawRow(r.index, rec)
		if err != nil {
			return nil, err
		}
		rows = append(rows, one)
	}
	return rows, r.it.Err()
}

func (r *rawIterator) Close() error { return nil }
