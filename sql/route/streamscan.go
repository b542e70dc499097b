package route

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// This file lets the row executor scan streams and append-only views, whose rows are in the column store. It converts Arrow records to
// rows, and bounds the memory that open scans hold.

// scanStream reads an append-only relation from the columnar store, and the transaction's own rows.
func (s *source) scanStream(ctx context.Context, q *exec.ScanRequest) (exec.Iterator, error) {
	if s.version == nil {
		return nil, errs.New(errs.Internal, "stream %q is read without a version", q.Relation.Name)
	}
	stored, err := s.frame.findEvents(ctx, s.version.Value, q.Relation)
	if err != nil {
		return nil, err
	}
	if s.readsPast() && stored != nil {
		return s.pastStream(ctx, q, stored)
	}
	it := s.frame.newColumnIterator(ctx, s.version.Retain(), q.Relation, stored, q.Columns)
	if s.own.Changed(q.Relation.ID) {
		return &ownRowsFirst{first: &ownRows{changes: s.own.Read(q.Relation.ID)}, second: it}, nil
	}
	return it, nil
}

// findEvents is findColumns with the changes that the transaction has made to the stored events.
func (s *Reader) findEvents(ctx context.Context, v *version.Version, rel *catalog.Relation) (*columnar.Relation, error) {
	if restated := s.session.Restated(rel); restated != nil {
		return restated, nil
	}
	return s.findColumns(ctx, v, rel)
}

// findColumns returns the column store's rows of a relation in the snapshot v. It may have to wait until the store has them, and that wait
// ends with an error if the disk is full.
func (d *Stores) findColumns(ctx context.Context, v *version.Version, rel *catalog.Relation) (stored *columnar.Relation, err error) {
	if !v.IsBehind(rel.ID) {
		return v.Columns(ctx, rel.ID)
	}
	err = d.o.AwaitStores(ctx, func(ctx context.Context) (err error) {
		stored, err = v.Columns(ctx, rel.ID)
		return err
	})
	return stored, err
}

