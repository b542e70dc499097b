package pgwire

import (
	"context"
	"sync"

	"github.com/miracledb/miracledb/sql"
)

// idle lets a second goroutine, which runs conn.deliver, send LISTEN notifications while the connection waits for its client. Its lock guards the
// connection's session and output buffer. The connection's goroutine holds the lock except while it waits in awaitMessage.
type idle struct {
	sync.Mutex
	started bool // the deliver goroutine has been started
	// readyForQuery is set while every message received has been answered with ReadyForQuery.
	readyForQuery bool
	delivering    sync.WaitGroup
}

// allowNotifications unlocks c.idle before a wait for the client, so that notifications can be sent meanwhile. After the session's first LISTEN, it
// also starts the goroutine that sends them. The caller locks c.idle again after the wait.
func (c *conn) allowNotifications(ctx context.Context) {
	if !c.idle.started && c.session.Notified() != nil {
		c.idle.started = true
		c.idle.delivering.Add(1)
		go c.deliver(ctx, c.session.Notified())
	}
	c.idle.Unlock()
}

// deliver writes notifications to an idle client, until ctx ends. A busy client gets them with its next ReadyForQuery.
func (c *conn) deliver(ctx context.Context, notified <-chan struct{}) {
	defer c.idle.delivering.Done()
	for {
		select {
		case <-ctx.Done():
			return
		case <-notified:
		}
		c.idle.Lock()
		// No notification may be sent within a transaction, or within an extended batch before its Sync.
		if c.idle.readyForQuery && c.session.Status() == sql.Idle {
			c.writeNotifications()
			if c.flush() != nil {
				_ = c.net.Close() // Closing the socket fails the pending read, which ends the connection.
			}
		}
		c.idle.Unlock()
	}
}

// writeNotifications writes the session's pending notifications (PostgreSQL 55.2.6).
func (c *conn) writeNotifications() {
	for _, n := range c.session.Notifications() {
		c.begin('A')
		c.int32(n.PID)
		c.string(n.Channel)
		c.string(n.Payload)
		c.end()
	}
}
