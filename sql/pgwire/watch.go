package pgwire

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// watchEvery is how often it is looked whether the client of a running statement is still there.
const watchEvery = time.Second

// watch breaks off the statement of a client that has gone: what it computes, nobody takes. PostgreSQL does the same when
// client_connection_check_interval is set. A statement shorter than watchEvery is never looked at.
type watch struct {
	conn        syscall.RawConn
	cancel      context.CancelFunc
	timer       *time.Timer
	busy, armed atomic.Bool
	// messages counts those begun; looked is the count at the last look.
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

// begin is the begin of a message's work, rest its end.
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
