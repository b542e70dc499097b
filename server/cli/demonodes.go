package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/node"
)

const (
	demoNodes = 3
	// portSearch bounds the search for free ports.
	portSearch = 100
	// demoStop is how long a node may take to stop before it is killed.
	demoStop = 20 * time.Second
)

// demoNode is one process of the demo's cluster. Its addresses stay the same over restarts.
type demoNode struct {
	name, data               string
	kafka, pg, http, cluster string
	// flags are those of serve that all nodes share.
	flags []string

	cmd  *exec.Cmd
	done chan struct{} // closed when the process has ended
}

// planNodes gives each node a directory below dir, and addresses from those of c on.
func planNodes(c node.Config, dir string, flags []string) ([]*demoNode, error) {
	var ports portPicker
	defer ports.release()
	kafka, pg, http := ports.pick(c.Kafka), ports.pick(c.PG), ports.pick(c.HTTP)
	_, httpPort, _ := net.SplitHostPort(c.HTTP.HostPort)
	cluster := ports.pick(node.Address{HostPort: net.JoinHostPort("127.0.0.1", httpPort)})
	if ports.err != nil {
		return nil, ports.err
	}
	// Members that have all moved would not find each other.
	known := filepath.Join(dir, "cluster-addresses")
	if text, err := os.ReadFile(known); err == nil && len(strings.Fields(string(text))) == demoNodes {
		cluster = strings.Fields(string(text))
	} else if err := os.WriteFile(known, []byte(strings.Join(cluster, "\n")+"\n"), 0o600); err != nil {
		return nil, err
	}
	nodes := make([]*demoNode, demoNodes)
	for i := range nodes {
		nodes[i] = &demoNode{name: fmt.Sprint("node ", i+1), data: filepath.Join(dir, fmt.Sprint("node", i+1)),
			kafka: kafka[i], pg: pg[i], http: http[i], cluster: cluster[i], flags: flags}
	}
	return nodes, nil
}

// portPicker finds free ports, and holds them until release so that none is found twice.
type portPicker struct {
	held []net.Listener
	err  error
}

// pick returns an address for each node: the first free ones from a on. One that was asked for must be free itself.
func (p *portPicker) pick(a node.Address) (found []string) {
	host, text, err := net.SplitHostPort(a.HostPort)
	first, notNumber := strconv.Atoi(text)
	if err != nil || notNumber != nil {
		p.err = errors.Join(p.err, usage{fmt.Errorf("%q is not HOST:PORT", a.HostPort)})
		return nil
	}
	for i := range portSearch {
		port := first + i*min(first, 1) // 0 is any free port
		var ln net.Listener
		if ln, err = net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port))); err == nil {
			p.held = append(p.held, ln)
			found = append(found, net.JoinHostPort(host, strconv.Itoa(ln.Addr().(*net.TCPAddr).Port)))
		}
		if len(found) == demoNodes {
			return found
		}
		if len(found) == 0 && a.Asked {
			break
		}
	}
	p.err = errors.Join(p.err, errs.New(errs.Unavailable, "no free ports from %s on: %w", a.HostPort, err).WithHint("Choose others with --kafka, --pg and --http."))
	return nil
}

func (p *portPicker) release() {
	for _, ln := range p.held {
		_ = ln.Close() // nobody has connected
	}
}

// start launches the node, which joins the others if its directory is empty. Without others it founds the cluster.
func (n *demoNode) start(others []*demoNode) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	messages, err := os.OpenFile(n.messages(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = messages.Close() }() // the process has its own descriptor
	var join []string
	for _, other := range others {
		if other != n {
			join = append(join, other.cluster)
		}
	}
	cmd := exec.Command(self, slices.Concat([]string{"serve", "--data", n.data, "--kafka", n.kafka, "--pg", n.pg, "--http", n.http,
		"--cluster", n.cluster, "--join", strings.Join(join, ",")}, n.flags)...)
	// Ctrl-C reaches only the demo, and the nodes end with the demo however that ends.
	cmd.Stderr, cmd.SysProcAttr = messages, &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	started, done := make(chan error), make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // Pdeathsig is sent when the parent's thread ends
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // ProcessState has the outcome
		}
	}()
	if err = <-started; err == nil {
		n.cmd, n.done = cmd, done
	}
	return err
}

func (n *demoNode) messages() string { return n.data + ".log" }

func (n *demoNode) running() bool {
	select {
	case <-n.done:
		return false
	default:
		return n.done != nil
	}
}

// failure is the error with which the node has ended by itself; nil while it runs, and after a signal.
func (n *demoNode) failure() error {
	if n.done == nil || n.running() || n.cmd.ProcessState.ExitCode() <= 0 {
		return nil
	}
	text, _ := os.ReadFile(n.messages()) // without it the status remains
	last := string(text[max(0, len(text)-2000):])
	if i := strings.LastIndex(last, "miracledb: "); i >= 0 {
		last = last[i+len("miracledb: "):]
	}
	return errs.New(errs.Unavailable, "%s has ended with %v: %s", n.name, n.cmd.ProcessState, strings.TrimSpace(last))
}

// stopNodes sends a signal to all nodes, and returns when they have ended.
func stopNodes(nodes []*demoNode, signal syscall.Signal) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n *demoNode) bool { return !n.running() })
	patience, cancel := context.WithTimeout(context.Background(), demoStop)
	defer cancel()
	for _, n := range nodes {
		_ = n.cmd.Process.Signal(signal) // an error means that it has ended
	}
	for _, n := range nodes {
		select {
		case <-n.done:
		case <-patience.Done():
			_ = n.cmd.Process.Kill()
			<-n.done
		}
	}
}
