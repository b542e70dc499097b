package node

import (
	"net"
	"os"
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
)

// Host is the machine that a node runs on. The zero value is the real one, and the simulation supplies one in memory.
type Host struct {
	// FS has the data directory and the repositories that are directories. The analytical engine is a child process, so it runs only
	// with the operating system's FS.
	FS vfs.FS
	// Listen opens a TCP listener.
	Listen func(address string) (Listener, error)
	// Uptime returns an id of the machine's last boot, and the time since then.
	Uptime func() (boot string, uptime time.Duration)
	// Exit ends the process after a fatal error. It does not return.
	Exit func()
}

// Listener is a net.Listener whose Accept can be interrupted by a deadline. The socket can therefore stay open while the node changes its
// role: see lend.go.
type Listener interface {
	net.Listener
	SetDeadline(time.Time) error
}

func (h Host) withDefaults() Host {
	h.FS = vfs.OrDefault(h.FS)
	if h.Listen == nil {
		h.Listen = listenTCP
	}
	if h.Exit == nil {
		h.Exit = func() { os.Exit(1) }
	}
	return h
}

func listenTCP(address string) (Listener, error) {
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	return ln.(*net.TCPListener), nil
}
