package exec

import (
	"context"
	"encoding/binary"
	"sort"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
)

const (
	// spoolMemory bounds what a spool keeps in memory. Reading rows back in their order is cheap, so the budget is better left to
	// hash tables.
	spoolMemory = 64 << 20
	// pageRows bounds the rows in a block of a spool, so that reading a single row is cheap.
	pageRows = 256
	// leastPages is how many pages a spool caches under any budget: one for each place at which a window frame reads.
	leastPages = 8
)

// spool keeps rows to be read again, in order or by their index: the first ones in memory, those over the budget on disk.
// Rows may be added between reads.
type spool struct {
	count int
	rows  []row.Row
	mem   reservation
	disk  *spooled // nil: all rows are in memory
}

// spooled is the part of a spool that is on disk.
type spooled struct {
	run
	ends  []int     // for each block, the index after its last row
	tail  []row.Row // the rows that fill no block yet
	pages map[int]*page
	cache int64 // how many bytes of pages are kept
	queue []int // the cached blocks, oldest first
	bytes int64 // of the cached pages
	near  *page // the page of the last read
}

// page is a block in memory. Its rows are decoded when they are first read.
type page struct {
	first   int
	data    []byte
	offsets []uint32
	rows    []row.Row
	bytes   int64
}

func newSpool(s *shared) *spool { return &spool{mem: reservation{s: s}} }

// spoolOf reads an input to its end.
func spoolOf(x *execution, input operator) (*spool, error) {
	s := newSpool(x.shared)
	if err := eachRow(x, input, s.add); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// add keeps r.
func (s *spool) add(r row.Row) error {
	s.count++
	switch {
	case s.disk != nil:
	case !s.mem.s.canSpill():
		s.rows = append(s.rows, r)
		return s.mem.hold(r.Bytes())
	case s.mem.full() || s.mem.spillable > spoolMemory:
		s.disk = &spooled{run: run{file: s.mem.s.newFile()}, pages: map[int]*page{}, cache: s.mem.s.budget / leastShare}
	default:
		s.rows = append(s.rows, r)
		s.mem.grow(r.Bytes())
		return nil
	}
	d := s.disk
	d.encode(r)
	if d.tail = append(d.tail, r); len(d.tail) < pageRows && len(d.last) < blockBytes {
		return nil
	}
	d.ends, d.tail = append(d.ends, s.count), d.tail[:0]
	return d.flush()
}

// at gives the row with index i.
func (s *spool) at(i int) (_ row.Row, err error) {
	if i < len(s.rows) {
		return s.rows[i], nil
	}
	d := s.disk
	if written := s.count - len(d.tail); i >= written {
		return d.tail[i-written], nil
	}
	if d.near == nil || i < d.near.first || i >= d.near.first+len(d.near.rows) {
		if d.near, err = d.page(sort.SearchInts(d.ends, i+1)); err != nil {
			return nil, err
		}
	}
	p := d.near
	if i -= p.first; p.rows[i] == nil {
		p.rows[i], _, err = decodeNext(p.data[p.offsets[i]:])
		size := p.rows[i].Bytes()
		p.bytes += size
		d.bytes += size
	}
	return p.rows[i], err
}

// page gives block n from the cache or from disk.
func (d *spooled) page(n int) (*page, error) {
	if p := d.pages[n]; p != nil {
		return p, nil
	}
	p := &page{}
	for len(d.queue) >= leastPages && d.bytes > d.cache {
		p = d.pages[d.queue[0]] // its buffers are used again
		delete(d.pages, d.queue[0])
		d.queue, d.bytes = d.queue[1:], d.bytes-p.bytes
	}
	var err error
	if p.data, err = d.file.Read(d.blocks[n], p.data); err != nil {
		return nil, err
	}
	p.offsets = p.offsets[:0]
	for at := uint32(0); int(at) < len(p.data); at += 4 + binary.LittleEndian.Uint32(p.data[at:]) {
		p.offsets = append(p.offsets, at)
	}
	p.rows = append(p.rows[:0], make([]row.Row, len(p.offsets))...)
	p.first, p.bytes = d.ends[n]-len(p.rows), int64(cap(p.data)+28*len(p.rows))
	d.pages[n], d.queue, d.bytes = p, append(d.queue, n), d.bytes+p.bytes
	return p, nil
}

// batch gives the first rows of a span, at least one unless the span is empty, and takes them out of the span.
func (s *spool) batch(of *span) (out []row.Row, _ error) {
	to := min(of.to, of.from+batchRows)
	if of.from < len(s.rows) {
		out = s.rows[of.from:min(to, len(s.rows))]
		of.from += len(out)
		return out, nil
	}
	for size := int64(0); of.from < to && size < batchBytes; of.from++ {
		r, err := s.at(of.from)
		if err != nil {
			return nil, err
		}
		out, size = append(out, r), size+r.Bytes()
	}
	return out, nil
}

// spanCursor reads a part of a spool, which may grow meanwhile.
type spanCursor struct {
	rows *spool
	rest span
}

func (c *spanCursor) next() ([]row.Row, error) { return c.rows.batch(&c.rest) }

func (c *spanCursor) close() {}

// open reads a complete spool: no row may be added while its cursor is open.
func (s *spool) open(*execution) (cursor, error) {
	if s.disk == nil {
		return &listCursor{rows: s.rows}, nil
	}
	return &prefixed{rows: s.rows, cursor: &rowCursor{read: s.disk.reader()}}, nil
}

// readOnce gives a cursor that closes the spool with itself.
func (s *spool) readOnce() cursor {
	if s.disk == nil {
		return &listCursor{s.rows, &s.mem}
	}
	return &prefixed{rows: s.rows, cursor: &rowCursor{read: s.disk.reader(), release: s.close}}
}

// reset empties the spool for other rows.
func (s *spool) reset() {
	if s.disk != nil {
		s.mem.s.discard(s.disk.file)
	}
	clear(s.rows)
	s.count, s.rows, s.disk = 0, s.rows[:0], nil
	s.mem.release()
}

func (s *spool) close() {
	s.rows = nil
	s.reset()
}

// Spool keeps rows beyond a statement's end, under the same bounds on disk as a statement's files.
type Spool struct {
	rows   *spool
	failed error // of Add: rows are missing from then on
}

// NewSpool returns a Spool that writes the rows beyond memory to disk, and all further rows once the pool is busy. pool may be nil.
func NewSpool(memory limit.Bytes, pool *limit.Pool, disk Spill) *Spool {
	return &Spool{rows: newSpool(&shared{ctx: context.Background(), budget: int64(memory), account: limit.Account{Pool: pool}, spill: disk})}
}

// Add keeps r. Errors: 53100 and 53400 beyond the bounds on disk.
func (s *Spool) Add(r row.Row) error {
	if s.failed != nil {
		return s.failed
	}
	if of := s.rows.mem.s; of.canSpill() && of.account.Pool.Busy() {
		of.budget = min(of.budget, batchBytes)
	}
	s.failed = s.rows.add(r)
	return s.failed
}

// At gives the row with index i, counted from 0.
func (s *Spool) At(i int64) (row.Row, error) {
	if s.failed != nil {
		return nil, s.failed
	}
	return s.rows.at(int(i))
}

// Close deletes the rows.
func (s *Spool) Close() { s.rows.close() }
