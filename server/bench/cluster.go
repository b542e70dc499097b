package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/internal/errs"
)

// ClusterOptions are those of Cluster; the zero value of each is the default.
type ClusterOptions struct {
	Records      int64         // of 100 bytes, of one run; default 2,000,000
	Runs         int           // of each side, and failures of each kind; default 3
	Duration     time.Duration // of a run of commits or reads; default 3 s
	Soak         time.Duration // of an additional load in which elections are counted; default none
	WithoutKafka bool
	Jars         string // class path of Apache Kafka; default KafkaJars
	Progress     Progress
}

// Validate returns every fault at once.
func (o ClusterOptions) Validate() error {
	var faults []error
	for flag, value := range map[string]int64{"records": o.Records, "runs": int64(o.Runs), "duration": int64(o.Duration), "soak": int64(o.Soak)} {
		if value < 0 {
			faults = append(faults, errs.New(errs.Invalid, "--%s is negative", flag))
		}
	}
	return errors.Join(faults...)
}

func (o ClusterOptions) withDefaults() (_ ClusterOptions, err error) {
	o.Records, o.Runs, o.Duration = cmp.Or(o.Records, 2_000_000), cmp.Or(o.Runs, 3), cmp.Or(o.Duration, 3*time.Second)
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	if o.Jars == "" && !o.WithoutKafka {
		o.Jars, err = KafkaJars()
	}
	if err == nil && !o.WithoutKafka {
		err = needKafka(o.Jars)
	}
	return o, err
}

const (
	clusterClients  = 16
	clusterAccounts = 100_000
	clusterRecord   = 100 // bytes
)

var clusterTables = []string{
	`CREATE TABLE events (id bigint PRIMARY KEY, note text)`,
	`CREATE TABLE accounts (id int PRIMARY KEY, balance int)`,
	fmt.Sprintf(`INSERT INTO accounts SELECT i, i FROM generate_series(1, %d) i`, clusterAccounts),
}

type clusterBench struct {
	options ClusterOptions
	dir     string
	members *members
	single  *server
	result  *Result

	ids atomic.Int64 // the last one of events
	// stored counts the records in the cluster.
	stored int64
	// produced and failovers are compared with Kafka's.
	produced  Figures
	failovers []time.Duration
}

// Cluster measures three members beside a single node, and then three brokers of Apache Kafka. When a part fails the result has what was measured before.
func Cluster(ctx context.Context, o ClusterOptions) (*Result, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	b := &clusterBench{options: o, result: &Result{Bench: "cluster"}}
	if b.dir, err = os.MkdirTemp("", "miracledb-bench-"); err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(b.dir) }()
	if err = b.ours(ctx); err == nil && !o.WithoutKafka {
		err = b.besideKafka(ctx)
	}
	return b.result, err
}

func (b *clusterBench) add(c Case) { b.result.Cases = append(b.result.Cases, c) }

func (b *clusterBench) compare(name string, own, peer Figures, ratio func(Figures) float64) {
	b.add(Case{Name: name, Figures: own, Peer: &peer, Ratio: round(ratio(own) / ratio(peer))})
}

func (b *clusterBench) ours(ctx context.Context) (err error) {
	b.options.Progress("starting four nodes", 0, 0)
	if b.members, err = startMembers(ctx, b.dir); err != nil {
		return err
	}
	defer b.members.close()
	if b.single, _, err = startServer(ctx, filepath.Join(b.dir, "single"), ""); err != nil {
		return err
	}
	defer b.single.kill()
	for _, step := range []func(context.Context) error{b.underLoad, b.clone, b.failures} {
		if err := step(ctx); err != nil {
			return fmt.Errorf("%w%s", err, b.members.lastWords())
		}
	}
	b.result.check("the members are equal at the end", b.members.equal(ctx))
	return nil
}

