package pgwire

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// disconnectCheckInterval is the interval at which the server checks whether the client of a running statement is still connected.
const disconnectCheckInterval = time.Second

// disconnectWatcher cancels the statement of a client that has disconnected, because nobody would read its result. PostgreSQL does the same when
// client_connection_check_interval is set. A statement that takes less than disconnectCheckInterval is never checked.
type disconnectWatcher struct {
	conn        syscall.RawConn
	cancel      context.CancelFunc
	timer       *time.Timer
	busy, armed atomic.Bool
	// messages counts the client's messages whose handling has begun, and lastChecked is that count at the previous check. If the two are equal,
	// the same message has been running for a whole disconnectCheckInterval.
	messages, lastChecked atomic.Uint64
}

// newDisconnectWatcher returns a watcher that calls cancel if the client closes c while one of its messages is being handled.
func newDisconnectWatcher(c net.Conn, cancel context.CancelFunc) *disconnectWatcher {
	w := &disconnectWatcher{cancel: cancel}
	if s, ok := c.(syscall.Conn); ok {
		w.conn, _ = s.SyscallConn()
	}
	w.timer = time.AfterFunc(disconnectCheckInterval, w.check)
	w.timer.Stop()
	return w
}

// begin records that the handling of a client's message has started, and ensures that a check is scheduled. The method end records that it is over.
func (w *disconnectWatcher) begin() {
	w.messages.Add(1)
	w.busy.Store(true)
	if w.conn != nil && !w.armed.Load() { // The timer is set at most once in each disconnectCheckInterval, instead of once for each message.
		w.armed.Store(true)
		w.timer.Reset(disconnectCheckInterval)
	}
}

func (w *disconnectWatcher) end() { w.busy.Store(false) }

// check runs on the timer's goroutine. It looks at the socket only if the same message was running at the previous check.
func (w *disconnectWatcher) check() {
	w.armed.Store(false)
	if !w.busy.Load() {
		return
	}
	if n := w.messages.Load(); w.lastChecked.Swap(n) != n { // The running message began after the previous check, so the socket is not checked yet.
		w.timer.Reset(disconnectCheckInterval)
		return
	}
	gone := false
	if err := w.conn.Control(func(fd uintptr) { gone = hungUp(fd) }); err != nil || gone {
		w.cancel()
		return
	}
	w.timer.Reset(disconnectCheckInterval)
}
