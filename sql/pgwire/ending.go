package pgwire

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// ending records that a connection is being terminated from outside, by pg_terminate_backend or by the server's shutdown. The terminating
// goroutine stores the reason, and interrupts the connection's read with a deadline. The connection's own goroutine then sends the reason
// as a FATAL error and exits.
type ending struct {
	socket net.Conn // below TLS
	// unanswered is set when a request has failed and only the final FATAL message will report that. Only the connection's goroutine uses
	// it.
	unanswered bool

	mu  sync.Mutex
	err error
}

// shutdownReason returns the error that is sent to clients when the server's context has ended.
func shutdownReason(ctx context.Context) error {
	if e, ok := errors.AsType[*errs.Error](context.Cause(ctx)); ok && e.State != "" {
		return e
	}
	return errs.SQL(codes.AdminShutdown, "terminating connection due to administrator command")
}

// commitOutcome reports whether err is the outcome of a commit, which a client needs to know even if its connection ends.
func commitOutcome(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && (e.Kind == errs.Unknown || e.State == codes.SerializationFailure)
}

func (e *ending) reason() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.err
}

// past is a deadline that ends a read at once.
var past = time.Unix(1, 0)

// terminate ends the connection as soon as it waits for its client. Any goroutine may call it: it is the session's sql.Options.End.
func (c *conn) terminate(reason error) {
	c.ending.mu.Lock()
	defer c.ending.mu.Unlock()
	c.ending.err = reason
	_ = c.ending.socket.SetReadDeadline(past)
	c.ending.limitWrite()
}

// lastWrites is how long each write of a terminated connection may take. A client that reads nothing would otherwise keep its session's
// locks.
const lastWrites = time.Second

func (e *ending) limitWrite() { _ = e.socket.SetWriteDeadline(time.Now().Add(lastWrites)) }

// limitRead sets the read deadline, or removes it for the zero Time. It never overrides the deadline that terminate has set.
func (c *conn) limitRead(until time.Time) {
	c.ending.mu.Lock()
	defer c.ending.mu.Unlock()
	if c.ending.err == nil {
		_ = c.net.SetReadDeadline(until)
	}
}

// await flushes the responses and waits for the client's next message. It returns an error if the connection must end: it was terminated,
// or the session's idle timeout has passed. It releases c.idle while it waits.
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
	c.allowNotifications(ctx)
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