// EachStored calls fn with every committed row of a stream.
func (s *Reader) EachStored(ctx context.Context, rel *catalog.Relation, fn func(row.Row) error) (err error) {
	if err := s.RefusePartial(rel, "a change that checks or rewrites the stored rows"); err != nil && !s.isCreatedInTx(rel) {
		return err
	}
	held, err := s.acquire(ctx, false, rel)
	if err != nil {
		return err
	}
	stored, err := s.findEvents(ctx, held.Value, rel)
	if err != nil {
		return errors.Join(err, held.Release())
	}
	it := s.newColumnIterator(ctx, held, rel, stored, nil)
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

const (
	// scanBatchBytes is the approximate size in bytes of each batch of rows that a scan returns.
	scanBatchBytes = 64 << 10
	// minSpillBytes is the least number of bytes that scanThroughFile copies to its temporary file at a time, because each refill must open
	// the segment again.
	minSpillBytes = 1 << 20
	// decodedFactor times the size of a segment file is the estimated memory of one of its row groups after decoding. A scan uses the
	// estimate until it knows the real size.
	decodedFactor = 4
)

// columnIterator scans a relation in the column store, and turns its Arrow records into rows. The store decodes a whole row group at a time,
// and a client may leave a scan open indefinitely, so the decoded group is charged to the memory pool of all queries. A scan that begins
// while much of that pool is in use keeps the rows in a temporary file instead. The scan runs as a coroutine (iter.Pull), which each call of
// Next resumes.
type columnIterator struct {
	reader  *Reader
	held    Version // the snapshot that is read, or nil once the scan is closed
	rel     *catalog.Relation
	stored  *columnar.Relation
	types   []row.Type // the types of the stored columns; rel may have more, added after the snapshot
	columns []int
	memory  limit.Account
	// through is the Position after which rows are left out, or nil. It may be set until the first call of Next.
	through *log.Position

	next  func() ([]row.Row, bool)
	stop  func()
	yield func([]row.Row) bool
	err   error
	batch []row.Row
	bytes int64 // the size of the rows in batch
}

var (
	errClosed = errors.New("the scan is closed")
	errFilled = errors.New("the file has enough rows")
)

// newColumnIterator returns an iterator over the given columns of stored, a relation's rows in the column store. A nil columns means all
// columns, and a nil stored means no rows. The iterator releases held when it is closed.
func (s *Reader) newColumnIterator(ctx context.Context, held Version, rel *catalog.Relation, stored *columnar.Relation, columns []int) *columnIterator {
	c := &columnIterator{reader: s, held: held, rel: rel, columns: []int{}, memory: limit.Account{Pool: s.o.Memory}}
	for i, column := range rel.RowSchema().Columns {
		if stored != nil && i >= stored.Schema.NumFields() {
			break
		}
		c.types = append(c.types, column.Type)
		if columns == nil || slices.Contains(columns, i) {
			c.columns = append(c.columns, i)
		}
	}
	c.next, c.stop = iter.Pull(func(yield func([]row.Row) bool) {
		if stored == nil {
			return // The relation has never had a row.
		}
		c.stored, c.yield = stored, yield
		c.err = c.scan(ctx)
		if c.err == nil {
			c.err = c.flush()
		}
	})
	return c
}

func (c *columnIterator) scan(ctx context.Context) error {
	pool := c.memory.Pool
	if len(c.stored.Segments) > 0 && pool.Busy() && c.reader.o.Spill != nil {
		return c.scanThroughFile(ctx)
	}
	largest := int64(0)
	for _, g := range c.stored.Segments {
		largest = max(largest, g.Bytes)
	}
	// An estimate of the scan's memory is charged before anything is decoded, so that concurrent scans find the pool in use and take the
	// path through a file.
	c.memory.SetWork(min(limit.Bytes(decodedFactor*largest), pool.Limit()/16))
	// Read passes on only the wanted columns, but it cannot stop at a Position, and may return the rows out of their order of arrival
	// (InOrder). In those cases the rows are visited one by one, in records that have all columns.
	if c.stored.InOrder() && c.through == nil {
		return c.stored.Read(ctx, c.columns, func(rec arrow.Record) error {
			err := c.chargeMemory(rec)
			for i := 0; i < int(rec.NumRows()) && err == nil; i++ {
				err = c.add(c.rowAt(rec, i, true))
			}
			return err
		})
	}
	var current arrow.Record
	return c.visit(ctx, 0, func(_ columnar.Origin, rec arrow.Record, i int) error {
		if rec != current {
			current = rec
			if err := c.chargeMemory(rec); err != nil {
				return err
			}
		}
		return c.add(c.rowAt(rec, i, false))
	})
}

// visit passes the rows of the scan to fn, except for the first skip rows.
func (c *columnIterator) visit(ctx context.Context, skip int64, fn columnar.Visitor) error {
	if c.through != nil {
		return c.stored.VisitThrough(ctx, *c.through, skip, fn)
	}
	return c.stored.VisitFrom(ctx, skip, fn)
}

// chargeMemory charges the Arrow record that the scan is reading to the memory pool. It fails only if the record is large and the pool is
// already far over its limit, as when scans have taken much more memory than they estimated at their start.
func (c *columnIterator) chargeMemory(rec arrow.Record) error {
	size := limit.Bytes(0)
	for _, column := range rec.Columns() {
		size += sizeOf(column.Data())
	}
	c.memory.SetWork(size)
	if size > guaranteedResultBytes(c.memory.Pool) && c.memory.Pool.Overdrawn(size) {
		return c.memory.Pool.Exhausted("the scan of a stream", size)
	}
	return nil
}

func sizeOf(data arrow.ArrayData) (size limit.Bytes) {
	for _, buffer := range data.Buffers() {
		if buffer != nil {
			size += limit.Bytes(buffer.Cap())
		}
	}
	for _, child := range data.Children() {
		size += sizeOf(child)
	}
	return size
}

// scanThroughFile is the scan for when memory is short. It alternates between copying some row groups to a temporary file and yielding their
// rows from that file. So it never holds a decoded row group in memory while it waits for the client to fetch rows.
func (c *columnIterator) scanThroughFile(ctx context.Context) error {
	file := c.reader.o.Spill.NewFile("scan")
	defer file.Close()
	var data []byte
	for read, more := int64(0), true; more; {
		file.Truncate(0)
		blocks, err := c.fill(ctx, file, read)
		more = err == errFilled
		if err != nil && !more {
			return err
		}
		for _, block := range blocks {
			if data, err = file.Read(block, data); err != nil {
				return err
			}
			for rest := data; len(rest) > 0; read++ {
				// Each row is preceded by its length in 4 bytes. The variable read counts the rows so far, which the next fill skips.
				end := 4 + binary.LittleEndian.Uint32(rest)
				r, _, err := row.DecodeRow(rest[4:end], make(row.Row, len(c.types)), nil)
				if err == nil {
					err = c.add(r)
				}
				if err != nil {
					return err
				}
				rest = rest[end:]
			}
		}
	}
	return nil
}

// fill skips the first skip rows of the scan, and writes the next ones to file, each prefixed with its length. It stops at the end of an
// Arrow record once the file has minSpillBytes, and returns errFilled if more rows follow.
func (c *columnIterator) fill(ctx context.Context, file *spill.File, skip int64) (blocks []spill.Block, err error) {
	select {
	case c.reader.spillSlots <- struct{}{}:
		defer func() { <-c.reader.spillSlots }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	var data []byte
	endBlock := func() error {
		block, err := file.Append(data)
		blocks, data = append(blocks, block), data[:0]
		return err
	}
	var current arrow.Record
	err = c.visit(ctx, skip, func(_ columnar.Origin, rec arrow.Record, i int) error {
		if rec != current && file.Size() >= minSpillBytes {
			return errFilled
		}
		current = rec
		start := len(data)
		data = row.EncodeRow(append(data, 0, 0, 0, 0), c.rowAt(rec, i, false))
		binary.LittleEndian.PutUint32(data[start:], uint32(len(data)-start-4))
		if len(data) < scanBatchBytes/2 {
			return nil
		}
		return endBlock()
	})
	if len(data) > 0 && (err == nil || err == errFilled) {
		err = cmp.Or(endBlock(), err)
	}
	return blocks, err
}

// rowAt returns row i of an Arrow record, with only the columns in c.columns filled in. If narrow is set, the record has just those columns,
// in order. Otherwise it has all columns of the relation.
func (c *columnIterator) rowAt(rec arrow.Record, i int, narrow bool) row.Row {
	r := make(row.Row, len(c.types))
	for place, column := range c.columns {
		if !narrow {
			place = column
		}
		r[column] = row.FromArrow(rec.Column(place), i, c.types[column])
	}
	return r
}

func (c *columnIterator) add(stored row.Row) error {
	// Widen appends the values of the columns that were added to the relation after the snapshot.
	r, err := rows.Widen(c.rel, stored)
	if err != nil {
		return err
	}
	c.batch = append(c.batch, r)
	c.bytes += r.Bytes()
	if c.bytes < scanBatchBytes {
		return nil
	}
	return c.flush()
}

func (c *columnIterator) flush() error {
	batch := c.batch
	c.batch, c.bytes = make([]row.Row, 0, len(batch)), 0
	if len(batch) > 0 && !c.yield(batch) {
		return errClosed
	}
	return nil
}

func (c *columnIterator) Next() ([]row.Row, error) {
	if batch, ok := c.next(); ok {
		return batch, nil
	}
	failure := c.err
	return nil, errors.Join(failure, c.Close())
}

func (c *columnIterator) Close() error {
	if c.held == nil {
		return nil
	}
	c.stop()
	c.memory.Close()
	held := c.held
	c.held, c.err = nil, nil
	return held.Release()
}
