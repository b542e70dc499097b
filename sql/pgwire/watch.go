package pgwire

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// watchEvery is the interval at which the server checks whether the client of a running statement is still connected.
const watchEvery = time.Second

// watch cancels the statement of a client that has disconnected, because nobody would read its result. PostgreSQL does the same when
// client_connection_check_interval is set. A statement that takes less than watchEvery is never checked.
type watch struct {
	conn        syscall.RawConn
	cancel      context.CancelFunc
	timer       *time.Timer
	busy, armed atomic.Bool
	// messages counts the messages that have begun, and looked is that count at the last check. If they are equal, one message has run for
	// a whole interval.
	messages, looked atomic.Uint64
}

// newWatch watches c; cancel is called when it is found closed.
func newWatch(c net.Conn, cancel context.CancelFunc) *watch {
	w := &watch{cancel: cancel}
	if s, ok := c.(syscall.Conn); ok {
		w.conn, _ = s.SyscallConn()
	}
	w.timer = time.AfterFunc(watchEvery, w.look)
	w.timer.Stop()
	return w
}

// begin marks the start of the work on a message, and rest marks its end.
func (w *watch) begin() {
	w.messages.Add(1)
	w.busy.Store(true)
	if w.conn != nil && !w.armed.Load() { // the timer is set once a period, not for each message
		w.armed.Store(true)
		w.timer.Reset(watchEvery)
	}
}

func (w *watch) rest() { w.busy.Store(false) }

func (w *watch) look() {
	w.armed.Store(false)
	if !w.busy.Load() {
		return
	}
	if n := w.messages.Load(); w.looked.Swap(n) != n { // the message is younger than a period
		w.timer.Reset(watchEvery)
		return
	}
	gone := false
	if err := w.conn.Control(func(fd uintptr) { gone = hungUp(fd) }); err != nil || gone {
		w.cancel()
		return
	}
	w.timer.Reset(watchEvery)
}
