// Package ports chooses TCP ports for programs that a benchmark or a test is about to start.
package ports

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// Operating systems take the ports of outgoing connections, and of listeners on port 0, from above this range.
const first, end = 10_000, 32_768

// claims has a UDP socket with the number of each reserved port, which tells other callers, in any process, that the port is taken.
var claims sync.Map

// Reserve returns a free TCP port of the loopback interface. Until the process ends, neither Reserve nor the operating system hands the
// port out again, so a program can listen on it later, and again after a restart.
func Reserve() (port int, err error) {
	for range 100 {
		port = first + rand.IntN(end-first)
		if err = claim(port); err == nil {
			return port, nil
		}
	}
	return 0, fmt.Errorf("looking for a free port: %w", err)
}

// Address returns the loopback address with a port from Reserve.
func Address() (string, error) {
	port, err := Reserve()
	return loopback(port), err
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func claim(port int) error {
	socket, err := net.ListenPacket("udp", loopback(port))
	if err != nil {
		return err
	}
	claims.Store(port, socket)
	listener, err := net.Listen("tcp", loopback(port))
	if err != nil {
		return err
	}
	return listener.Close()
}
