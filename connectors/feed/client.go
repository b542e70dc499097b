package feed

import (
	"io"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
)

const (
	// stallTime is how long a client that holds large memory may take no bytes while another subscriber waits for room.
	stallTime = time.Second
	// Each round of cuts halves that time, up to maxHalvings times, so that a queue of stalled clients does not cost a second each.
	maxHalvings = 3
	// calmTime without a cut restores the whole stallTime.
	calmTime = 5 * time.Second
	// leastStallTime is also how long a client that does not read may take to fill the buffers of its connection.
	leastStallTime = stallTime >> maxHalvings
	// stallChecks is the interval at which the sends are examined while somebody waits.
	stallChecks = 25 * time.Millisecond
	// stepBytes is the unit in which a client's progress is observed.
	stepBytes = 64 << 10
)

var errStalled = errs.New(errs.Unavailable, "the client has stopped reading a large message while other subscribers waited for memory")

// Client lets the feed observe whether a connection takes what it is sent, and cut it off if it does not. An endpoint has one for each
// connection, and writes all batches through it.
type Client struct {
	// Interrupt makes a blocked write fail. It must be set before the first batch is sent. It is called from another goroutine, repeatedly
	// until the send has ended, and must not block.
	Interrupt func()

	sending atomic.Pointer[progress] // nil unless a send holds large memory
	isCut   atomic.Bool
}

// progress says when a send began, and when its client last took bytes.
type progress struct{ began, moved time.Time }

// Write writes b to w. It fails once the client has been cut off, possibly inside a frame, so the connection must then be closed.
func (c *Client) Write(w io.Writer, b []byte) error {
	for len(b) > 0 {
		if c.isCut.Load() {
			return errStalled
		}
		p, step := c.sending.Load(), len(b)
		if p != nil {
			step = min(step, stepBytes)
		}
		if _, err := w.Write(b[:step]); err != nil {
			return err
		}
		if p != nil {
			c.sending.Store(&progress{p.began, time.Now()})
		}
		b = b[step:]
	}
	return nil
}

// hasStalled reports whether the client has taken no bytes for a time. One that has shown that it reads always gets the whole stallTime.
func (c *Client) hasStalled(allowed time.Duration) bool {
	p := c.sending.Load()
	if p == nil {
		return false
	}
	if p.moved.Sub(p.began) > leastStallTime {
		allowed = stallTime
	}
	return time.Since(p.moved) >= allowed
}

// watch has cutStalled run while somebody waits. The caller holds the mutex.
func (l *large) watch() {
	if !l.isWatched && len(l.queue) > 0 {
		l.isWatched = true
		time.AfterFunc(stallChecks, l.cutStalled)
	}
}

// cutStalled ends the sends that keep others waiting because their clients do not read.
func (l *large) cutStalled() {
	l.Lock()
	defer l.Unlock()
	l.isWatched = false
	if len(l.queue) == 0 {
		return
	}
	if time.Since(l.lastCut) > calmTime {
		l.halvings = 0
	}
	hasCut := false
	for c := range l.clients {
		if c.hasStalled(stallTime >> l.halvings) {
			wasCut := c.isCut.Swap(true)
			hasCut = hasCut || !wasCut
			c.Interrupt()
		}
	}
	if hasCut {
		l.halvings, l.lastCut = min(l.halvings+1, maxHalvings), time.Now()
	}
	l.watch()
}
