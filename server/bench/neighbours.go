package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
)

// NeighboursOptions are those of Neighbours.
type NeighboursOptions struct {
	ServerOptions
	// Rows is the size of the relations that the loads work on; 0: 600,000.
	Rows int
	// Cases are names of loads, or idle; none: all.
	Cases []string
	// Mode is one of deploymentModes; "": single.
	Mode string
	// WarmUp is how long the probes run unmeasured before each load.
	WarmUp   time.Duration
	Progress Progress
}

// Validate returns every fault at once.
func (o NeighboursOptions) Validate() error {
	names := []string{"idle"}
	for _, l := range loads {
		names = append(names, l.name)
	}
	err := checkChoices("--cases", o.Cases, names...)
	err = errors.Join(err, checkChoices("--mode", []string{cmp.Or(o.Mode, "single")}, deploymentModes...))
	if !o.isSingle() && (o.ServerOptions != ServerOptions{} || slices.Contains(o.Cases, "idle")) {
		err = errors.Join(err, errs.New(errs.Invalid, "--against, --memory and the case idle need --mode single"))
	}
	if o.Rows < 0 || o.WarmUp < 0 {
		err = errors.Join(err, errs.New(errs.Invalid, "--rows and --warm-up cannot be negative"))
	}
	return err
}

func (o NeighboursOptions) isSingle() bool { return o.Mode == "" || o.Mode == "single" }

// runCase runs work on fresh servers.
func (o NeighboursOptions) runCase(ctx context.Context, name string, work func(deployment) (Figures, error)) (Case, error) {
	if o.isSingle() {
		return o.compare(ctx, name, "", 1, func(s *server, _ *pgx.Conn) (Figures, error) { return work(deployment{s, s}) })
	}
	c := Case{Name: name}
	err := deploy(ctx, o.Mode, func(d deployment) (err error) {
		c.Figures, err = work(d)
		return err
	})
	return c, err
}

// Neighbours measures how long unrelated relations wait during slow work, and what idle relations cost.
func Neighbours(ctx context.Context, o NeighboursOptions) (*Result, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	result := &Result{Bench: "neighbours"}
	measure := func(name string, work func(deployment) (Figures, error)) error {
		if o.Progress != nil {
			o.Progress(name, 0, 0)
		}
		c, err := o.runCase(ctx, name, work)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		result.Cases, result.PeakRSS = append(result.Cases, c), max(result.PeakRSS, c.PeakRSS)
		return nil
	}
	rows := strings.NewReplacer("$rows", strconv.Itoa(cmp.Or(o.Rows, 600_000)))
	for _, l := range loads {
		if !chosen(o.Cases, l.name) || strings.HasSuffix(l.name, "erasure") && (o.Mode == "brokers" || o.Mode == "shards") { // No key can be erased from Kafka.
			continue
		}
		if err := measure(l.name, func(d deployment) (Figures, error) { return l.measure(ctx, d, rows, o.WarmUp) }); err != nil {
			return nil, err
		}
	}
	for _, idle := range []int{10, 1000} {
		if !chosen(o.Cases, "idle") || !o.isSingle() {
			break
		}
		if err := measure(fmt.Sprint("idle ", idle), func(d deployment) (Figures, error) { return measureIdle(ctx, d.writer, idle) }); err != nil {
			return nil, err
		}
	}
	return result, nil
}

func runAll(ctx context.Context, conn *pgx.Conn, rows *strings.Replacer, statements ...string) error {
	for _, sql := range statements {
		if _, err := answerRows(ctx, conn, rows.Replace(sql)); err != nil {
			return err
		}
	}
	return nil
}

// measure returns the duration of the load, and the waits of the probes meanwhile.
func (l load) measure(ctx context.Context, d deployment, rows *strings.Replacer, warmUp time.Duration) (Figures, error) {
	s := d.writer
	conn, err := s.connect(ctx)
	if err != nil {
		return Figures{}, err
	}
	defer func() { _ = conn.Close(ctx) }()
	if err := runAll(ctx, conn, rows, slices.Concat(probedRelations, l.prepare, []string{"SET miracledb.read = latest"})...); err != nil {
		return Figures{}, err
	}
	if err := s.waitIdle(ctx, idleWindow/4); err != nil {
		return Figures{}, err
	}
	p, err := startProbes(ctx, d, warmUp)
	if err != nil {
		return Figures{}, err
	}
	began, cpu := time.Now(), s.cpu()
	err = l.execute(ctx, s, conn, rows)
	if err == nil && d.reader != s {
		err = l.awaitOn(ctx, d.reader, rows)
	}
	f := Figures{Seconds: seconds(time.Since(began)), CPU: seconds(s.cpu() - cpu), PeakRSS: s.memory.peakMiB()}
	waits, failure := p.stop()
	f.P50, f.P99, f.Longest = milliseconds(median(waits)), milliseconds(quantile(waits, 0.99)), milliseconds(quantile(waits, 1))
	return f, cmp.Or(err, failure)
}

// awaitOn repeats the query with which a load ends, if any, on a server that may do the slow work later than the writer.
func (l load) awaitOn(ctx context.Context, s *server, rows *strings.Replacer) error {
	last := l.run[len(l.run)-1]
	if !strings.HasPrefix(last, "SELECT") {
		return nil
	}
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	return runAll(ctx, conn, rows, "SET miracledb.read = latest", last)
}

// idlePeriod includes one checkpoint.
const idlePeriod = 35 * time.Second

// measureIdle creates tables with a view each, which nobody uses. P50 is then the time from a write of another table until its view shows
// it, Seconds that of a CREATE MATERIALIZED VIEW, and MiB what the server writes during idlePeriod.
func measureIdle(ctx context.Context, s *server, tables int) (Figures, error) {
	conn, err := s.connect(ctx)
	if err != nil {
		return Figures{}, err
	}
	defer func() { _ = conn.Close(ctx) }()
	none, statements := strings.NewReplacer(), []string{readingsTable, readingsView}
	for i := range tables {
		statements = append(statements, fmt.Sprintf("CREATE TABLE t%d (id int PRIMARY KEY, n int); INSERT INTO t%[1]d VALUES (1, 1)", i),
			fmt.Sprintf("CREATE MATERIALIZED VIEW v%d AS SELECT n, count(*) FROM t%[1]d GROUP BY n", i))
	}
	var writes, creates []time.Duration
	timed := func(list *[]time.Duration, statements ...string) error {
		began := time.Now()
		err := runAll(ctx, conn, none, statements...)
		*list = append(*list, time.Since(began))
		return err
	}
	err = runAll(ctx, conn, none, statements...)
	for i := 0; i < 21 && err == nil; i++ {
		err = timed(&creates, fmt.Sprintf("CREATE MATERIALIZED VIEW new%d AS SELECT max(n) FROM t0", i))
	}
	// The first period has the checkpoint of the new relations.
	var written int64
	var cpu time.Duration
	for period, id := 0, 0; period < 2; period++ {
		written, cpu, writes = s.written(), s.cpu(), nil
		for began := time.Now(); time.Since(began) < idlePeriod && err == nil; id++ {
			err = timed(&writes, fmt.Sprintf("INSERT INTO readings VALUES (%d, 0, %[1]d)", id), "TABLE last_readings")
			time.Sleep(5 * probeEvery)
		}
	}
	return Figures{Seconds: median(creates).Seconds(), P50: milliseconds(median(writes)), P99: milliseconds(quantile(writes, 0.99)), CPU: seconds(s.cpu() - cpu),
		MiB: round(float64(s.written()-written) / (1 << 20)), PeakRSS: s.memory.peakMiB()}, err
}
