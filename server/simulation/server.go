package simulation

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/simulation/machine"
)

// The ports of every node.
const (
	kafkaPort, pgPort, httpPort, clusterPort = ":9092", ":5432", ":8080", ":7000"
	dataDir                                  = "/data"
)

// server is the node of one machine, through its restarts.
type server struct {
	*machine.Machine
	config node.Config
	// current is the last process, or nil before the first.
	current *process
	// staysDown keeps the server from being started again until the faults end.
	staysDown bool
	// failingView is the id of a view whose next step panics, or 0.
	failingView atomic.Uint32
}

// process is one run of a server.
type process struct {
	*machine.Process
	alive context.Context
	stop  context.CancelFunc
	// node lends the running node to one caller. It is not closed before the caller has sent it back.
	node chan *node.Node
	// ready is closed when the node first serves clients, and returned when its goroutines have ended. failure may then be read.
	ready, returned chan struct{}
	failure         error
	// hasStoppedView is set if only a restart is certain to make all views run again.
	hasStoppedView bool
}

func newServer(m *machine.Machine, c node.Config) *server {
	c.Data = dataDir
	c.Kafka = node.Address{HostPort: m.Address + kafkaPort, Asked: true}
	c.PG = node.Address{HostPort: m.Address + pgPort, Asked: true}
	c.HTTP = node.Address{HostPort: m.Address + httpPort, Asked: true}
	return &server{Machine: m, config: c}
}

// start begins a process, and does not wait for it. fatal is called if the node ends its own process.
func (s *server) start(logger *slog.Logger, fatal func()) *process {
	ctx, stop := context.WithCancel(context.Background())
	p := &process{Process: s.Start(), alive: ctx, stop: stop, node: make(chan *node.Node, 1), ready: make(chan struct{}), returned: make(chan struct{})}
	s.current = p
	c := s.config
	c.Host = p.host(fatal)
	c.BeforeStep = s.beforeStep
	if c.ClusterAddress != "" {
		c.ClusterDial = p.Dial
	}
	go func() {
		<-p.Ended()
		stop()
	}()
	go func() {
		defer close(p.returned)
		announce := sync.OnceFunc(func() { close(p.ready) })
		err := node.Serve(ctx, c, slog.New(whileAlive{logger.Handler(), p}), func(n *node.Node) error { return p.run(ctx, n, announce) })
		if !p.IsDetached() { // A crash closes the sockets before it ends the process.
			p.failure = err
			p.Exit()
		}
	}()
	return p
}

func (p *process) host(fatal func()) node.Host {
	return node.Host{
		FS: p.FS(),
		Listen: func(address string) (node.Listener, error) {
			ln, err := p.Listen(address)
			if err != nil {
				return nil, err
			}
			return ln, nil
		},
		Uptime: func() (string, time.Duration) { return "simulated", time.Since(firstEvent) },
		Exit: func() {
			fatal()
			select {}
		},
	}
}

func (p *process) run(ctx context.Context, n *node.Node, announce func()) error {
	p.node <- n
	defer func() { <-p.node }()
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		select {
		case <-n.Ready():
			announce()
		case <-ended:
		}
	}()
	return n.Run(ctx)
}

// withNode calls f, unless the node is not running. The context ends with the process.
func (p *process) withNode(f func(context.Context, *node.Node) error) error {
	select {
	case n := <-p.node:
		defer func() { p.node <- n }()
		ctx, cancel := context.WithTimeout(p.alive, patience)
		defer cancel()
		return f(ctx, n)
	default:
		return errNotSent
	}
}

// isOpen reports whether the node has opened its stores, and no caller of withNode has it.
func (p *process) isOpen() bool { return len(p.node) > 0 }

func (p *process) hasEnded() bool { return isClosed(p.Ended()) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// closesInTime waits for a channel as long as the system may take for anything.
func closesInTime(c <-chan struct{}) bool {
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-c:
		return true
	case <-timer.C:
		return false
	}
}

// isServing reports whether the server has become ready and still runs.
func (s *server) isServing() bool {
	return s.current != nil && isClosed(s.current.ready) && !s.current.hasEnded()
}

// whileAlive drops what a process logs after its crash.
type whileAlive struct {
	slog.Handler
	process *process
}

func (h whileAlive) Enabled(ctx context.Context, level slog.Level) bool {
	return !h.process.hasEnded() && h.Handler.Enabled(ctx, level)
}
