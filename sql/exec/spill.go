package exec

import (
	"encoding/binary"
	"errors"
	"os"
	"syscall"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/vfs"
)

const (
	// blockBytes is how much of a run is written and read at once.
	blockBytes = 32 << 10
	// partitionBits is how many bits of a key's hash choose its partition at one level of partitioning.
	partitionBits = 5
	// leastShare is the part of the budget that an operator may take even when others have taken all of it.
	leastShare = 16
	// diskCheckBytes is how much a statement writes between two looks at the volume's free space.
	diskCheckBytes = 16 << 20
)

// Spill says where operators write the rows that exceed the memory budget.
type Spill struct {
	// Dir is made when it is needed. "": nothing spills, and a statement over its budget ends with 53200.
	Dir string
	// Limit bounds the files of one statement; 0: only the volume's free space does.
	Limit limit.Bytes
}

// grow counts memory that its holder can give back by spilling.
func (r *reservation) grow(n int64) {
	r.spillable += n
	r.s.spillable += n
}

// full reports whether the holder should spill now. At twice the budget, even holders of less than the least share do.
func (r *reservation) full() bool {
	all := r.s.used + r.s.spillable
	return all > r.s.budget && r.spillable > r.s.budget/leastShare || all > 2*r.s.budget && r.spillable > blockBytes<<partitionBits
}

// spillFile holds the runs of one operator. The file is created at the first write and has no name, so a crash leaves
// nothing behind.
type spillFile struct {
	s    *shared
	file *os.File
	size int64
}

// block is a part of a spillFile that holds whole rows, each after its length.
type block struct{ offset, size int64 }

func (f *spillFile) write(data []byte) (block, error) {
	b := block{f.size, int64(len(data))}
	if f.file == nil {
		if err := f.create(); err != nil {
			return b, err
		}
	}
	f.size += b.size
	if err := f.s.countSpilled(b.size); err != nil {
		return b, err
	}
	_, err := f.file.WriteAt(data, b.offset)
	return b, spillError(err)
}

func (f *spillFile) create() (err error) {
	dir := f.s.spill.Dir
	if dir == "" {
		return outOfMemory(f.s.budget)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return spillError(err)
	}
	if f.file, err = os.CreateTemp(dir, "rows-"); err != nil {
		return spillError(err)
	}
	if f.s.files == nil {
		f.s.files = map[*spillFile]struct{}{}
	}
	f.s.files[f] = struct{}{}
	return spillError(os.Remove(f.file.Name()))
}

func (f *spillFile) close() {
	if f.file != nil {
		_ = f.file.Close() // nobody reads it again
		delete(f.s.files, f)
		f.s.spilled -= f.size
		f.file, f.size = nil, 0
	}
}

// closeAll closes the files and delegated queries that are still open when the statement ends. Operators rely on it after an error.
func (s *shared) closeAll() {
	for _, rows := range s.delegated {
		delegatedCursor{rows}.close()
	}
	for f := range s.files {
		f.close()
	}
}

// countSpilled counts bytes on disk. A statement never takes more than it leaves free, because the log is on the same volume.
func (s *shared) countSpilled(n int64) error {
	s.spilled += n
	if s.spill.Limit > 0 && s.spilled > int64(s.spill.Limit) {
		return errs.SQL(codes.ConfigurationLimitExceeded, "temporary file size exceeds temp_file_limit (%dkB)", int64(s.spill.Limit/limit.KiB))
	}
	if s.spilled%diskCheckBytes < n {
		if usage, err := vfs.Default.GetDiskUsage(s.spill.Dir); err == nil && usage.AvailBytes < uint64(s.spilled) {
			return errs.SQL(codes.DiskFull, "the query's temporary files take %s, half of the disk's free space", limit.Bytes(s.spilled))
		}
	}
	return s.check()
}

func spillError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOSPC):
		return errs.SQL(codes.DiskFull, "could not write to a temporary file: %v", err)
	}
	return errs.SQL(codes.Io, "could not use a temporary file: %v", err)
}

// run is a sequence of rows in a spillFile. It is written first; then it is an operator that any number of cursors read.
type run struct {
	file   *spillFile
	blocks []block
	last   []byte // rows that do not fill a block yet
}

func (r *run) add(values row.Row) error {
	at := len(r.last)
	r.last = row.EncodeRow(append(r.last, 0, 0, 0, 0), values)
	binary.LittleEndian.PutUint32(r.last[at:], uint32(len(r.last)-at-4))
	if len(r.last) < blockBytes {
		return nil
	}
	return r.flush()
}

func (r *run) flush() error {
	b, err := r.file.write(r.last)
	r.blocks, r.last = append(r.blocks, b), r.last[:0]
	return err
}

func (r *run) empty() bool { return len(r.blocks) == 0 && len(r.last) == 0 }

func (r *run) open(*execution) (cursor, error) { return &rowCursor{read: r.reader()}, nil }

// rowReader gives one row at each call; ok is false at the end and after an error.
type rowReader func() (r row.Row, ok bool, err error)

