package pgwire

import (
	"time"

	"github.com/miracledb/miracledb/internal/workers"
)

const (
	// pollFor is how long a connection busy-polls for its client's next message before it sleeps. Sleeping and being woken takes longer
	// than a SELECT by key.
	pollFor = 100 * time.Microsecond
	// pollAfter is how many consecutive responses of the whole server must go to one client before its connection begins to busy-poll. The count
	// restarts after two consecutive polls that find no message.
	pollAfter = 32
)

// poller decides whether a connection busy-polls its socket, which lowers latency but occupies a CPU. A connection polls only while it is
// the server's only busy connection, and its client replies quickly.
type poller struct {
	// streak counts the server's consecutive responses to this connection.
	streak int
	missed bool // the last poll found no message
}

// poll busy-polls the socket until the client has sent something, for at most pollFor. It returns at once unless this connection has had the
// server's last pollAfter responses, and the process has several cores.
func (c *conn) poll() {
	p := &c.poller
	// The pointer c.watcher serves as the connection's identity. Any other value means that another connection got the previous response.
	if c.server.lastAnswered.Swap(c.watcher) != c.watcher {
		p.streak = 0
	}
	p.streak++
	// c.watcher.conn gives access to the socket's file descriptor, and is nil if the connection has none.
	if p.streak < pollAfter || c.watcher.conn == nil || workers.Cores() < 2 {
		return
	}
	hit := false
	// An error is ignored, because the caller's next read reports it.
	_ = c.watcher.conn.Control(func(fd uintptr) { hit = readableWithin(fd, pollFor) })
	if !hit && p.missed {
		p.streak = 0
	}
	p.missed = !hit
}