// underLoad runs the parts in which the leader should stay the same.
func (b *clusterBench) underLoad(ctx context.Context) error {
	leader, before, err := b.members.settled(ctx)
	if err != nil {
		return err
	}
	for _, s := range []*server{leader, b.single} {
		if err := s.execute(ctx, clusterTables...); err != nil {
			return err
		}
	}
	began := time.Now()
	for _, part := range []func(context.Context) error{b.rates, b.lag, b.soak} {
		if err := part(ctx); err != nil {
			return err
		}
	}
	_, after, err := b.members.settled(ctx)
	b.add(Case{Name: fmt.Sprintf("elections under load: %d", after-before), Figures: Figures{Seconds: seconds(time.Since(began))}})
	return err
}

func (s *server) execute(ctx context.Context, statements ...string) error {
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	for _, st := range statements {
		if _, err := conn.Exec(ctx, st); err != nil {
			return fmt.Errorf("%s: %w", st, err)
		}
	}
	return nil
}

// inTurn runs a part against the leader and the single node in turn, and returns the medians.
func (b *clusterBench) inTurn(ctx context.Context, what string, part func(*server) (Figures, error)) (cluster, single Figures, err error) {
	var figures [2][]Figures
	for run := range b.options.Runs {
		b.options.Progress(what, int64(run), int64(b.options.Runs))
		for side := range figures {
			s, _, err := b.members.settled(ctx)
			if err != nil {
				return cluster, single, err
			}
			settle()
			if side == 1 {
				s = b.single
			}
			f, err := part(s)
			if err != nil {
				return cluster, single, fmt.Errorf("%s: %w", what, err)
			}
			figures[side] = append(figures[side], f)
		}
	}
	return medians(figures[0]), medians(figures[1]), nil
}

func (b *clusterBench) rates(ctx context.Context) error {
	cluster, single, err := b.inTurn(ctx, "producing", func(s *server) (Figures, error) {
		f, stored, err := produceRun(ctx, []string{s.kafka}, b.options.Records, nil, s == b.single)
		if s != b.single {
			b.stored += stored
		}
		return f, err
	})
	if err != nil {
		return err
	}
	b.produced = cluster
	b.compare("produce, beside one node", cluster, single, rate)
	for _, work := range []struct {
		name string
		do   request
	}{{"commits", b.insert}, {"point reads", readAccount}} {
		cluster, single, err := b.inTurn(ctx, work.name, func(s *server) (Figures, error) { return clients(ctx, s, b.options.Duration, 0, work.do) })
		if err != nil {
			return err
		}
		b.compare(fmt.Sprintf("%s of %d clients, beside one node", work.name, clusterClients), cluster, single, func(f Figures) float64 { return f.QPS })
	}
	return nil
}

// request is one round trip of a client.
type request func(context.Context, *pgx.Conn) error

func (b *clusterBench) insert(ctx context.Context, conn *pgx.Conn) error {
	_, err := b.insertEvent(ctx, conn)
	return err
}

func (b *clusterBench) insertEvent(ctx context.Context, conn *pgx.Conn) (id int64, err error) {
	id = b.ids.Add(1)
	_, err = conn.Exec(ctx, `INSERT INTO events VALUES ($1, 'a row of a few bytes')`, id)
	return id, err
}

func readAccount(ctx context.Context, conn *pgx.Conn) error {
	id, balance := 1+rand.IntN(clusterAccounts), 0
	if err := conn.QueryRow(ctx, `SELECT balance FROM accounts WHERE id = $1`, id).Scan(&balance); err != nil || balance == id {
		return err
	}
	return errs.New(errs.Internal, "account %d has the balance %d", id, balance)
}

// clients repeats a request on sixteen connections for a time: perSecond times a second in all, or with 0 without pauses.
func clients(ctx context.Context, s *server, d time.Duration, perSecond int, do request) (Figures, error) {
	var conns []*pgx.Conn
	for range clusterClients {
		conn, err := s.connect(ctx)
		if err != nil {
			return Figures{}, err
		}
		defer func() { _ = conn.Close(ctx) }()
		conns = append(conns, conn)
	}
	g, running := errgroup.WithContext(ctx)
	latencies, began := make([][]time.Duration, len(conns)), time.Now()
	for i, conn := range conns {
		g.Go(func() error {
			for n := i; n == i || time.Since(began) < d; n += len(conns) {
				if perSecond > 0 {
					time.Sleep(time.Until(began.Add(time.Duration(n) * time.Second / time.Duration(perSecond))))
				}
				sent := time.Now()
				if err := do(running, conn); err != nil {
					return err
				}
				latencies[i] = append(latencies[i], time.Since(sent))
			}
			return nil
		})
	}
	err := g.Wait()
	took := time.Since(began)
	all := slices.Concat(latencies...)
	return Figures{QPS: round(float64(len(all)) / took.Seconds()), P50: milliseconds(median(all)), P99: milliseconds(quantile(all, 0.99))}, err
}

