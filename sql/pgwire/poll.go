package pgwire

import (
	"time"

	"github.com/miracledb/miracledb/internal/workers"
)

const (
	// pollFor is how long a connection busy-polls for its client's next message before it sleeps. Sleeping and being woken takes longer
	// than a SELECT by key.
	pollFor = 100 * time.Microsecond
	// pollAfter is how many consecutive responses of the server must have gone to one client before its connection polls. The count starts
	// again after two consecutive polls without a message.
	pollAfter = 32
)

// poller decides whether a connection busy-polls its socket, which lowers latency but occupies a CPU. A connection polls only while it is
// the server's only busy connection, and its client replies quickly.
type poller struct {
	// streak counts the server's consecutive responses to this connection.
	streak int
	missed bool // the last poll found no message
}

// poll returns as soon as the client has sent something, or after pollFor. It returns at once if the connection should not poll.
func (c *conn) poll() {
	p := &c.poller
	if c.server.lastAnswered.Swap(c.watcher) != c.watcher {
		p.streak = 0
	}
	p.streak++
	if p.streak < pollAfter || c.watcher.conn == nil || workers.Cores() < 2 {
		return
	}
	hit := false
	_ = c.watcher.conn.Control(func(fd uintptr) { hit = readableWithin(fd, pollFor) }) // the read that follows reports errors
	if !hit && p.missed {
		p.streak = 0
	}
	p.missed = !hit
}
