package pgwire

import (
	"encoding/binary"
	"io"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// This file reads a connection's messages and sends its responses. Responses collect in conn.out, which is flushed before any read that may block.

// flush sends the buffered responses to the client.
func (c *conn) flush() error {
	if len(c.out) == 0 {
		return nil
	}
	// A connection that is being terminated has a short write deadline. It is renewed here, because the outcome of a commit may be ready long after
	// the termination began.
	if c.termination.reason() != nil {
		c.termination.limitWrite()
	}
	_, err := c.net.Write(c.out)
	c.out = c.out[:0]
	if cap(c.out) > 4*flushAt { // Free a large buffer, because no memory budget counts what idle connections keep.
		c.out = nil
	}
	return err
}

// fatal sends err to the client as a FATAL error, and returns it. The caller must then end the connection.
func (c *conn) fatal(err error) error {
	c.writeError(err, "FATAL")
	_ = c.flush()
	return err
}

// read reads one message, and refuses a body that is larger than the parameter most. If the read may block, it first flushes the responses, for
// which the client may be waiting. The body is valid until the next read.
func (c *conn) read(most limit.Bytes) (tag byte, body []byte, err error) {
	// A message's header has five bytes: the type, and a length that counts its own four bytes too.
	if c.in.Buffered() < 5 {
		if err := c.flush(); err != nil {
			return 0, nil, err
		}
	}
	head := &c.head
	if _, err := io.ReadFull(c.in, head[:]); err != nil {
		return 0, nil, err
	}
	n := int64(binary.BigEndian.Uint32(head[1:])) - 4
	if n < 0 || n > int64(most) {
		return 0, nil, c.fatal(errs.SQL(codes.ProtocolViolation, "invalid message length: %d bytes, the limit is %s", n+4, most))
	}
	if int64(c.in.Buffered()) < n {
		if err := c.flush(); err != nil {
			return 0, nil, err
		}
	}
	if int64(cap(c.body)) < n {
		c.body = make([]byte, max(n, 512))
	}
	c.body = c.body[:n]
	_, err = io.ReadFull(c.in, c.body)
	return head[0], c.body, err
}

// maxIdleBody bounds the buffer of messages that a connection keeps between its queries, which no memory budget counts.
const maxIdleBody = 128 << 10

// freeMessages drops a large buffer, and the decoded messages that point into it.
func (c *conn) freeMessages() {
	if cap(c.body) > maxIdleBody {
		c.body, c.messages = nil, messages{}
	}
}
