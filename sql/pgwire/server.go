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

// Options are a Server's parts.
type Options struct {
	Database sql.Database
	// MaxConnections bounds open connections, with or without a session; 0: 2000. Above the Database's limit, it leaves room to cancel and to be told 53300.
	MaxConnections int
	// StartupTimeout is how long a client may take until its session begins, TLS handshake and all; 0: 60 s
	// (authentication_timeout).
	StartupTimeout time.Duration
	// Parting is how long connections get to answer a commit under way when Serve's context ends; 0: 2 s.
	Parting time.Duration
	// Gate decides who comes in; nil: everyone does, as whoever it says.
	Gate *access.Gate
	// TLS serves clients that ask for TLS; nil: they are told that there is none.
	TLS *tls.Config
	// Relay, unless it is nil, connects to the node that runs the sessions of this server's clients.
	Relay func(context.Context, Origin) (net.Conn, error)
	// Report hears of faults that no client can be told of; nil: nobody does.
	Report func(error)
}

// Server serves PostgreSQL clients.
type Server struct {
	o  Options
	wg sync.WaitGroup
	// answered names the connection that was answered last: see poller.
	answered atomic.Pointer[watch]
	mu       struct {
		sync.Mutex
		conns  map[net.Conn]struct{}
		closed bool
		// starting are the connections without a session, and failed the last failed logins over TLS.
		starting map[net.Conn]time.Time
		failed   map[login]time.Time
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
	if o.Parting == 0 {
		o.Parting = 2 * time.Second
	}
	s := &Server{o: o}
	s.mu.conns, s.mu.starting, s.mu.failed = map[net.Conn]struct{}{}, map[net.Conn]time.Time{}, map[login]time.Time{}
	return s
}

// acceptPause is how long Serve waits after a connection that could not be taken.
const acceptPause = 50 * time.Millisecond

// Serve accepts connections until ctx ends; when it returns every connection has ended. Each is told 57P01, or the cause of ctx if that has a
// SQLSTATE, after the outcome of its commit under way.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })()
	defer func() {
		late := time.AfterFunc(s.o.Parting, s.closeAll)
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
			// Out of file descriptors, or a client that went away again: neither is the listener's end.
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

func (s *Server) serve(ctx context.Context, c net.Conn) {
	defer func() {
		if p := recover(); p != nil && s.o.Report != nil {
			s.o.Report(errs.New(errs.Internal, "a PostgreSQL connection ended by a panic: %v\n%s", p, debug.Stack()))
		}
	}()
	if t, ok := c.(*net.TCPConn); ok {
		_ = t.SetNoDelay(true)
	}
	cn := newConn(s, direct(c))
	defer cn.close()
	// The connection learns why it ends before its statement fails.
	working, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() {
		cn.terminate(shutdownReason(ctx))
		cancel(shutdownReason(ctx))
	})()
	if relayed, ok := c.(Relayed); ok {
		cn.adopt(relayed.Origin())
		defer context.AfterFunc(relayed.Gone(), func() { cancel(nil) })()
	}
	if err := cn.startup(working); err != nil {
		return
	}
	s.started(c)
	cn.run(working)
}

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