func (r *run) reader() rowReader {
	var buffer, rest []byte
	blocks, last := r.blocks, r.last
	return func() (row.Row, bool, error) {
		for len(rest) == 0 && len(blocks) > 0 {
			if err := r.file.s.check(); err != nil {
				return nil, false, err
			}
			buffer = append(buffer[:0], make([]byte, blocks[0].size)...)
			if _, err := r.file.file.ReadAt(buffer, blocks[0].offset); err != nil {
				return nil, false, spillError(err)
			}
			rest, blocks = buffer, blocks[1:]
		}
		if len(rest) == 0 {
			if rest, last = last, nil; len(rest) == 0 {
				return nil, false, nil
			}
		}
		end := 4 + binary.LittleEndian.Uint32(rest)
		values, _, err := row.DecodeRow(rest[4:end], nil, nil)
		rest = rest[end:]
		return values, err == nil, err
	}
}

// rowCursor makes batches of single rows.
type rowCursor struct {
	read    rowReader
	release func() // may be nil
	out     []row.Row
}

func (c *rowCursor) next() ([]row.Row, error) {
	c.out = c.out[:0]
	for size := int64(0); len(c.out) < batchRows && size < batchBytes; {
		r, ok, err := c.read()
		if !ok {
			return c.out, err
		}
		c.out = append(c.out, r)
		size += r.Bytes()
	}
	return c.out, nil
}

func (c *rowCursor) close() {
	if c.release != nil {
		c.release()
	}
}

// partitions are runs among which rows are divided by the hash of a key.
type partitions struct {
	runs  [1 << partitionBits]run
	level int // how often the rows were partitioned before
}

func newPartitions(file *spillFile, level int) *partitions {
	p := &partitions{level: level}
	for i := range p.runs {
		p.runs[i].file = file
	}
	return p
}

func (p *partitions) add(hash uint64, r row.Row) error {
	return p.runs[hash>>(p.level*partitionBits)%uint64(len(p.runs))].add(r)
}

// sequenceCursor yields the rows of one cursor after the other. A cursor is closed before the next one is opened.
type sequenceCursor struct {
	current cursor
	// following opens the next cursor; nil: there is none.
	following func() (cursor, error)
	release   func()
}

func (c *sequenceCursor) next() ([]row.Row, error) {
	for {
		if c.current != nil {
			if rows, err := c.current.next(); err != nil || len(rows) > 0 {
				return rows, err
			}
			c.current.close()
			c.current = nil
		}
		following, err := c.following()
		if err != nil || following == nil {
			return nil, err
		}
		c.current = following
	}
}

func (c *sequenceCursor) close() {
	if c.current != nil {
		c.current.close()
	}
	c.release()
}

// spool keeps rows to be read again: the first ones in memory, those over the budget on disk.
type spool struct {
	rows []row.Row
	mem  reservation
	rest run
}

// spoolMemory bounds what a spool keeps in memory. Reading rows back in their order is cheap, so the budget is better left to
// hash tables.
const spoolMemory = 64 << 20

// spoolOf reads an input to its end.
func spoolOf(x *execution, input operator) (*spool, error) {
	s := &spool{mem: reservation{s: x.shared}, rest: run{file: &spillFile{s: x.shared}}}
	err := eachRow(x, input, func(r row.Row) error {
		if !s.rest.empty() || s.mem.full() || s.mem.spillable > spoolMemory && x.spill.Dir != "" {
			return s.rest.add(r)
		}
		s.rows = append(s.rows, r)
		s.mem.grow(r.Bytes())
		return nil
	})
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *spool) open(*execution) (cursor, error) {
	if s.rest.empty() {
		return &listCursor{rows: s.rows}, nil
	}
	return &prefixed{rows: s.rows, cursor: &rowCursor{read: s.rest.reader()}}, nil
}

// readOnce gives a cursor that closes the spool with itself.
func (s *spool) readOnce() cursor {
	return &prefixed{rows: s.rows, cursor: &rowCursor{read: s.rest.reader(), release: s.close}}
}

func (s *spool) close() {
	s.rows = nil
	s.mem.release()
	s.rest.file.close()
}

// opened is a cursor in the place of an operator that is opened once.
type opened struct{ cursor }

func (o opened) open(*execution) (cursor, error) { return o.cursor, nil }

// eachRow opens an input, calls visit with each of its rows, and closes it.
func eachRow(x *execution, input operator, visit func(row.Row) error) error {
	c, err := input.open(x)
	if err != nil {
		return err
	}
	defer c.close()
	for {
		rows, err := c.next()
		if err != nil || len(rows) == 0 {
			return err
		}
		if err := x.check(); err != nil {
			return err
		}
		for _, r := range rows {
			if err := visit(r); err != nil {
				return err
			}
		}
	}
}

// readWhileRoom reads rows until the reservation is full; each counts with its size and extra bytes. ended says that the
// input has no more.
func readWhileRoom(in cursor, mem *reservation, extra int) (rows []row.Row, ended bool, err error) {
	for !mem.full() {
		batch, err := in.next()
		if err == nil {
			err = mem.s.check()
		}
		if err != nil || len(batch) == 0 {
			return rows, true, err
		}
		for _, r := range batch {
			mem.grow(r.Bytes() + int64(extra))
		}
		rows = append(rows, batch...)
	}
	return rows, false, nil
}
