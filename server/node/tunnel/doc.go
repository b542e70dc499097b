// Package tunnel presents the client of a follower to the leader's PostgreSQL and HTTP servers as if it had connected directly.
//
// The follower sends a Client as its greeting, and then the client's bytes. The leader makes a Conn of both, and delivers it to the Listener of
// the protocol. It authenticates the client itself.
//
// The package deliberately does not know how the bytes travel, or which member leads: see peerset.
package tunnel
