package websocket

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miracledb/miracledb/connectors/feed"
)

// A connection stays open however long its relation does not change.
func TestPingLongAfterTheLastMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := net.Pipe()
		defer func() { _ = server.Close() }()
		go func() { _, _ = io.Copy(io.Discard, client) }()
		c := &frameConn{Conn: server}
		if err := c.send([]*feed.Batch{feed.NewBatch(&feed.Frame{Type: "progress"})}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * writeTimeout)
		if err := c.ping(); err != nil {
			t.Error(err)
		}
	})
}
