package pgwire

import (
	"net"
	"net/netip"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
)

// This file enforces Options.MaxConnections, and recognizes the second attempt that libpq makes after a failed login.

// add admits a connection. At the limit, it closes the oldest connection that has no session yet, so that idle sockets cannot lock out an
// administrator or a cancel request.
func (s *Server) add(c net.Conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	isFull := len(s.mu.conns) >= s.o.MaxConnections
	if s.mu.closed || (isFull && !s.evict()) {
		return errs.SQL(codes.TooManyConnections, "sorry, too many clients already")
	}
	s.mu.conns[c], s.mu.starting[c] = struct{}{}, time.Now()
	return nil
}

// evict closes the oldest connection that has no session yet, and reports whether there was one. The caller holds s.mu.
func (s *Server) evict() bool {
	var oldest net.Conn
	for c, since := range s.mu.starting {
		if oldest == nil || since.Before(s.mu.starting[oldest]) {
			oldest = c
		}
	}
	if oldest != nil {
		s.drop(oldest)
	}
	return oldest != nil
}

// markStarted records that a connection has completed its login, so that it is no longer closed to make room for a new connection.
func (s *Server) markStarted(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.starting, c)
}

func (s *Server) remove(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(c)
}

func (s *Server) drop(c net.Conn) {
	delete(s.mu.conns, c)
	delete(s.mu.starting, c)
	_ = c.Close()
}

// With sslmode=prefer, libpq retries without TLS when a login over TLS has failed. The two attempts should count as one failed login. retryWindow
// is how soon the retry must follow, and maxFailedLogins bounds the failures that are remembered for this purpose.
const (
	retryWindow     = 5 * time.Second
	maxFailedLogins = 10_000
)

type login struct {
	from netip.Addr
	name string
}

// isRetryWithoutTLS is called after each wrong password. It reports whether the login is libpq's unencrypted retry of a login that has just failed
// over TLS, and so should not count as a second failure. It remembers each failure over TLS, and matches it with at most one retry.
func (s *Server) isRetryWithoutTLS(v access.Visit, encrypted bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	// The name is cut, because it comes from an unauthenticated client and the map keeps it.
	key := login{v.From, v.Name[:min(len(v.Name), 255)]}
	if !encrypted {
		// Without a remembered failure, at is the zero Time, and the result is false.
		at := s.mu.failedLogins[key]
		delete(s.mu.failedLogins, key)
		return time.Since(at) < retryWindow
	}
	if len(s.mu.failedLogins) >= maxFailedLogins {
		clear(s.mu.failedLogins)
	}
	s.mu.failedLogins[key] = time.Now()
	return false
}
