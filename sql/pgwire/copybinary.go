package pgwire

import (
	"encoding/binary"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
)

// binaryReader reads COPY's binary format.
type binaryReader struct {
	columns []sql.Column
	// rest is the input that does not form a complete row yet. The flag begun is set after the file header, and the flag ended after the trailer.
	rest   []byte
	begun  bool
	ended  bool
	growth row.Growth // limits how much larger the current batch's parsed values may be than its input
}

func (r *binaryReader) feed(to *copyBatch, b []byte, end bool) error {
	r.rest = append(r.rest, b...)
	data := r.rest
	if len(to.rows) == 0 {
		r.growth = row.StatementGrowth(len(data))
	}
	if !r.begun {
		size, err := headerSize(data, end)
		if err != nil || size == 0 {
			return err
		}
		data = data[size:]
		r.begun = true
	}
	for !r.ended && len(data) >= 2 {
		n := int16(binary.BigEndian.Uint16(data))
		if n == -1 { // The trailer is a field count of -1.
			r.ended = true
			data = data[2:]
			break
		}
		row, used, err := r.tuple(data[2:], int(n))
		if err != nil {
			return err
		}
		if used < 0 {
			break
		}
		to.rows = append(to.rows, row)
		data = data[2+used:]
	}
	if r.ended && len(data) > 0 {
		return errs.SQL(codes.BadCopyFileFormat, "received copy data after EOF marker")
	}
	if end && len(data) > 0 {
		return errs.SQL(codes.BadCopyFileFormat, "unexpected EOF in COPY data")
	}
	r.rest = append(r.rest[:0], data...)
	return nil
}

// headerSize returns the size of the binary COPY header at the start of data, or 0 if more bytes are needed. The parameter end is true if no more
// bytes will come.
func headerSize(data []byte, end bool) (int, error) {
	const signatureBytes, flagBytes = 11, 4
	fixed := len(binarySignature)
	if len(data) < fixed && !end {
		return 0, nil
	}
	if len(data) < fixed || string(data[:signatureBytes]) != binarySignature[:signatureBytes] {
		return 0, errs.SQL(codes.BadCopyFileFormat, "COPY file signature not recognized")
	}
	if criticalFlags := binary.BigEndian.Uint16(data[signatureBytes:]); criticalFlags != 0 { // They change the format, as WITH OIDS did.
		return 0, errs.SQL(codes.BadCopyFileFormat, "unrecognized critical flags in COPY file header")
	}
	extension := int64(binary.BigEndian.Uint32(data[signatureBytes+flagBytes:]))
	isComplete := int64(len(data)-fixed) >= extension
	switch {
	case extension > int64(limit.MiB), end && !isComplete:
		return 0, errs.SQL(codes.BadCopyFileFormat, "invalid COPY file header (wrong length)")
	case !isComplete:
		return 0, nil
	}
	return fixed + int(extension), nil
}

// tuple decodes the n fields of one row, and returns the number of bytes that they take. That number is -1 if the row is incomplete.
func (r *binaryReader) tuple(data []byte, n int) (out row.Row, used int, err error) {
	if n != len(r.columns) {
		return nil, 0, errs.SQL(codes.BadCopyFileFormat, "row field count is %d, expected %d", n, len(r.columns))
	}
	out = make(row.Row, n)
	for i := range out {
		if len(data) < used+4 {
			return nil, -1, nil
		}
		size := int64(int32(binary.BigEndian.Uint32(data[used:])))
		used += 4
		if size == -1 { // NULL
			continue
		}
		if size < 0 || size > int64(limit.PGMessage) {
			return nil, 0, errs.SQL(codes.BadCopyFileFormat, "invalid field size")
		}
		if int64(len(data)) < int64(used)+size {
			return nil, -1, nil
		}
		if out[i], err = row.ParseBinary(r.columns[i].Type, data[used:used+int(size)]); err != nil {
			return nil, 0, err
		}
		if err := r.growth.Parsed(r.columns[i].Type, out[i], int(size)); err != nil {
			return nil, 0, err
		}
		used += int(size)
	}
	return out, used, nil
}
