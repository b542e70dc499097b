package peers

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"strconv"
	"sync/atomic"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"github.com/miracledb/miracledb/internal/errs"
)

// connection is a client of one address. It is closed at its first failure, so gRPC's pauses between attempts never apply.
type connection struct {
	peers *Peers
	sharing
	client *grpc.ClientConn
	// failure is that of the last dial or handshake, which gRPC only keeps as text.
	failure atomic.Pointer[error]
}

// purpose says which exchanges share a connection.
type purpose uint8

const (
	forOneStream purpose = iota
	forCalls
	forServices
	// forTunnels is the first of tunnelLanes purposes.
	forTunnels
)

// sharing is the key of a shared connection.
type sharing struct {
	address string
	purpose purpose
}

// connect returns the connection for a purpose.
func (p *Peers) connect(address string, use purpose) (c *connection, err error) {
	key, streamWindow := sharing{address, use}, int32(window)
	if use == forServices {
		streamWindow = serviceWindow
	} else if use >= forTunnels {
		streamWindow = tunnelWindow
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed {
		return nil, errs.New(errs.Unavailable, "%w: this node is stopping", ErrUnreachable)
	}
	if c := p.mu.shared[key]; c != nil {
		return c, nil
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		return nil, errs.New(errs.Invalid, "a node's address must be HOST:PORT: %w", err)
	}
	c = &connection{peers: p, sharing: key}
	// The dialer does the TLS handshake itself, with the certificates of the moment.
	c.client, err = grpc.NewClient("passthrough:///peer",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(c.dial),
		grpc.WithDisableServiceConfig(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: connectTimeout}),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec{}), grpc.MaxCallRecvMsgSize(int(MaxMessage)), grpc.MaxCallSendMsgSize(int(MaxMessage))),
		grpc.WithStaticStreamWindowSize(streamWindow),
		grpc.WithStaticConnWindowSize(window),
		grpc.WithReadBufferSize(bufferSize),
		grpc.WithWriteBufferSize(bufferSize),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingInterval, Timeout: pingInterval, PermitWithoutStream: true}))
	if err != nil {
		return nil, errs.New(errs.Internal, "connect to %s: %w", address, err)
	}
	p.mu.open[c] = true
	if use != forOneStream {
		p.mu.shared[key] = c
	}
	return c, nil
}

func (c *connection) close() {
	p := c.peers
	p.mu.Lock()
	delete(p.mu.open, c)
	if p.mu.shared[c.sharing] == c {
		delete(p.mu.shared, c.sharing)
	}
	p.mu.Unlock()
	c.client.Close()
}

func (c *connection) dial(ctx context.Context, _ string) (conn net.Conn, err error) {
	defer func() { c.failure.Store(&err) }()
	if conn, err = c.peers.dial(ctx, c.address); err != nil || c.peers.files == nil {
		return conn, err
	}
	// The server's current configuration has the node's certificate and the cluster's authority, which the client uses too.
	own, err := c.peers.files.Config().GetConfigForClient(nil)
	if err == nil {
		host, _, _ := net.SplitHostPort(c.address)
		secure := tls.Client(conn, &tls.Config{MinVersion: tls.VersionTLS13, ServerName: host, RootCAs: own.ClientCAs,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own.Certificates[0], nil }})
		if err = secure.HandshakeContext(ctx); err == nil {
			return awaitServer(ctx, secure)
		}
	}
	conn.Close()
	return nil, err
}

// awaitServer reads the first byte, which a gRPC server sends unasked. TLS 1.3 reports a refused client certificate only there, and a
// write before it could lose the report to a reset.
func awaitServer(ctx context.Context, conn net.Conn) (net.Conn, error) {
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		conn.Close()
		return nil, err
	}
	return &peeked{conn, first}, nil
}

// peeked is a connection whose first bytes were read ahead.
type peeked struct {
	net.Conn
	first []byte
}

func (c *peeked) Read(p []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.first)
	c.first = c.first[n:]
	return n, nil
}

func (p *Peers) dial(ctx context.Context, address string) (net.Conn, error) {
	if p.opts.Dial != nil {
		return p.opts.Dial(ctx, address)
	}
	d := net.Dialer{Control: func(_, resolved string, _ syscall.RawConn) error { return p.permit(resolved) }}
	return d.DialContext(ctx, "tcp", address)
}

// permit decides whether an IP address with a port may be dialed.
func (p *Peers) permit(address string) error {
	if a, err := netip.ParseAddrPort(address); p.files == nil && (err != nil || !a.Addr().IsLoopback()) {
		return errNeedsTLS(address)
	}
	return nil
}

// begin starts an exchange with its first message. After an error nothing was sent.
func (c *connection) begin(ctx context.Context, method string, request []byte) (grpc.ClientStream, error) {
	if len(request) > int(MaxMessage) {
		return nil, errs.New(errs.Limit, "a message of %d bytes is larger than %s", len(request), MaxMessage)
	}
	s, err := c.open(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, service+method)
	if err == nil {
		s.SendMsg(borrowed(request)) // the next RecvMsg returns its error
	}
	return s, err
}

func (c *connection) open(ctx context.Context, desc *grpc.StreamDesc, method string) (grpc.ClientStream, error) {
	ctx = metadata.NewOutgoingContext(ctx, metadata.Pairs(protocolHeader, strconv.Itoa(c.peers.protocol)))
	s, err := c.client.NewStream(ctx, desc, method)
	if err != nil {
		if ctx.Err() != nil {
			return nil, errs.New(errs.Canceled, "%w at %s: %w", ErrUnreachable, c.address, context.Cause(ctx))
		}
		c.close()
		return nil, c.unreachable(ctx, err)
	}
	return s, nil
}

// exchange sends a request and passes on all answers.
func (c *connection) exchange(ctx context.Context, method string, request []byte, receive func([]byte) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := c.begin(ctx, method, request)
	if err != nil {
		return err
	}
	s.CloseSend() // always returns nil
	for {
		var message []byte
		if err := s.RecvMsg(&message); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fromStatus(ctx, s, c.address, err)
		}
		if err := receive(message); err != nil {
			return err
		}
	}
}

// Call returns the answer of the node at an address. An error with ErrUnreachable says that no handler has got the request.
func (p *Peers) Call(ctx context.Context, address, method string, request []byte) (answer []byte, err error) {
	c, err := p.connect(address, forCalls)
	if err != nil {
		return nil, err
	}
	err = c.exchange(ctx, method, request, func(message []byte) error {
		answer = message
		return nil
	})
	return answer, err
}

// Stream passes the answers of the node at an address to receive, which owns them. An error of receive ends the stream and is returned.
func (p *Peers) Stream(ctx context.Context, address, method string, request []byte, receive func([]byte) error) error {
	c, err := p.connect(address, forOneStream)
	if err != nil {
		return err
	}
	defer c.close()
	return c.exchange(ctx, method, request, receive)
}
