package pgwire

import (
	"time"

	"golang.org/x/sys/unix"
)

// hungUp reports whether the peer has closed a socket, or its sending side.
func hungUp(fd uintptr) bool {
	p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	n, err := unix.Poll(p, 0)
	return err == nil && n > 0
}

// readableWithin busy-polls a socket, and reports whether it becomes readable within d.
func readableWithin(fd uintptr, d time.Duration) bool {
	p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for began := time.Now(); time.Since(began) < d; {
		if n, _ := unix.Poll(p, 0); n > 0 {
			return true
		}
	}
	return false
}
