package peers

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// MaxMessage bounds one message. It lies well above the largest journal entry.
const MaxMessage = 4 * limit.Journal

const (
	// protocol changes when a release cannot exchange messages with the one before.
	protocol       = 1
	protocolHeader = "miracledb-protocol"
	service        = "/miracledb.Peers/"

	connectTimeout = 5 * time.Second
	// A connection without traffic is pinged after pingInterval, and closed when no answer follows within as long again.
	pingInterval = 10 * time.Second
	// window is how many bytes a connection has in flight: enough for 8 GB/s at a round trip of 1 ms.
	window     = 8 << 20
	bufferSize = 256 << 10
	// maxExchanges bounds the concurrent exchanges of one connection; further ones wait.
	maxExchanges = 1024
)

// Options say how a node reaches the others and is reached.
type Options struct {
	// Listener is closed by Close. Without one the node only calls.
	Listener net.Listener
	// TLS has the node's certificate, which it shows as server and as client, and in ClientCA the cluster's authority.
	TLS certs.Options
	// Dial replaces TCP in tests.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Warn is called for errors that are not reported elsewhere. It may be nil.
	Warn func(error)
}

// Peers is a node's end of all its connections.
type Peers struct {
	opts     Options
	protocol int
	files    *certs.Files // nil without TLS
	server   *grpc.Server
	start    sync.Once
	served   chan error    // capacity 1: why the server has ended
	tunnels  atomic.Uint32 // counts those opened

	mu struct {
		sync.Mutex
		handlers map[string]handler
		shared   map[sharing]*connection
		open     map[*connection]bool
		closed   bool
	}
}

// handler serves an exchange.
type handler func(s grpc.ServerStream) error

// Open checks the options and reads the certificates. Errors: Invalid, NotFound.
func Open(o Options) (*Peers, error) {
	p := &Peers{opts: o, protocol: protocol, served: make(chan error, 1)}
	p.mu.handlers, p.mu.shared, p.mu.open = map[string]handler{}, map[sharing]*connection{}, map[*connection]bool{}
	switch {
	case o.TLS.Enabled() || o.TLS.ClientCA != "":
		if o.TLS.Cert == "" || o.TLS.Key == "" || o.TLS.ClientCA == "" {
			return nil, errs.New(errs.Invalid, "TLS between nodes needs a certificate, its key and the cluster's authority").WithHint(tlsFlags)
		}
		o.TLS.ClientAuth = certs.ClientRequired
		if o.TLS.Report == nil {
			o.TLS.Report = p.Warn
		}
		var err error
		if p.files, err = certs.Open(o.TLS); err != nil {
			return nil, err
		}
	case o.Listener != nil:
		if a, ok := o.Listener.Addr().(*net.TCPAddr); ok && !a.IP.IsLoopback() {
			return nil, errNeedsTLS(a.String())
		}
	}
	p.server = grpc.NewServer(
		grpc.UnknownServiceHandler(p.serve),
		grpc.ForceServerCodecV2(codec{}),
		grpc.WaitForHandlers(true),
		grpc.MaxRecvMsgSize(int(MaxMessage)),
		grpc.MaxSendMsgSize(int(MaxMessage)),
		grpc.MaxConcurrentStreams(maxExchanges),
		grpc.StaticStreamWindowSize(window),
		grpc.StaticConnWindowSize(window),
		grpc.ReadBufferSize(bufferSize),
		grpc.WriteBufferSize(bufferSize),
		grpc.ConnectionTimeout(connectTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingInterval, Timeout: pingInterval}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingInterval / 2, PermitWithoutStream: true}))
	return p, nil
}

// Start serves before Run, for a node that must answer while it opens. It reports whether there is a listener. Close ends the serving.
func (p *Peers) Start() bool {
	l := p.opts.Listener
	if l == nil {
		return false
	}
	p.start.Do(func() {
		if p.files != nil {
			l = tls.NewListener(l, p.files.Config())
		}
		go func() { p.served <- p.server.Serve(l) }()
	})
	return true
}

