//go:build !race

package pgwire

import (
	"io"
	"net"
	"sync"
	"syscall"
	"unsafe"
)

// directConn reads and writes a socket with raw system calls, of which Go's scheduler is not told. That is safe because the socket is
// nonblocking. With ordinary calls, each write that wakes the client looks like a blocked call: the scheduler hands the processor to
// another thread, and its monitor thread polls every 20 µs.
type directConn struct {
	*net.TCPConn
	raw         syscall.RawConn
	read, write transfer
}

// transfer is one direction of a directConn.
type transfer struct {
	sync.Mutex
	call   uintptr
	buffer []byte
	moved  int
	errno  syscall.Errno
	// try is the method value of attempt, stored so that no call allocates it.
	try func(fd uintptr) bool
}

// direct returns the connection to use in place of c.
func direct(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	d := &directConn{TCPConn: tcp, raw: raw, read: transfer{call: syscall.SYS_RECVFROM}, write: transfer{call: syscall.SYS_SENDTO}}
	d.read.try, d.write.try = d.read.attempt, d.write.attempt
	return d
}

// attempt makes the system call once, and stores its result in t. It reports false if the socket is not ready.
func (t *transfer) attempt(fd uintptr) bool {
	for {
		n, _, errno := syscall.RawSyscall6(t.call, fd, uintptr(unsafe.Pointer(&t.buffer[0])), uintptr(len(t.buffer)), syscall.MSG_NOSIGNAL, 0, 0)
		t.moved, t.errno = int(n), errno
		if errno != syscall.EINTR {
			return errno != syscall.EAGAIN
		}
	}
}

// directBytes bounds one system call, because the garbage collector cannot stop the goroutine during a raw call.
const directBytes = 256 << 10

// move transfers some of p, which is not empty. The caller holds the mutex.
func (t *transfer) move(wait func(func(uintptr) bool) error, p []byte) (int, error) {
	t.buffer = p[:min(len(p), directBytes)]
	err := wait(t.try)
	t.buffer = nil
	switch {
	case err != nil:
		return 0, err
	case t.errno != 0:
		return 0, t.errno
	case t.moved == 0:
		return 0, io.EOF
	}
	return t.moved, nil
}

func (d *directConn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	d.read.Lock()
	defer d.read.Unlock()
	return d.read.move(d.raw.Read, p)
}

func (d *directConn) Write(p []byte) (written int, err error) {
	d.write.Lock()
	defer d.write.Unlock()
	for n := 0; written < len(p) && err == nil; written += n {
		n, err = d.write.move(d.raw.Write, p[written:])
	}
	return written, err
}
