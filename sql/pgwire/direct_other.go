//go:build !linux || race

package pgwire

import "net"

// direct changes nothing here. The race detector needs ordinary system calls to see that an answer follows its request.
func direct(c net.Conn) net.Conn { return c }
