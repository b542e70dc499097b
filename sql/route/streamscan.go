package route

import (
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// stream reads an append-only relation from the columnar store, and the transaction's own rows.
func (s *source) stream(ctx context.Context, q *exec.ScanRequest) (exec.Iterator, error) {
	if s.held == nil {
		return nil, errs.New(errs.Internal, "stream %q is read without a version", q.Relation.Name)
	}
	if s.past() {
		return s.pastStream(ctx, q.Relation, newColumnIterator(ctx, s.held.Retain(), q.Relation, nil))
	}
	it := newColumnIterator(ctx, s.held.Retain(), q.Relation, q.Columns)
	if s.own.Changed(q.Relation.ID) {
		return &chained{first: &ownRows{changes: s.own.Read(q.Relation.ID)}, second: it}, nil
	}
	return it, nil
}

// EachStored calls fn with every committed row of a stream.
func (s *Reader) EachStored(ctx context.Context, rel *catalog.Relation, fn func(row.Row) error) (err error) {
	if err := s.Whole(rel, "a change that checks or rewrites the stored rows"); err != nil && !s.uncommitted(rel) {
		return err
	}
	held, err := s.acquire(ctx, false, rel)
	if err != nil {
		return err
	}
	it := newColumnIterator(ctx, held, rel, nil)
	defer func() { err = errors.Join(err, it.Close()) }()
	for {
		batch, err := it.Next()
		if err != nil || len(batch) == 0 {
			return err
		}
		for _, r := range batch {
			if err := fn(r); err != nil {
				return err
			}
		}
	}
}

// columnIterator turns the columnar store's records into rows. The store pushes; a goroutine stands between, ended by
// Close.
type columnIterator struct {
	records chan arrow.Record
	failed  chan error
	cancel  context.CancelFunc
	schema  *row.Schema
	columns []int
	rel     *catalog.Relation
	width   int // of stored rows: the definition may be newer than the snapshot
	ended   bool
}

func newColumnIterator(ctx context.Context, held Version, rel *catalog.Relation, columns []int) *columnIterator {
	ctx, cancel := context.WithCancel(ctx)
	schema := rel.RowSchema()
	r, ok := held.Value.Columns(rel.ID)
	if ok && r.Schema.NumFields() < len(schema.Columns) {
		schema = &row.Schema{Columns: schema.Columns[:r.Schema.NumFields()]}
		columns = slices.DeleteFunc(slices.Clone(columns), func(i int) bool { return i >= len(schema.Columns) })
	}
	c := &columnIterator{records: make(chan arrow.Record, 2), failed: make(chan error, 1), cancel: cancel, schema: schema,
		columns: columns, rel: rel, width: len(schema.Columns)}
	if columns != nil {
		c.schema = &row.Schema{}
		for _, i := range columns {
			c.schema.Columns = append(c.schema.Columns, schema.Columns[i])
		}
	}
	go func() {
		defer close(c.records)
		if !ok {
			c.failed <- held.Release()
			return
		}
		err := r.ReadInOrder(ctx, columns, func(rec arrow.Record) error {
			rec.Retain()
			select {
			case c.records <- rec:
				return nil
			case <-ctx.Done():
				rec.Release()
				return ctx.Err()
			}
		})
		c.failed <- errors.Join(err, held.Release())
	}()
	return c
}

func (c *columnIterator) Next() (_ []row.Row, err error) {
	for rec := range c.records {
		n := int(rec.NumRows())
		if n == 0 {
			rec.Release()
			continue
		}
		out := make([]row.Row, n)
		for i := 0; i < n && err == nil; i++ {
			r := row.RowAt(rec, i, c.schema, nil)
			if c.columns != nil {
				wide := make(row.Row, c.width)
				for j, col := range c.columns {
					wide[col] = r[j]
				}
				r = wide
			}
			out[i], err = rows.Widen(c.rel, r)
		}
		rec.Release()
		return out, err
	}
	if c.ended {
		return nil, nil
	}
	c.ended = true
	return nil, <-c.failed
}

// Close ends the reading goroutine and waits for it.
func (c *columnIterator) Close() error {
	c.cancel()
	for rec := range c.records {
		rec.Release()
	}
	if !c.ended {
		c.ended = true
		if err := <-c.failed; err != nil && !errors.Is(err, context.Canceled) {
			return err
		}
	}
	return nil
}
