package pgwire

import (
	"context"
	"encoding/binary"
	"io"
	"slices"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
)

// This file runs COPY FROM STDIN (copyIn) and COPY TO STDOUT (copyOut). For COPY FROM, a rowReader for the text, CSV or binary format splits the
// client's data into rows, and copyLoad (copybatch.go) passes them to the session. For COPY TO, rowWriter encodes the rows.

// rowReader splits the data of a COPY FROM into rows. The data arrives in messages of any size, which need not end at a row.
type rowReader interface {
	// feed takes the next bytes in b, and adds each complete row to the batch. The parameter end is true if no more bytes follow.
	feed(to *copyBatch, b []byte, end bool) error
}

func copyReader(cp *sql.Copy) rowReader {
	switch cp.Format.Format {
	case "csv":
		return &csvReader{lineReader: newLineReader(cp)}
	case "binary":
		return &binaryReader{columns: cp.Columns}
	}
	return &textReader{lineReader: newLineReader(cp)}
}

func copyFormatCode(cp *sql.Copy) int16 {
	if cp.Format.Format == "binary" {
		return binaryFormat
	}
	return textFormat
}

// writeCopyResponse writes CopyInResponse or CopyOutResponse.
func (c *conn) writeCopyResponse(tag byte, cp *sql.Copy) {
	code := copyFormatCode(cp)
	c.begin(tag)
	c.out = append(c.out, byte(code))
	c.int16(int16(len(cp.Columns)))
	for range cp.Columns {
		c.int16(code)
	}
	c.end()
}

// copyIn runs COPY FROM STDIN. After an error the client's remaining data is read and dropped by the message loop.
func (c *conn) copyIn(ctx context.Context, cp *sql.Copy) error {
	c.writeCopyResponse('G', cp)
	load := c.newCopyLoad(cp)
	defer load.close()
	fail := func(err error) error {
		cp.Fail(err)
		return err
	}
	for {
		tag, body, err := c.read(limit.PGMessage)
		if err != nil {
			return connectionError{fail(err)}
		}
		switch tag {
		case 'd', 'c': // CopyData and CopyDone
			if tag == 'c' {
				body = nil
			}
			// cp.Bytes, if it is set, counts the bytes that the client has sent.
			if cp.Bytes != nil {
				cp.Bytes.Add(int64(len(body)))
			}
			if err := load.feed(ctx, body, tag == 'c'); err != nil {
				return fail(err)
			}
			if tag == 'c' {
				return cp.Done(ctx)
			}
		case 'f': // CopyFail
			reason, _ := cString(body)
			return fail(errs.SQL(codes.QueryCanceled, "COPY from stdin failed: %s", reason))
		case 'H', 'S': // Flush and Sync are allowed during COPY, and ignored
		default:
			return connectionError{fail(c.fatal(errs.SQL(codes.ProtocolViolation, "unexpected message type 0x%02X during COPY from stdin", tag)))}
		}
	}
}

// copyFlushAt is larger than flushAt, because each write to a slower client puts a thread to sleep and wakes it again.
const copyFlushAt = 3 * flushAt

// copyOut runs COPY TO STDOUT. It sends one CopyData message for each row, as PostgreSQL does and as some clients expect.
func (c *conn) copyOut(ctx context.Context, r sql.Result, cp *sql.Copy) error {
	c.writeCopyResponse('H', cp)
	w := newRowWriter(c, cp)
	w.header()
	for {
		batch, err := r.Next(ctx)
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		for _, row := range batch {
			w.begin()
			start := c.start
			w.row(row)
			c.start = start
			c.end()
			if len(c.out) > copyFlushAt {
				if err := c.flush(); err != nil {
					return connectionError{err}
				}
			}
		}
	}
	w.trailer()
	c.writeEmpty('c') // CopyDone
	return nil
}

// rowWriter writes the rows of COPY TO.
type rowWriter struct {
	conn    *conn
	cp      *sql.Copy
	scratch []byte
	// needsNoEscapes has, for each column, whether its values can be written as they are.
	needsNoEscapes []bool
	// wroteSignature is set once the binary format's signature is written. The signature shares a message with the first row, as in PostgreSQL,
	// because some clients expect a row in every message.
	wroteSignature bool
}

