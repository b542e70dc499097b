package pgwire

import (
	"encoding/binary"
	"errors"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
)

// This file encodes the server's messages into conn.out, the connection's output buffer. None of its functions writes to the socket.

// flushAt is the size at which the output buffer is written even if the server is not about to wait for the client.
const flushAt = 64 << 10

// begin starts a message in the output buffer, with a placeholder for its length. The method end fills in that length.
func (c *conn) begin(tag byte) {
	c.out = append(c.out, tag, 0, 0, 0, 0)
	c.start = len(c.out) - 4
}

func (c *conn) end() {
	binary.BigEndian.PutUint32(c.out[c.start:], uint32(len(c.out)-c.start))
}

func (c *conn) int16(n int16)   { c.out = binary.BigEndian.AppendUint16(c.out, uint16(n)) }
func (c *conn) int32(n int32)   { c.out = binary.BigEndian.AppendUint32(c.out, uint32(n)) }
func (c *conn) string(s string) { c.out = append(append(c.out, s...), 0) }

// writeEmpty writes a message without a body.
func (c *conn) writeEmpty(tag byte) { c.out = append(c.out, tag, 0, 0, 0, 4) }

func (c *conn) writeCommandComplete(tag string) {
	c.begin('C')
	c.string(tag)
	c.end()
}

// writeReadyForQuery writes the pending notices, changed settings and notifications, and then ReadyForQuery.
func (c *conn) writeReadyForQuery() {
	// A request has failed without an ErrorResponse, because the connection is being terminated. The client would take ReadyForQuery for success.
	if c.termination.unanswered {
		return
	}
	c.writeNotices()
	c.writeParameterStatus()
	c.writeNotifications()
	c.out = append(c.out, 'Z', 0, 0, 0, 5, byte(c.session.Status()))
}

func (c *conn) writeParameterStatus() {
	for _, r := range c.session.Reports() {
		c.begin('S')
		c.string(r.Name)
		c.string(r.Value)
		c.end()
	}
}

func (c *conn) writeNotices() {
	if c.session == nil {
		return
	}
	for _, n := range c.session.Notices() {
		c.writeNotice(n)
	}
}

func (c *conn) flushWithNotices() error {
	c.writeNotices()
	return c.flush()
}

func (c *conn) writeNotice(n sql.Notice) {
	c.begin('N')
	c.writeFields('S', n.Severity, 'V', n.Severity, 'C', n.State, 'M', n.Message, 'D', n.Detail, 'H', n.Hint)
	c.out = append(c.out, 0)
	c.end()
}

// writeFields writes the fields of an ErrorResponse or NoticeResponse. Its arguments alternate between a field's type (a rune) and its text. Fields
// with an empty text are left out.
func (c *conn) writeFields(pairs ...any) {
	for i := 0; i < len(pairs); i += 2 {
		if s := pairs[i+1].(string); s != "" {
			c.out = append(c.out, byte(pairs[i].(rune)))
			c.string(s)
		}
	}
}

// writeError writes an ErrorResponse (PostgreSQL 55.8).
func (c *conn) writeError(err error, severity string) {
	var e *errs.Error
	if !errors.As(err, &e) {
		e = &errs.Error{Kind: errs.Internal, Message: err.Error()}
	}
	message := e.Message
	// If e wraps a cause or has no message, the client gets the text of the whole error instead.
	if e.Err != nil || message == "" {
		message = err.Error()
	}
	position := ""
	if e.Position > 0 {
		position = strconv.Itoa(e.Position)
	}
	c.begin('E')
	c.writeFields('S', severity, 'V', severity, 'C', string(State(e)), 'M', message, 'D', e.Detail, 'H', e.Hint, 'P', position, 'W', e.Where,
		's', e.Schema, 't', e.Table, 'c', e.Column, 'd', e.DataType, 'n', e.Constraint)
	c.out = append(c.out, 0)
	c.end()
}

// State returns the SQLSTATE of an error: e.State if that is set, and otherwise the default for e.Kind.
func State(e *errs.Error) codes.Code {
	if e.State != "" {
		return e.State
	}
	switch e.Kind {
	case errs.Invalid:
		return codes.InvalidParameterValue
	case errs.NotFound:
		return codes.UndefinedObject
	case errs.Exists:
		return codes.DuplicateObject
	case errs.Conflict:
		return codes.SerializationFailure
	case errs.Constraint:
		return codes.IntegrityConstraintViolation
	case errs.Limit:
		return codes.ProgramLimitExceeded
	case errs.Unsupported:
		return codes.FeatureNotSupported
	case errs.Denied:
		return codes.InsufficientPrivilege
	case errs.Unavailable:
		return codes.CannotConnectNow
	case errs.Canceled:
		return codes.QueryCanceled
	case errs.Corrupt:
		return codes.DataCorrupted
	case errs.Unknown:
		return codes.TransactionResolutionUnknown
	}
	return codes.Internal
}

// writeRowDescription writes a RowDescription. As in Bind, formats is empty for all text, or has one code for all columns, or one for each.
func (c *conn) writeRowDescription(cols []sql.Column, formats []int16) {
	c.begin('T')
	c.int16(int16(len(cols)))
	for i, col := range cols {
		c.string(col.Name)
		c.int32(int32(col.Table))
		c.int16(col.Attribute)
		c.int32(int32(col.Type.CatalogOID()))
		// The type's size is -1, which means variable length, unless the type is a known one.
		size := int16(-1)
		if info, ok := row.Info(col.Type.OID); ok {
			size = int16(info.Len)
		}
		c.int16(size)
		c.int32(col.Type.TypMod())
		c.int16(formatOf(formats, i))
	}
	c.end()
}

// The format codes of parameters and result columns.
const (
	textFormat   = 0
	binaryFormat = 1
)

func formatOf(formats []int16, i int) int16 {
	switch len(formats) {
	case 0:
		return textFormat
	case 1:
		return formats[0]
	}
	return formats[i]
}

// writeDataRow writes one row.
func (c *conn) writeDataRow(r row.Row, cols []sql.Column, formats []int16) {
	c.begin('D')
	c.int16(int16(len(r)))
	start := c.start
	for i, v := range r {
		if v.IsNull() {
			c.int32(-1)
			continue
		}
		c.int32(0) // The length is filled in after the value.
		at := len(c.out)
		if formatOf(formats, i) == binaryFormat {
			c.out = row.AppendBinary(c.out, cols[i].Type, v)
		} else {
			c.out = c.format.AppendText(c.out, cols[i].Type, v)
		}
		binary.BigEndian.PutUint32(c.out[at-4:], uint32(len(c.out)-at))
	}
	c.start = start
	c.end()
}
