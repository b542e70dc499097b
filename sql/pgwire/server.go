package pgwire

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql"
)

// Options configure a Server.
type Options struct {
	Database sql.Database
	// MaxConnections bounds open connections, with or without a session. The default is 2000. It should exceed the Database's limit on
	// sessions, so that further clients can still send a cancel request or receive error 53300.
	MaxConnections int
	// StartupTimeout is how long a client may take until its session begins, including the TLS handshake (authentication_timeout). The
	// default is 60 s.
	StartupTimeout time.Duration
	// ShutdownGrace is the grace period after Serve's context ends, in which connections can report the outcome of a commit in progress. The
	// default is 2 s.
	ShutdownGrace time.Duration
	// Gate authenticates clients and limits their rates. If it is nil, every client is accepted as the user that it names.
	Gate *access.Gate
	// TLS is the configuration for clients that ask for TLS. If it is nil, their request is declined.
	TLS *tls.Config
	// Relay, unless it is nil, connects to the node that runs the sessions of this server's clients.
	Relay func(context.Context, Origin) (net.Conn, error)
	// Report is called for errors that cannot be sent to a client. It may be nil.
	Report func(error)
}

// Server serves PostgreSQL clients.
type Server struct {
	o  Options
	wg sync.WaitGroup
	// lastAnswered identifies the connection that got the server's latest response, by the pointer to its disconnectWatcher. A connection
	// busy-polls its socket only while no other connection gets responses.
	lastAnswered atomic.Pointer[disconnectWatcher]
	mu           struct {
		sync.Mutex
		conns  map[net.Conn]struct{}
		closed bool
		// starting has the connections without a session, with the time of their admission. failedLogins has the recent failed logins over TLS:
		// see isRetryWithoutTLS.
		starting     map[net.Conn]time.Time
		failedLogins map[login]time.Time
	}
}

// New makes a server.
func New(o Options) *Server {
	if o.MaxConnections == 0 {
		o.MaxConnections = 2000
	}
	if o.StartupTimeout == 0 {
		o.StartupTimeout = 60 * time.Second
	}
	if o.ShutdownGrace == 0 {
		o.ShutdownGrace = 2 * time.Second
	}
	s := &Server{o: o}
	s.mu.conns, s.mu.starting, s.mu.failedLogins = map[net.Conn]struct{}{}, map[net.Conn]time.Time{}, map[login]time.Time{}
	return s
}

// acceptPause is how long Serve waits after Accept has failed.
const acceptPause = 50 * time.Millisecond

// Serve accepts connections until ctx ends, and returns when all of them have ended. At shutdown each client first gets the outcome of its
// commit in progress, if that is known within Options.ShutdownGrace, and then error 57P01, or the cause of ctx if that has a SQLSTATE.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	// The listener is closed when ctx ends, which interrupts Accept. The deferred call unregisters that callback.
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })()
	defer func() {
		late := time.AfterFunc(s.o.ShutdownGrace, s.closeAll)
		s.wg.Wait()
		late.Stop()
	}()
	for {
		c, err := ln.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			if errors.Is(err, net.ErrClosed) {
				s.closeAll()
				return err
			}
			// The error is temporary, such as a lack of file descriptors or a client that has already disconnected.
			clock.Sleep(ctx, acceptPause)
			continue
		}
		if err := s.add(c); err != nil {
			refuse(c, err)
			continue
		}
		s.wg.Add(1)
		go func() {
			defer s.wg.Done()
			defer s.remove(c)
			s.serve(ctx, c)
		}()
	}
}

// serve runs one connection from its startup message to its end. A panic ends only this connection.
func (s *Server) serve(ctx context.Context, c net.Conn) {
	defer func() {
		if p := recover(); p != nil && s.o.Report != nil {
			s.o.Report(errs.New(errs.Internal, "a PostgreSQL connection ended by a panic: %v\n%s", p, debug.Stack()))
		}
	}()
	if t, ok := c.(*net.TCPConn); ok {
		_ = t.SetNoDelay(true)
	}
	cn := newConn(s, c)
	defer cn.close()
	// Statements run under a separate context, so that at shutdown the reason is recorded before the running statement is canceled.
	working, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	// At shutdown, the callback terminates the connection and cancels its statement. The deferred call unregisters the callback.
	defer context.AfterFunc(ctx, func() {
		cn.terminate(shutdownReason(ctx))
		cancel(shutdownReason(ctx))
	})()
	if relayed, ok := c.(Relayed); ok {
		cn.adopt(relayed.Origin())
		// The running statement is canceled when the relaying node reports that the client has disconnected.
		defer context.AfterFunc(relayed.Gone(), func() { cancel(nil) })()
	}
	if err := cn.startup(working); err != nil {
		return
	}
	s.markStarted(c)
	cn.run(working)
}

// refuse sends a FATAL error to a connection that was not admitted, and closes it.
func refuse(c net.Conn, err error) {
	cn := &conn{net: c}
	cn.writeError(err, "FATAL")
	_ = cn.flush()
	_ = c.Close()
}

func (s *Server) closeAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.closed = true
	for c := range s.mu.conns {
		_ = c.Close()
	}
}
