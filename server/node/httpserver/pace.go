package httpserver

import (
	"net"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// stepBytes is about how much a client must take within Limits.Stall.
const stepBytes = 128 << 10

// limitUnsent makes a blocked write continue once the client has taken stepBytes. By default the kernel buffers several MiB, and wakes
// the writer only when a third of them is gone. The bytes in flight are not limited, so neither is the throughput.
func limitUnsent(c net.Conn) {
	if sniffed, ok := c.(*sniffedConn); ok {
		c = sniffed.Conn
	}
	socket, ok := c.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		// The connection also works without the option.
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, stepBytes) })
	}
}

// Write gives each step its own deadline, so that a slow client can take a message of any length.
func (c *limitedConn) Write(b []byte) (written int, _ error) {
	for step := range slices.Chunk(b, stepBytes) {
		if err := c.SetWriteDeadline(time.Now().Add(c.from.limits.Stall)); err != nil {
			return written, err
		}
		n, err := c.Conn.Write(step)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
