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

// termination records that a connection is being terminated from outside, by pg_terminate_backend or by the server's shutdown. The terminating
// goroutine stores the reason, and interrupts the connection's read with a deadline. The connection's own goroutine then sends the reason
// as a FATAL error and exits.
type termination struct {
	socket net.Conn // the connection below any TLS layer
	// unanswered is set when a request has failed and no ErrorResponse was sent, because the final FATAL message reports the failure. Only the
	// connection's goroutine uses it.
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

// isCommitOutcome reports whether err is the outcome of a commit, which a client needs to know even if its connection ends.
func isCommitOutcome(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && (e.Kind == errs.Unknown || e.State == codes.SerializationFailure)
}

func (e *termination) reason() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.err
}

// expiredDeadline is a deadline that ends a read at once.
var expiredDeadline = time.Unix(1, 0)

// terminate makes the connection end with the given reason as soon as it next waits for its client. Any goroutine may call it. The session gets it
// as the callback sql.Options.End.
func (c *conn) terminate(reason error) {
	c.termination.mu.Lock()
	defer c.termination.mu.Unlock()
	c.termination.err = reason
	_ = c.termination.socket.SetReadDeadline(expiredDeadline)
	c.termination.limitWrite()
}

// finalWriteTimeout is how long each write of a terminated connection may take. A client that reads nothing would otherwise keep its session's
// locks.
const finalWriteTimeout = time.Second

func (e *termination) limitWrite() { _ = e.socket.SetWriteDeadline(time.Now().Add(finalWriteTimeout)) }

// limitRead sets the read deadline, or removes it for the zero Time. It never overrides the deadline that terminate has set.
func (c *conn) limitRead(until time.Time) {
	c.termination.mu.Lock()
	defer c.termination.mu.Unlock()
	if c.termination.err == nil {
		_ = c.net.SetReadDeadline(until)
	}
}

// awaitMessage flushes the responses and waits for the client's next message. It returns an error if the connection must end, because it was
// terminated or the session's idle timeout has passed. While it waits, it releases the lock c.idle, so that notifications can be sent.
func (c *conn) awaitMessage(ctx context.Context) error {
	// The next message has already begun to arrive, so there is no wait, and the responses keep collecting in the buffer.
	if c.in.Buffered() > 0 {
		return c.termination.reason()
	}
	idleTimeout, timeoutErr := c.session.Patience()
	if idleTimeout > 0 {
		c.limitRead(time.Now().Add(idleTimeout))
		defer c.limitRead(time.Time{})
	}
	if err := c.flush(); err != nil {
		return nil // The caller's next read fails too, and ends the connection.
	}
	c.allowNotifications(ctx)
	// poll may spin briefly until the socket is readable, which lowers the latency. Peek then blocks until a byte arrives or the deadline passes.
	c.poll()
	_, err := c.in.Peek(1)
	c.idle.Lock()
	if reason := c.termination.reason(); reason != nil {
		return reason
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return timeoutErr
	}
	return nil
}
