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
	stored, err := s.frame.findColumns(ctx, s.version.Value, q.Relation)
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

// findColumns is Version.Columns, whose wait ends with an error if the stores have no disk space.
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
	stored, err := s.findColumns(ctx, held.Value, rel)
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
	// scanBatchBytes is the size of rows at which a batch of a stream's scan ends.
	scanBatchBytes = 64 << 10
	// minSpillBytes is the least number of bytes that scanThroughFile copies to its temporary file at a time, because each refill must open
	// the segment again.
	minSpillBytes = 1 << 20
	// decodedFactor estimates the memory of a row group from the size of its segment, until the scan has decoded the group.
	decodedFactor = 4
)

// columnIterator turns the column store's records into rows. The store decodes a whole row group at a time, and a client may leave a scan
// open for as long as it likes, so the decoded group is charged to the memory pool of all queries. A scan that begins while that pool is busy
// keeps the group's rows in a temporary file instead. The scan runs as a coroutine, which next resumes.
type columnIterator struct {
	reader  *Reader
	held    Version // nil after the end
	rel     *catalog.Relation
	stored  *columnar.Relation
	types   []row.Type // of stored rows: the definition may be newer than the snapshot
	columns []int
	memory  limit.Account
	// through is the Position after which rows are left out, or nil. It may be set until the first call of Next.
	through *log.Position

	next  func() ([]row.Row, bool)
	stop  func()
	yield func([]row.Row) bool
	err   error
	batch []row.Row
	bytes int64 // of batch
}

var (
	errClosed = errors.New("the scan is closed")
	errFilled = errors.New("the file has enough rows")
)

// newColumnIterator reads stored, the result of findColumns.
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
			return // It has had no rows.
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
	// An estimate is charged at once, so that scans which begin together see each other's memory.
	c.memory.SetWork(min(limit.Bytes(decodedFactor*largest), pool.Limit()/16))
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

// chargeMemory charges the record that the scan reads to the memory pool. It fails only if the record is large and the pool is far overdrawn, as
// when scans have taken much more than was estimated when they began.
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

// scanThroughFile scans when memory is short. In turns it copies some row groups to a temporary file and yields the rows from there, so it
// never holds a decoded group while it waits for its reader.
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

// fill writes the rows that follow the first skip rows to a file, each after its length. It returns errFilled if more rows follow.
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

// rowAt returns the wanted columns of a stored row. narrow says that the record has no others.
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