// Run serves until ctx ends or Close is called, and returns when every handler has.
func (p *Peers) Run(ctx context.Context) error {
	if !p.Start() {
		<-ctx.Done()
		return nil
	}
	defer p.server.Stop()
	defer context.AfterFunc(ctx, p.server.Stop)()
	if err := <-p.served; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		return errs.New(errs.Unavailable, "the cluster listener has failed: %w", err)
	}
	return nil
}

// Close closes the listener and all connections.
func (p *Peers) Close() error {
	p.server.Stop()
	if p.opts.Listener != nil {
		p.opts.Listener.Close() // Run may have closed it
	}
	p.mu.Lock()
	open := p.mu.open
	p.mu.open, p.mu.closed = nil, true
	p.mu.Unlock()
	for c := range open {
		c.client.Close()
	}
	return nil
}

// Warn passes a fault to Options.Warn.
func (p *Peers) Warn(err error) {
	if p.opts.Warn != nil {
		p.opts.Warn(err)
	}
}

// Handle answers the calls of a method, in place of any earlier handler.
func (p *Peers) Handle(method string, h func(ctx context.Context, request []byte) ([]byte, error)) {
	p.register(method, func(request []byte, s grpc.ServerStream) error {
		answer, err := h(s.Context(), request)
		if err != nil {
			return err
		}
		return s.SendMsg([][]byte{answer})
	})
}

// HandleStream answers the streams of a method. The handler may reuse a buffer when send has returned.
func (p *Peers) HandleStream(method string, h func(ctx context.Context, request []byte, send func([]byte) error) error) {
	p.register(method, func(request []byte, s grpc.ServerStream) error {
		return h(s.Context(), request, func(message []byte) error { return s.SendMsg(borrowed(message)) })
	})
}

// register passes h the first message of each exchange.
func (p *Peers) register(method string, h func(request []byte, s grpc.ServerStream) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.handlers[method] = func(s grpc.ServerStream) error {
		var request []byte
		if err := s.RecvMsg(&request); err != nil {
			return err
		}
		return h(request, s)
	}
}

func (p *Peers) serve(_ any, s grpc.ServerStream) error {
	return toStatus(s, errs.Guard(func() error {
		theirs, _ := strconv.Atoi(strings.Join(metadata.ValueFromIncomingContext(s.Context(), protocolHeader), ""))
		if theirs != p.protocol {
			return errProtocol(theirs, p.protocol)
		}
		method, _ := grpc.MethodFromServerStream(s)
		method = strings.TrimPrefix(method, service)
		p.mu.Lock()
		h := p.mu.handlers[method]
		p.mu.Unlock()
		if h == nil {
			return errs.New(errs.Unavailable, "%w: it does not serve %q yet", ErrUnreachable, method)
		}
		return h(s)
	}))
}

// borrowed is a message whose bytes change after it is sent. gRPC writes them later, so they are copied.
type borrowed []byte

// codec sends bytes as they are, and the messages of generated services as protocol buffers.
type codec struct{}

func (codec) Name() string { return "bytes" }

func (codec) Marshal(v any) (mem.BufferSlice, error) {
	if message, ok := v.(borrowed); ok {
		return mem.BufferSlice{mem.Copy(message, mem.DefaultBufferPool())}, nil
	}
	if message, ok := v.(proto.Message); ok {
		b, err := proto.Marshal(message)
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}
	parts := v.([][]byte)
	buffers := make(mem.BufferSlice, len(parts))
	for i, part := range parts {
		buffers[i] = mem.SliceBuffer(part)
	}
	return buffers, nil
}

func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	if message, ok := v.(proto.Message); ok {
		return proto.Unmarshal(data.Materialize(), message)
	}
	*v.(*[]byte) = data.Materialize()
	return nil
}
