package pgwire

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
)

// The rows of a COPY FROM are parsed in batches. A batch is full after the CopyData message that brings it to copyBatchRows rows or copyBatchBytes
// bytes. Up to copyBatches batches are in progress at once.
const (
	copyBatchRows  = 512
	copyBatchBytes = 1 << 20
	copyBatches    = 4
)

// copyBatch is some rows of a COPY FROM. The text and CSV readers add unparsed fields, which parse turns into rows. The binary reader adds
// rows directly.
type copyBatch struct {
	fields []field // the fields of all lines, concatenated
	lines  int
	last   int // the line number of the batch's last line, for error messages
	bytes  int

	rows    []row.Row
	values  []row.Value // the backing array of the parsed rows
	parsing sync.WaitGroup
	err     error
}

// parse converts the lines' fields into rows. It stops at the first invalid line, and keeps the rows before it.
func (b *copyBatch) parse(format row.Format, cols []sql.Column) (err error) {
	defer func() {
		if p := recover(); p != nil { // parse may run on its own goroutine, where a panic would end the process.
			err = errs.New(errs.Internal, "reading COPY data: %v", p)
		}
	}()
	// Growth limits how much larger the parsed values may be than the batch's input. A numeric such as 1e100000 expands to 100,001 digits.
	format.Growth = new(row.StatementGrowth(b.bytes))
	b.values = slices.Grow(b.values[:0], len(b.fields))[:len(b.fields)]
	for line := range b.lines {
		fields, r := b.fields[line*len(cols):], b.values[line*len(cols):][:len(cols)]
		for i := range r {
			switch f := &fields[i]; {
			case f.null:
				r[i] = row.Null
			case f.escaped && (!utf8.ValidString(f.text) || strings.IndexByte(f.text, 0) >= 0):
				err = errs.SQL(codes.CharacterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\" in column %q", cols[i].Name)
			default:
				err = format.ParseInto(&r[i], cols[i].Type, f.text)
			}
			if err != nil {
				// b.last-b.lines+1 is the number of the batch's first line.
				return atLine(err, b.last-b.lines+1+line)
			}
		}
		b.rows = append(b.rows, slices.Clip(r))
	}
	return nil
}

// copyLoad parses the data of a COPY FROM in parallel, and passes the rows to the session in their original order. Its batches form a ring. The
// connection's goroutine splits the input into the lines of the current batch. When that batch is full, a new goroutine parses its values, and the
// connection's goroutine moves on to the oldest batch in the ring. It waits until that batch is parsed, writes its rows to the session, and fills
// it again.
type copyLoad struct {
	cp     *sql.Copy
	format row.Format
	reader rowReader
	// serial is set if a column has a type such as regclass, whose values are looked up in the session. The batches are then parsed on the
	// connection's goroutine.
	serial  bool
	batches *[copyBatches]copyBatch
	current int // the batch that is being filled
}

// batchPool pools the batches with their buffers, because bulk loaders send many small COPY statements.
var batchPool = sync.Pool{New: func() any { return new([copyBatches]copyBatch) }}

func (c *conn) newCopyLoad(cp *sql.Copy) *copyLoad {
	return &copyLoad{cp: cp, format: c.format, reader: copyReader(cp), batches: batchPool.Get().(*[copyBatches]copyBatch),
		serial: slices.ContainsFunc(cp.Columns, func(c sql.Column) bool { return c.Type.NamesObjects() })}
}

// feed takes the next bytes of a COPY FROM. The parameter end is true if no more follow. If several rows are invalid, it returns the error of the
// first.
func (l *copyLoad) feed(ctx context.Context, data []byte, end bool) error {
	b := &l.batches[l.current]
	b.bytes += len(data)
	fault := l.reader.feed(b, data, end)
	// A malformed line ends the input. The rows before it are still parsed and written, because one of them may have an earlier error.
	end = end || fault != nil
	// The text and CSV readers count their rows in b.lines, and the binary reader in b.rows.
	if !end && b.lines+len(b.rows) < copyBatchRows && b.bytes < copyBatchBytes {
		return nil
	}
	parse := func() { b.err = b.parse(l.format, l.cp.Columns) }
	due := 1 // the number of batches to write, oldest first
	if end || l.serial {
		parse()
		// Going once around the ring writes all batches in order, and the current one last.
		due = len(l.batches)
	} else {
		b.parsing.Go(parse)
	}
	for range due {
		l.current = (l.current + 1) % len(l.batches)
		if err := l.write(ctx, &l.batches[l.current]); err != nil {
			return err
		}
	}
	return fault
}

// write gives a batch's rows to the session and empties it.
func (l *copyLoad) write(ctx context.Context, b *copyBatch) (err error) {
	b.parsing.Wait()
	if len(b.rows) > 0 {
		err = l.cp.Write(ctx, b.rows)
	}
	b.fields, b.rows, b.lines, b.bytes = b.fields[:0], b.rows[:0], 0, 0
	return cmp.Or(err, b.err)
}

// close waits for the parsing goroutines, and returns the batches to the pool.
func (l *copyLoad) close() {
	for i := range l.batches {
		b := &l.batches[i]
		b.parsing.Wait()
		// The buffers keep their capacity, but are cleared so that the pool does not keep the data alive.
		clear(b.fields[:cap(b.fields)])
		clear(b.values[:cap(b.values)])
		*b = copyBatch{fields: b.fields[:0], values: b.values[:0]}
	}
	batchPool.Put(l.batches)
}
