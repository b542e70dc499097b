package httpserver

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestASlowClientTakesALongWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := net.Pipe()
		go func() {
			c := &limitedConn{Conn: server, from: &limitedListener{limits: Limits{Stall: time.Minute}}}
			if _, err := c.Write(make([]byte, 4<<20)); err != nil {
				t.Error(err)
			}
			_ = server.Close()
		}()
		for err := error(nil); err == nil; time.Sleep(time.Second) {
			_, err = io.CopyN(io.Discard, client, 8<<10)
		}
	})
}

// What the kernel buffers hides a client's progress. A busy machine can only lower the figure.
func TestTheKernelBuffersLittleForAClient(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	for _, from := range []net.Listener{ln, Sniff(ln, nil)} {
		limited := &limitedListener{Listener: from, limits: shortLimits}
		limited.mu.open = map[*limitedConn]struct{}{}
		if err := say(t, ln.Addr().String(), "").(*net.TCPConn).SetReadBuffer(64 << 10); err != nil {
			t.Fatal(err)
		}
		c, err := limited.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if n, _ := c.Write(make([]byte, 8<<20)); n > 1<<20 {
			t.Errorf("%T: %d bytes are buffered for a client that has read none", from, n)
		}
		_ = c.Close()
	}
}
