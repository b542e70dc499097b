package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/server/node"
)

const (
	// demoRestart is how long a killed node stays down: long enough to look at the cluster without it.
	demoRestart = 10 * time.Second
	// demoPatience bounds a request to a node, which may be frozen.
	demoPatience = 5 * time.Second
)

// clusterDemo runs three nodes as processes, and uses them as any client does.
type clusterDemo struct {
	nodes []*demoNode
	out   io.Writer

	leader *demoNode // as last reported
	// restarts has the time at which each ended node is started again; zero: never.
	restarts map[*demoNode]time.Time
	// drawn is the number of lines of the table that was drawn since the last message.
	drawn int
}

// sharedDemoFlags returns the flags of the command that each node gets as they are.
func sharedDemoFlags(cmd *cobra.Command, s settings) (flags []string, err error) {
	for _, e := range s {
		switch {
		case e.Source != "default" && slices.Contains([]string{"brokers", "shard", "join", "follow", "kafka-tls", "pg-leader", "pprof"}, e.Name):
			return nil, usage{fmt.Errorf("demo --cluster cannot be used with --%s", e.Name)}
		case e.Source == "flag" && !slices.Contains([]string{"data", "kafka", "pg", "http", "cluster"}, e.Name):
			flags = append(flags, "--"+e.Name+"="+e.Value)
		}
	}
	if f := cmd.Flags().Lookup("config"); f.Changed {
		flags = append(flags, "--config="+f.Value.String())
	}
	return flags, nil
}

// demoCluster runs until ctx ends. Unless the data is kept, it is in a temporary directory instead of c.Data.
func demoCluster(ctx context.Context, c node.Config, keep bool, flags []string, rate int, out io.Writer) (err error) {
	dir, stop, farewell := c.Data, syscall.SIGTERM, "what was streamed is kept in "+c.Data
	if keep {
		err = os.MkdirAll(dir, 0o700)
	} else if dir, err = os.MkdirTemp("", "miracledb-demo-"); err == nil {
		defer func() { _ = os.RemoveAll(dir) }()
		stop, farewell = syscall.SIGKILL, "the data is removed (--data DIR keeps it)"
	}
	if err != nil {
		return err
	}
	d := &clusterDemo{out: out, restarts: map[*demoNode]time.Time{}}
	if d.nodes, err = planNodes(c, dir, flags); err != nil {
		return err
	}
	if err = d.form(ctx); err == nil {
		err = d.show(ctx, rate)
	}
	stopNodes(d.nodes, stop)
	if ctx.Err() == nil {
		return err
	}
	fmt.Fprintln(out, "\nstopped; "+farewell)
	return nil
}

// form starts the nodes, and returns when all vote and the relations exist.
func (d *clusterDemo) form(ctx context.Context) error {
	voters := func(n int) func() bool {
		return func() bool {
			s := d.status(ctx)
			return len(slices.DeleteFunc(s.Members, func(m httpapi.ClusterMember) bool {
				return !m.Reachable || m.Role != raft.RoleLeader && m.Role != raft.RoleFollower
			})) >= n
		}
	}
	for i, n := range d.nodes {
		if _, err := os.Stat(n.data); err != nil { // new nodes join one by one, so that node 2 is member 2
			if err := d.await(ctx, voters(i)); err != nil {
				return err
			}
		}
		if err := n.start(d.nodes[:i]); err != nil {
			return err
		}
	}
	if err := d.await(ctx, voters(demoNodes)); err != nil {
		return err
	}
	var last error
	err := d.await(ctx, func() bool {
		_, last = d.query(ctx, demoStatements)
		return last == nil
	})
	if err != nil && last != nil {
		return fmt.Errorf("%w: %w", err, last)
	}
	return err
}

// await waits for a condition while the cluster forms.
func (d *clusterDemo) await(ctx context.Context, holds func() bool) error {
	for until := time.Now().Add(3 * time.Minute); !holds(); {
		for _, n := range d.nodes {
			if err := n.failure(); err != nil {
				return err
			}
		}
		if !clock.Sleep(ctx, 100*time.Millisecond) || time.Now().After(until) {
			return errs.New(errs.Unavailable, "the three nodes have not formed a cluster").WithHint("With --data DIR their messages are kept there.")
		}
	}
	return nil
}

// status is that of the leader; zero while there is none.
func (d *clusterDemo) status(ctx context.Context) (newest httpapi.ClusterStatus) {
	for _, n := range d.nodes {
		var s httpapi.ClusterStatus
		ctx, cancel := context.WithTimeout(ctx, demoPatience)
		if n.running() {
			_, _ = askCluster(ctx, "http://"+reachable(n.http), http.MethodGet, "", nil, &s) // a node that does not answer does not lead
		}
		cancel()
		if s.Leader != 0 && s.Leader == s.Self && s.Term > newest.Term {
			newest = s
		}
	}
	return newest
}

