package websocket

import (
	"bufio"
	"net"
	"net/http"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/miracledb/miracledb/connectors/feed"
)

// hijacker captures the connection that the WebSocket library takes over, so that frames which are already encoded can be written to it
// directly.
type hijacker struct {
	http.ResponseWriter
	conn *frameConn
}

// Hijack: see http.Hijacker.
func (h *hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(h.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	h.conn = &frameConn{Conn: conn}
	if plain, ok := conn.(syscall.Conn); ok {
		h.conn.socket, _ = plain.SyscallConn()
	}
	rw.Writer = bufio.NewWriter(h.conn)
	return h.conn, rw, nil
}

// frameConn is a connection with two writers, whose frames must not interleave. The WebSocket library writes pongs and close frames, which
// fit into its buffer and so take one Write each. This package writes all other frames.
type frameConn struct {
	net.Conn
	socket syscall.RawConn // nil under TLS
	mu     sync.Mutex
	buf    []byte // for several batches in one Write
	// extended is when the write deadline was last moved.
	extended time.Time
}

func (c *frameConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.extend(); err != nil { // On an idle connection the last deadline may have passed.
		return 0, err
	}
	return c.Conn.Write(b)
}

// extend moves the write deadline, at most once a second: each move updates a timer of the runtime. The caller holds mu.
func (c *frameConn) extend() error {
	if time.Since(c.extended) < time.Second {
		return nil
	}
	c.extended = time.Now()
	return c.SetWriteDeadline(c.extended.Add(writeTimeout))
}

// joined is the size up to which batches are combined into one write. A system call costs as much as copying that many bytes.
const joined = 64 << 10

// send writes batches. It closes the connection if it fails, because the client would take further frames for the rest of the unfinished one.
func (c *frameConn) send(batches []*feed.Batch) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.extend(); err != nil {
		return err
	}
	err := c.write(batches)
	if err != nil {
		_ = c.Close()
	}
	return err
}

func (c *frameConn) write(batches []*feed.Batch) error {
	for len(batches) > 0 {
		if !batches[0].IsContiguous() {
			if err := batches[0].Write(c.Conn, socketFormat); err != nil {
				return err
			}
			batches = batches[1:]
			continue
		}
		out := batches[0].Encoded(socketFormat)[0]
		if c.socket != nil {
			out = out[c.sendFile(batches[0].Shared(socketFormat), len(out)):]
		}
		batches = batches[1:]
		if len(out) == 0 {
			continue
		}
		if len(batches) > 0 && len(out) < joined {
			c.buf = append(c.buf[:0], out...)
			for len(batches) > 0 && len(c.buf) < joined && batches[0].Size() < joined && batches[0].IsContiguous() {
				c.buf = append(c.buf, batches[0].Encoded(socketFormat)[0]...)
				batches = batches[1:]
			}
			out = c.buf
		}
		if _, err := c.Conn.Write(out); err != nil {
			return err
		}
	}
	if cap(c.buf) > joined { // Most subscribers are never behind, so a large buffer is not worth keeping.
		c.buf = nil
	}
	return nil
}

// sendFile sends as much of a file as the socket takes without waiting, and returns how much that is. The ordinary write of the rest
// reports what is wrong with the connection.
func (c *frameConn) sendFile(f *os.File, size int) (sent int) {
	if f == nil {
		return 0
	}
	file, err := f.SyscallConn()
	if err != nil {
		return 0
	}
	_ = file.Control(func(from uintptr) {
		_ = c.socket.Control(func(to uintptr) { sent, _ = unix.Sendfile(int(to), int(from), new(int64), size) })
	})
	return max(sent, 0)
}

// ping writes an empty ping; what the client answers is read by the library.
func (c *frameConn) ping() error {
	_, err := c.Write([]byte{0x89, 0})
	return err
}
