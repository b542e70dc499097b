//go:build !race

package pgwire

import (
	"io"
	"net"
	"sync"
	"syscall"
	"unsafe"
)

// directConn reads and writes a socket with raw system calls, which bypass Go's scheduler. That is safe because the socket is nonblocking. It is
// also faster. With ordinary system calls, each write that wakes the client looks like a blocked call, so the scheduler hands the processor to
// another thread, and the runtime's monitor thread polls every 20 µs.
type directConn struct {
	*net.TCPConn
	raw         syscall.RawConn
	read, write transfer
}

// transfer holds the arguments and the result of the current system call for one direction of a directConn, either reading or writing.
type transfer struct {
	sync.Mutex
	call   uintptr
	buffer []byte
	moved  int
	errno  syscall.Errno
	// try is the method value t.attempt. It is created once, because creating it for each read or write would allocate.
	try func(fd uintptr) bool
}

// direct wraps a TCP connection in a directConn, which uses raw system calls. It returns any other connection unchanged.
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

// move reads into p or writes from it with one successful system call, and returns the number of bytes. p must not be empty. The function wait is
// the socket's RawConn.Read or RawConn.Write, which retries until the socket is ready. The caller holds the mutex.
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
