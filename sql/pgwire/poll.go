package pgwire

import (
	"runtime"
	"time"
)

const (
	// pollFor is how long a connection polls for its client's next message before it sleeps. To sleep and be woken takes longer than a
	// SELECT by key.
	pollFor = 100 * time.Microsecond
	// pollAfter is how many answers in a row the server must have sent to one client before it polls for it, and again after two polls
	// in a row were in vain.
	pollAfter = 32
)

// poller lets a connection poll while it is the only busy one, and its client is quick.
type poller struct {
	streak int
	missed bool // the last poll was in vain
}

// poll returns as soon as the client has sent something, or when it is not worth waiting for that awake.
func (c *conn) poll() {
	p := &c.poller
	if c.server.answered.Swap(c.watch) != c.watch {
		p.streak = 0
	}
	p.streak++
	if p.streak < pollAfter || c.watch.conn == nil || runtime.GOMAXPROCS(0) < 2 {
		return
	}
	hit := false
	_ = c.watch.conn.Control(func(fd uintptr) { hit = readableWithin(fd, pollFor) }) // the read that follows reports errors
	if !hit && p.missed {
		p.streak = 0
	}
	p.missed = !hit
}
