package pgwire

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// Termination ends a write that the client does not read, and a later message still reaches a client that does.
func TestTerminationEndsABlockedWrite(t *testing.T) {
	t.Parallel()
	server, client := net.Pipe()
	defer client.Close()
	defer time.AfterFunc(time.Minute, func() { _ = client.Close() }).Stop()
	c := newConn(nil, server)
	go func() {
		_, _ = client.Read(make([]byte, 1))
		c.terminate(errors.New("terminated"))
	}()
	c.out = []byte("rows")
	if err := c.flush(); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the write has ended with %v", err)
	}
	go func() { _, _ = io.Copy(io.Discard, client) }()
	if c.out = []byte("reason"); c.flush() != nil {
		t.Error("the last message was not sent")
	}
}