// lag is the time from a commit's acknowledgement until a follower returns its row, at 1,000 commits a second.
func (b *clusterBench) lag(ctx context.Context) error {
	b.options.Progress("a follower's lag", 0, 0)
	leader, _, err := b.members.settled(ctx)
	if err != nil {
		return err
	}
	follower, err := b.members.others(leader)[0].connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = follower.Close(ctx) }()
	type commit struct {
		id int64
		at time.Time
	}
	// Samples are taken by the count, and queue up: a stall of the follower weighs as much as it lasts.
	const everyNth = 10
	d := b.options.Duration * time.Duration(b.options.Runs)
	samples := make(chan commit, int(d.Seconds()+1)*writesPerSecond/everyNth+clusterClients)
	var load Figures
	g, running := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		defer close(samples)
		first := b.ids.Load() + 1
		load, err = clients(running, leader, d, writesPerSecond, func(ctx context.Context, conn *pgx.Conn) error {
			id, err := b.insertEvent(ctx, conn)
			if err == nil && (id-first)%everyNth == 0 {
				samples <- commit{id, time.Now()}
			}
			return err
		})
		return err
	})
	var lags []time.Duration
	g.Go(func() error {
		for c := range samples {
			for found := false; !found; {
				if err := follower.QueryRow(running, `SELECT count(*) = 1 FROM events WHERE id = $1`, c.id).Scan(&found); err != nil {
					return err
				} else if !found {
					time.Sleep(time.Millisecond)
				}
			}
			lags = append(lags, time.Since(c.at))
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		return fmt.Errorf("a follower's lag: %w", err)
	}
	b.add(Case{Name: "a follower's lag", Figures: Figures{QPS: load.QPS, P50: milliseconds(median(lags)), P99: milliseconds(quantile(lags, 0.99))}})
	return nil
}

// soak commits and reads without pauses, and produces a run's records every five seconds. An election ends its connections, and it goes on with the new leader.
func (b *clusterBench) soak(ctx context.Context) error {
	const period = 5 * time.Second
	for began := time.Now(); time.Since(began) < b.options.Soak; {
		b.options.Progress("mixed load", int64(time.Since(began).Seconds()), int64(b.options.Soak.Seconds()))
		leader, before, err := b.members.settled(ctx)
		if err != nil {
			return err
		}
		var g errgroup.Group
		for _, do := range []request{b.insert, readAccount} {
			g.Go(func() error {
				_, err := clients(ctx, leader, min(period, b.options.Soak), 0, do)
				return err
			})
		}
		_, _, err = produceRun(ctx, b.members.brokers(), b.options.Records, nil, true)
		if err = cmp.Or(g.Wait(), err); err != nil {
			if _, after, unsettled := b.members.settled(ctx); unsettled != nil || after == before {
				return fmt.Errorf("mixed load: %w", err)
			}
		}
	}
	return nil
}

// clone lets a fourth node join, and removes it again. The rate counts only the values of the produced records.
func (b *clusterBench) clone(ctx context.Context) error {
	b.options.Progress("a new member", 0, 0)
	settle()
	took, err := b.members.add(ctx, "--follow")
	if err != nil {
		return err
	}
	b.add(Case{Name: "a new member's copy, MB/s", Figures: Figures{Seconds: seconds(took), QPS: round(float64(b.stored*clusterRecord) / 1e6 / took.Seconds())}})
	b.members.all[clusterSize].kill()
	b.members.all = b.members.all[:clusterSize]
	return until(ctx, "the new member's removal", func() bool {
		return b.members.all[0].ask(ctx, http.MethodDelete, fmt.Sprint("/v1/cluster/members/", clusterSize+1), nil) == nil
	})
}
