//go:build !linux || race

package pgwire

import "net"

// direct returns c unchanged. The race detector needs ordinary system calls to see that a response happens after its request.
func direct(c net.Conn) net.Conn { return c }
