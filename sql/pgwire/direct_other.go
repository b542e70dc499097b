//go:build !linux || race

package pgwire

import "net"

// direct returns c unchanged. The faster raw system calls of direct_linux.go are used only on Linux, and not with the race detector, which needs
// ordinary system calls to see that a response happens after its request.
func direct(c net.Conn) net.Conn { return c }
