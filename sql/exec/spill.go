package exec

import (
	"cmp"
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
)

const (
	// blockBytes is how much of a run is written and read at once.
	blockBytes = 32 << 10
	// crowdedBlockBytes replaces blockBytes for partitions while many statements spill at once, because each keeps a block for each partition.
	crowdedBlockBytes = 8 << 10
	// partitionBits is how many bits of a key's hash choose its partition at one level of partitioning.
	partitionBits = 5
	// An operator may take 1/leastShare of the budget even when other operators have taken all of it.
	leastShare = 16
)

// Spill says where operators write the rows that exceed the memory budget.
type Spill struct {
	// Space may be nil. Then nothing spills, and a statement over its budget ends with 53200.
	Space *spill.Space
	// Limit bounds the files of one statement; 0: only the volume's free space does.
	Limit limit.Bytes
	// From, unless it is 0, makes the run spill at that size already. Rows that cannot spill may still take the whole budget.
	From limit.Bytes
	// Retry is that of spill.Terms.
	Retry func(write func() error) error
}

// grow counts memory that its holder can give back by spilling.
func (r *reservation) grow(n int64) {
	r.spillable += n
	r.s.spillable += n
}

// full reports whether the reservation's operator should spill now. Normally it should when the statement is over its budget and the
// operator holds more than 1/leastShare of it. At twice the budget, or when the shared pool is short, it should as soon as it holds more
// than the buffers for spilling would take.
func (r *reservation) full() bool {
	all := r.s.used + r.s.spillable
	isPressed := r.s.short() || all > 2*r.s.budget || r.s.isCrowded()
	if all > r.s.budget && r.spillable > r.s.budget/leastShare {
		return true
	}
	return isPressed && r.spillable > int64(r.s.partitionBlock())<<partitionBits
}

// isCrowded reports whether the statement can spill, and the running statements together have overdrawn the shared pool.
func (s *shared) isCrowded() bool { return s.canSpill() && s.account.Pool.Overdrawn(0) }

// partitionBlock returns the size of the blocks of new partitions.
func (s *shared) partitionBlock() int {
	if s.isCrowded() {
		return crowdedBlockBytes
	}
	return blockBytes
}

// temporary is a file or a sorter of the statement's space.
type temporary interface{ Close() }

// canSpill reports whether the statement may write temporary files.
func (s *shared) canSpill() bool { return s.spill.Space != nil }

// ownSpace returns the space under the statement's limit and context.
func (s *shared) ownSpace() *spill.Space {
	if s.space != nil {
		return s.space
	}
	s.temporaries = map[temporary]struct{}{}
	if s.canSpill() {
		s.space = s.spill.Space.With(spill.Terms{Limit: s.spill.Limit, Check: s.check, Retry: s.spill.Retry})
	} else {
		s.space = spill.Refusing(s.outOfMemory)
	}
	return s.space
}

// newFile returns a file that is removed by discard, or else at the statement's end.
func (s *shared) newFile() *spill.File {
	f := s.ownSpace().NewFile("rows")
	s.temporaries[f] = struct{}{}
	return f
}

func (s *shared) discard(t temporary) {
	t.Close()
	delete(s.temporaries, t)
}

// closeAll closes the files and delegated queries that are still open when the statement ends. Operators rely on it after an error.
func (s *shared) closeAll() {
	for _, rows := range s.delegated {
		delegatedCursor{rows}.close()
	}
	for t := range s.temporaries {
		s.discard(t)
	}
	s.account.Close()
}

// run is a sequence of rows in a file, which other runs may share. It is written first; then it is an operator that any number of cursors read.
type run struct {
	file   *spill.File
	blocks []spill.Block
	last   []byte // rows that do not fill a block yet
	// blockBytes is the size of a block; 0: the constant blockBytes.
	blockBytes int
}

func (r *run) encode(values row.Row) {
	at := len(r.last)
	r.last = row.EncodeRow(append(r.last, 0, 0, 0, 0), values)
	binary.LittleEndian.PutUint32(r.last[at:], uint32(len(r.last)-at-4))
}

// decodeNext reads the first row of a block's data.
func decodeNext(data []byte) (values row.Row, rest []byte, err error) {
	end := 4 + binary.LittleEndian.Uint32(data)
	values, _, err = row.DecodeRow(data[4:end], nil, nil)
	return values, data[end:], err
}

func (r *run) add(values row.Row) error {
	r.encode(values)
	if len(r.last) < cmp.Or(r.blockBytes, blockBytes) {
		return nil
	}
	return r.flush()
}

func (r *run) flush() error {
	b, err := r.file.Append(r.last)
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
	return func() (values row.Row, _ bool, err error) {
		for len(rest) == 0 && len(blocks) > 0 {
			if buffer, err = r.file.Read(blocks[0], buffer); err != nil {
				return nil, false, err
			}
			rest, blocks = buffer, blocks[1:]
		}
		if len(rest) == 0 {
			if rest, last = last, nil; len(rest) == 0 {
				return nil, false, nil
			}
		}
		values, rest, err = decodeNext(rest)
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

// lookahead reads a cursor row by row.
type lookahead struct {
	in    cursor
	rest  []row.Row // of the last batch
	ended bool
}

// peek gives the next row without taking it; ok is false at the end and after an error.
func (l *lookahead) peek() (_ row.Row, ok bool, err error) {
	if len(l.rest) == 0 && !l.ended {
		l.rest, err = l.in.next()
		l.ended = err != nil || len(l.rest) == 0
	}
	if l.ended {
		return nil, false, err
	}
	return l.rest[0], true, nil
}

// take drops the row that peek gave.
func (l *lookahead) take() { l.rest = l.rest[1:] }

// partitions are runs among which rows are divided by the hash of a key.
type partitions struct {
	runs  [1 << partitionBits]run
	level int // how often the rows were partitioned before
}

func (s *shared) newPartitions(file *spill.File, level int) *partitions {
	p := &partitions{level: level}
	for i := range p.runs {
		p.runs[i] = run{file: file, blockBytes: s.partitionBlock()}
	}
	return p
}

// add appends a row to its partition. Each level uses other bits of the hash, so that partitioning a partition again divides it.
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