func (d *clusterDemo) addresses(of func(*demoNode) string) (list []string) {
	for _, n := range d.nodes {
		list = append(list, reachable(of(n)))
	}
	return list
}

// url names all nodes, and asks for the leader.
func (d *clusterDemo) url() string {
	return "postgresql://miracledb@" + strings.Join(d.addresses(func(n *demoNode) string { return n.pg }), ",") + "/miracledb?target_session_attrs=read-write"
}

// query runs statements on the leader, and returns their rows as texts.
func (d *clusterDemo) query(ctx context.Context, text string) (rows [][]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, demoPatience)
	defer cancel()
	conn, err := pgconn.Connect(ctx, d.url()+"&sslmode=disable")
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }()
	results, err := conn.Exec(ctx, text).ReadAll()
	for _, result := range results {
		for _, values := range result.Rows {
			line := make([]string, len(values))
			for i, v := range values {
				line[i] = string(v)
			}
			rows = append(rows, line)
		}
	}
	return rows, err
}

// show streams the sample, and reports what happens to the nodes.
func (d *clusterDemo) show(ctx context.Context, rate int) error {
	ctx, cancel := context.WithCancel(ctx)
	brokers, streamed := d.addresses(func(n *demoNode) string { return n.kafka }), make(chan error, 1)
	go func() {
		defer cancel()
		streamed <- stream(ctx, brokers, rate)
	}()
	web := d.addresses(func(n *demoNode) string { return n.http })
	d.say(`http://%s/cluster shows three nodes at work: open it in a browser. So do http://%s/cluster and http://%s/cluster.

%d real flights a second go into the stream "flights". A materialized view, delay_by_origin, follows them on every node.
These clients find the leader by themselves:

  kcat -b %s -C -t flights -o -5 -e
  psql '%s' -c 'SELECT sum(flights) FROM delay_by_origin'

Stop with Ctrl-C.
`, web[2], web[0], web[1], rate, strings.Join(brokers, ","), d.url())
	for ok := true; ok; ok = clock.Sleep(ctx, 500*time.Millisecond) {
		d.tendNodes()
		d.watchLeader(ctx)
		d.drawView(ctx)
	}
	return <-streamed
}

// say prints a message in place of the table.
func (d *clusterDemo) say(format string, args ...any) {
	d.erase()
	fmt.Fprintf(d.out, format+"\n", args...)
}

func (d *clusterDemo) erase() {
	if isTerminal(d.out) && d.drawn > 0 {
		fmt.Fprintf(d.out, "\x1b[%dA\x1b[J", d.drawn)
	}
	d.drawn = 0
}

// tendNodes reports the nodes that have ended, and starts those again that a signal has ended.
func (d *clusterDemo) tendNodes() {
	for _, n := range d.nodes {
		switch at, known := d.restarts[n]; {
		case n.running():
		case !known && n.failure() != nil:
			d.restarts[n] = time.Time{}
			d.say("%v", n.failure())
		case !known:
			d.restarts[n] = time.Now().Add(demoRestart)
			d.say("%s is down. It starts again in %v.", n.name, demoRestart)
		case !at.IsZero() && time.Now().After(at):
			if err := n.start(d.nodes); err != nil {
				d.restarts[n] = time.Time{}
				d.say("%s cannot start: %v", n.name, err)
				continue
			}
			delete(d.restarts, n)
			d.say("%s runs again, as process %d, and catches up.", n.name, n.cmd.Process.Pid)
		}
		if n == d.leader && !n.running() {
			d.leader = nil
		}
	}
}

func (d *clusterDemo) watchLeader(ctx context.Context) {
	s := d.status(ctx)
	for _, m := range s.Members {
		i := slices.IndexFunc(d.nodes, func(n *demoNode) bool { return n.cluster == m.Addresses.Cluster })
		if m.ID == s.Leader && i >= 0 && d.nodes[i] != d.leader {
			d.leader = d.nodes[i]
			d.say("%s leads. To see another take over, run in a second terminal:  kill -9 %d", d.leader.name, d.leader.cmd.Process.Pid)
		}
	}
}

// drawView draws the view again on a terminal, and elsewhere once after each message.
func (d *clusterDemo) drawView(ctx context.Context) {
	if d.drawn > 0 && !isTerminal(d.out) {
		return
	}
	rows, err := d.query(ctx, demoView+"; SELECT 'all', sum(flights), '', max(worst) FROM delay_by_origin")
	if err != nil || len(rows) < 2 {
		return // there is no leader at the moment, or no flight yet
	}
	d.erase()
	d.drawn = draw(d.out, rows)
}
