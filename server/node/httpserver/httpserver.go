package httpserver

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/internal/clock"
)

// Limits bound what HTTP clients may hold by doing nothing.
type Limits struct {
	// Connections may be open at once, WebSockets among them.
	Connections int
	// Header is how long a client may take to send a request's header. For the first request it counts from the connect. Idle is how long
	// a client may wait between requests.
	Header, Idle time.Duration
	// Stall is how long a client may pause while it sends or receives a body. A subscription that has nothing to send does not stall.
	Stall time.Duration
	// Parting is how long the responses in progress may take when the server stops.
	Parting time.Duration
}

// maxHTTPHeader bounds a request's header: what a browser sends has a few KiB, and each connection may hold so much.
const maxHTTPHeader = 64 << 10

// Serve serves until ctx ends, or the listener fails; when it returns no connection and no request is left.
func Serve(ctx context.Context, ln net.Listener, h http.Handler, l Limits) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var requests requests
	defer requests.end()
	srv := &http.Server{
		Handler:           requests.count(tellTLS(stallingBodies(h, l.Stall))),
		ConnContext:       rememberConn,
		ReadHeaderTimeout: l.Header,
		IdleTimeout:       l.Idle,
		MaxHeaderBytes:    maxHTTPHeader,
		ConnState:         func(c net.Conn, s http.ConnState) { c.(*limitedConn).used.Store(s != http.StateNew) },
		BaseContext:       func(net.Listener) context.Context { return ctx },
	}
	limited := &limitedListener{Listener: ln, limits: l}
	limited.mu.open = map[*limitedConn]struct{}{}
	limited.refusing.SetLimit(maxRefusing)
	defer func() { _ = limited.refusing.Wait() }()
	ended := make(chan struct{})
	context.AfterFunc(ctx, func() {
		defer close(ended)
		// Subscriptions end with ctx; answers under way get a moment.
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.Parting)
		defer cancel()
		limited.closeUnused()
		if srv.Shutdown(end) != nil {
			_ = srv.Close()
		}
		limited.part(end)
	})
	err := srv.Serve(limited)
	if errors.Is(err, http.ErrServerClosed) {
		err = ctx.Err()
	}
	cancel() // If the listener has failed, the requests in progress must end too.
	<-ended
	return err
}

// requests counts the handlers that run, since http.Server waits for none once their connections are closed.
type requests struct {
	running sync.WaitGroup
	mu      sync.Mutex
	ended   bool
}

func (q *requests) begin() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.ended {
		q.running.Add(1)
	}
	return !q.ended
}

func (q *requests) count(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !q.begin() {
			panic(http.ErrAbortHandler)
		}
		defer q.running.Done()
		h.ServeHTTP(w, r)
	})
}

// end waits for the handlers, and lets no other begin.
func (q *requests) end() {
	q.mu.Lock()
	q.ended = true
	q.mu.Unlock()
	q.running.Wait()
}

// limitedListener answers connections over the limit with 503, and closes those that take nothing of what is written to them.
type limitedListener struct {
	net.Listener
	limits   Limits
	refusing errgroup.Group

	mu struct {
		sync.Mutex
		open map[*limitedConn]struct{}
	}
}

// maxRefusing bounds the connections over the limit that wait for their refusal.
const maxRefusing = 8

const tooManyConnections = "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Type: text/plain\r\nRetry-After: 1\r\nContent-Length: 22\r\n\r\ntoo many connections.\n"

func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		nc, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &limitedConn{Conn: nc, from: l}
		if l.add(c) {
			limitUnsent(nc)
			return c, nil
		}
		refuse := func() {
			_ = nc.SetWriteDeadline(time.Now().Add(time.Second)) // it fits into any socket's buffer
			_, _ = io.WriteString(nc, tooManyConnections)
			_ = nc.Close()
		}
		if _, sniffed := nc.(*sniffedConn); !sniffed {
			refuse()
		} else if !l.refusing.TryGo(func() error { // a client that speaks TLS can read the answer only after the handshake
			_ = nc.SetDeadline(time.Now().Add(time.Second))
			_, _ = nc.Read(make([]byte, 4<<10))
			refuse()
			return nil
		}) {
			_ = nc.Close()
		}
	}
}

func (l *limitedListener) add(c *limitedConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.open) >= l.limits.Connections {
		return false
	}
	l.mu.open[c] = struct{}{}
	return true
}

// closeUnused closes the connections that have sent nothing, such as browsers open in advance. Shutdown would wait 5 s for them.
func (l *limitedListener) closeUnused() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.mu.open {
		if !c.used.Load() {
			_ = c.Conn.Close()
		}
	}
}

// part waits until every connection has ended, those too that Shutdown does not know (WebSockets), and closes what is left when ctx ends.
func (l *limitedListener) part(ctx context.Context) {
	for {
		l.mu.Lock()
		left := len(l.mu.open)
		if ctx.Err() != nil {
			for c := range l.mu.open {
				_ = c.Conn.Close()
			}
			left = 0
		}
		l.mu.Unlock()
		if left == 0 {
			return
		}
		clock.Sleep(ctx, 5*time.Millisecond)
	}
}

type limitedConn struct {
	net.Conn
	from *limitedListener
	used atomic.Bool
}

// SyscallConn: see syscall.Conn.
func (c *limitedConn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

func (c *limitedConn) Close() error {
	c.from.mu.Lock()
	delete(c.from.mu.open, c)
	c.from.mu.Unlock()
	return c.Conn.Close()
}

// maxUnread is how much of a request's body is read and discarded. Most clients send the whole body before they read, and would miss a
// response such as 413 if the connection closed earlier. It is larger than what any endpoint accepts.
const maxUnread = 64 << 20

// stallingBodies makes a read of a request's body fail if the client pauses for longer than stall. It discards what the handler leaves
// unread, up to maxUnread, unless the client still waits for 100 Continue (RFC 9110, 10.1.1).
func stallingBodies(h http.Handler, stall time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Body == nil || r.Body == http.NoBody {
			h.ServeHTTP(w, r)
			return
		}
		b := &stallingBody{ReadCloser: r.Body, conn: http.NewResponseController(w), stall: stall}
		defer func() { _ = b.pace() }()   // http.Server may read the rest of the body itself, and needs a deadline too.
		own := r.WithContext(r.Context()) // The handler gets a copy, because http.Server inspects the original Body afterwards.
		own.Body = b
		h.ServeHTTP(w, own)
		if (b.begun || r.Header.Get("Expect") == "") && r.ContentLength <= maxUnread {
			_, _ = io.CopyN(io.Discard, b, maxUnread)
		}
	})
}

type stallingBody struct {
	io.ReadCloser
	conn  *http.ResponseController
	stall time.Duration
	begun bool // something was read, or asked for
}

// Close leaves the body open, so that its rest can be read. The server closes it in the end.
func (b *stallingBody) Close() error { return nil }

// pace sets the deadline of the next read.
func (b *stallingBody) pace() error { return b.conn.SetReadDeadline(time.Now().Add(b.stall)) }

func (b *stallingBody) Read(p []byte) (int, error) {
	b.begun = true
	if err := b.pace(); err != nil {
		return 0, err
	}
	n, err := b.ReadCloser.Read(p)
	if err == nil || err == io.EOF {
		// The deadline is lifted between reads, because http.Server keeps reading in the background to notice a disconnect.
		if derr := b.conn.SetReadDeadline(time.Time{}); err == nil {
			err = derr
		}
	}
	return n, err
}