// withoutEscapes are the types whose texts have neither a control character nor a backslash.
var withoutEscapes = []row.OID{row.Bool, row.Int2, row.Int4, row.Int8, row.Float4, row.Float8, row.Numeric, row.UUID, row.Date, row.Timestamp, row.TimestampTZ}

func newRowWriter(c *conn, cp *sql.Copy) *rowWriter {
	w := &rowWriter{conn: c, cp: cp}
	isTabbedText := cp.Format.Format != "csv" && cp.Format.Delimiter == '\t'
	for _, column := range cp.Columns {
		w.needsNoEscapes = append(w.needsNoEscapes, isTabbedText && slices.Contains(withoutEscapes, column.Type.OID))
	}
	return w
}

// begin starts a CopyData message, and writes the signature if it is the first message of a binary COPY.
func (w *rowWriter) begin() {
	w.conn.begin('d')
	if w.cp.Format.Format == "binary" && !w.wroteSignature {
		w.conn.out = append(w.conn.out, binarySignature...)
		w.wroteSignature = true
	}
}

// binarySignature is the header of COPY's binary format: the signature, followed by zero flags and a zero length of the header extension.
const binarySignature = "PGCOPY\n\xff\r\n\x00\x00\x00\x00\x00\x00\x00\x00\x00"

func (w *rowWriter) header() {
	c, f := w.conn, &w.cp.Format
	if f.Header {
		c.begin('d')
		for i, col := range w.cp.Columns {
			if i > 0 {
				c.out = append(c.out, f.Delimiter)
			}
			if f.Format == "csv" {
				c.out = appendCSV(c.out, []byte(col.Name), f, false)
			} else {
				c.out = appendCopyText(c.out, []byte(col.Name), f.Delimiter)
			}
		}
		c.out = append(c.out, '\n')
		c.end()
	}
}

func (w *rowWriter) trailer() {
	if w.cp.Format.Format == "binary" {
		w.begin()
		// A field count of -1 ends the data in the binary format.
		w.conn.int16(-1)
		w.conn.end()
	}
}

func (w *rowWriter) row(r row.Row) {
	c, f := w.conn, &w.cp.Format
	if f.Format == "binary" {
		c.int16(int16(len(r)))
		for i, v := range r {
			// Each value is preceded by its length, which is -1 for NULL, and is otherwise filled in after the value is written.
			if v.IsNull() {
				c.int32(-1)
				continue
			}
			c.int32(0)
			at := len(c.out)
			c.out = row.AppendBinary(c.out, w.cp.Columns[i].Type, v)
			binary.BigEndian.PutUint32(c.out[at-4:], uint32(len(c.out)-at))
		}
		return
	}
	out, isCSV := c.out, f.Format == "csv"
	for i := range r {
		v, column := &r[i], &w.cp.Columns[i]
		if i > 0 {
			out = append(out, f.Delimiter)
		}
		switch {
		case v.IsNull():
			out = append(out, f.Null...)
		case w.needsNoEscapes[i] && v.Kind() == row.KindInt:
			out = strconv.AppendInt(out, v.Int(), 10)
		case w.needsNoEscapes[i]:
			out = c.format.AppendText(out, column.Type, *v)
		case !isCSV && (column.Type.OID == row.Text || column.Type.OID == row.VarChar) && v.Kind() == row.KindText:
			out = appendCopyText(out, v.Str(), f.Delimiter)
		case isCSV:
			w.scratch = c.format.AppendText(w.scratch[:0], column.Type, *v)
			out = appendCSV(out, w.scratch, f, f.ForceQuote["*"] || f.ForceQuote[column.Name])
		default:
			w.scratch = c.format.AppendText(w.scratch[:0], column.Type, *v)
			out = appendCopyText(out, w.scratch, f.Delimiter)
		}
	}
	c.out = append(out, '\n')
}
