package pgwire

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"
)

// ending is why a connection is to end, told by another one (pg_terminate_backend).
type ending struct {
	mu  sync.Mutex
	err error
}

func (e *ending) reason() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.err
}

// past is a deadline that ends a read at once.
var past = time.Unix(1, 0)

// terminate ends the connection as soon as it waits for its client: see sql.Options.
func (c *conn) terminate(reason error) {
	c.ending.mu.Lock()
	defer c.ending.mu.Unlock()
	c.ending.err = reason
	_ = c.net.SetReadDeadline(past)
}

// limitRead bounds how long the next bytes may take; the zero Time: for ever.
func (c *conn) limitRead(until time.Time) {
	c.ending.mu.Lock()
	defer c.ending.mu.Unlock()
	if c.ending.err == nil {
		_ = c.net.SetReadDeadline(until)
	}
}

// await waits for the next message when the session has no patience for ever, and gives the error with which the connection ends.
func (c *conn) await(ctx context.Context) error {
	if c.in.Buffered() > 0 {
		return c.ending.reason()
	}
	patience, impatient := c.session.Patience()
	if patience > 0 {
		c.limitRead(time.Now().Add(patience))
		defer c.limitRead(time.Time{})
	}
	if err := c.flush(); err != nil {
		return nil // the read that follows ends the connection
	}
	c.rest(ctx)
	c.poll()
	_, err := c.in.Peek(1)
	c.idle.Lock()
	if reason := c.ending.reason(); reason != nil {
		return reason
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return impatient
	}
	return nil
}
