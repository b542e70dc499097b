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
	Mode     string
	Progress Progress
}

// load is slow work on some relations. In its statements, $rows stands for NeighboursOptions.Rows.
type load struct {
	name         string
	prepare, run []string
}

const (
	bigTable  = "CREATE TABLE big (id int PRIMARY KEY, k int, note text); INSERT INTO big SELECT i, i % 5000, md5(i::text) FROM generate_series(1, $rows) i"
	bigStream = `CREATE TABLE big (id int, k int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 second');
		INSERT INTO big SELECT i, i % 5000, '2026-01-01'::timestamptz + i * interval '1 second' FROM generate_series(1, $rows) i`
	readHeavy = "SELECT * FROM heavy LIMIT 1"
	keepTopic = "ALTER TABLE big SET (keep_topic); DROP TABLE big"
)

var loads = []load{
	{"update", []string{bigTable, "CREATE MATERIALIZED VIEW heavy AS SELECT k, string_agg(note, ',' ORDER BY id) FROM big GROUP BY k"},
		[]string{"UPDATE big SET note = reverse(note)", readHeavy}},
	{"final", []string{bigStream},
		[]string{"CREATE MATERIALIZED VIEW heavy WITH (emit = 'on_window_close') AS SELECT id, ts, lag(id) OVER (PARTITION BY k ORDER BY ts) FROM big"}},
	{"stream-load", []string{strings.ReplaceAll(bigStream, "$rows", "1"), "CREATE MATERIALIZED VIEW heavy AS SELECT k, count(*) FROM big GROUP BY k"},
		[]string{"INSERT INTO big SELECT i, i % 5000, now() FROM generate_series(1, 4 * $rows) i", readHeavy}},
	{"event-load", []string{"CREATE TABLE big (k int, note text) WITH (append_only, key = 'k')", "CREATE MATERIALIZED VIEW heavy AS SELECT k, count(*) FROM big GROUP BY k"},
		[]string{"INSERT INTO big SELECT i % 5000, md5(i::text) FROM generate_series(1, $rows) i", readHeavy}},
	{"copy", []string{bigTable}, []string{"CREATE TABLE heavy AS TABLE big", readHeavy}},
	{"rewrite", []string{bigTable}, []string{"ALTER TABLE big ALTER k TYPE text", "SELECT count(k) FROM big"}},
	{"index", []string{bigTable, "CREATE MATERIALIZED VIEW heavy AS SELECT id, note FROM big"}, []string{"CREATE INDEX ON heavy (note)", readHeavy}},
	{"table-index", []string{bigTable}, []string{"CREATE UNIQUE INDEX CONCURRENTLY ON big (note)", "SELECT id FROM big WHERE note = ''"}},
	{"declaration", []string{strings.ReplaceAll(bigStream, "$rows", "4 * $rows"), keepTopic},
		[]string{"CREATE TABLE big (id int, k int, ts timestamptz) WITH (append_only)", "SELECT count(k) FROM big"}},
	{"table-declaration", []string{bigTable, keepTopic}, []string{"CREATE TABLE big (id int PRIMARY KEY, k int, note text)", "SELECT count(k) FROM big"}},
	{"erasure", []string{"CREATE TABLE big (k int, note text) WITH (append_only, key = 'k'); INSERT INTO big SELECT i % 5000, md5(i::text) FROM generate_series(1, $rows) i",
		"CREATE MATERIALIZED VIEW heavy AS SELECT k, count(DISTINCT note) FROM big GROUP BY k"}, []string{"SELECT erase_key('big', 7)", readHeavy}},
	{"lookup", []string{bigStream, "CREATE TABLE names (k int PRIMARY KEY, name text); INSERT INTO names SELECT i, md5(i::text) FROM generate_series(0, 4999) i"},
		[]string{"CREATE MATERIALIZED VIEW heavy AS SELECT id, name FROM big JOIN lookup(names) n ON n.k = big.k"}},
	// The deleted row has about a quarter of the tree below it.
	{"recursion", []string{"CREATE TABLE big (id int PRIMARY KEY, parent int); INSERT INTO big SELECT i, i / 4 FROM generate_series(1, $rows) i",
		"CREATE MATERIALIZED VIEW heavy AS WITH RECURSIVE below AS (SELECT 1 AS id UNION SELECT big.id FROM big JOIN below ON parent = below.id) SELECT count(*) FROM below"},
		[]string{"DELETE FROM big WHERE id = 4", readHeavy}},
	{"replacement", []string{bigTable, "CREATE MATERIALIZED VIEW heavy AS SELECT id, note FROM big"},
		[]string{"CREATE OR REPLACE MATERIALIZED VIEW heavy AS SELECT id, upper(note) AS note FROM big"}},
	// The slow view reads the view that the probes read.
	{"reader", []string{bigTable, "CREATE MATERIALIZED VIEW heavy AS SELECT id, rank() OVER (ORDER BY id + last % 2) FROM big, (SELECT max(last) AS last FROM last_readings) l WHERE id % 10 = 0"},
		[]string{readHeavy, readHeavy}},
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
	if o.Rows < 0 {
		err = errors.Join(err, errs.New(errs.Invalid, "--rows cannot be negative"))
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
		if !chosen(o.Cases, l.name) || l.name == "erasure" && (o.Mode == "brokers" || o.Mode == "shards") { // No key can be erased from Kafka.
			continue
		}
		if err := measure(l.name, func(d deployment) (Figures, error) { return l.measure(ctx, d, rows) }); err != nil {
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
func (l load) measure(ctx context.Context, d deployment, rows *strings.Replacer) (Figures, error) {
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
	p, err := startProbes(ctx, d)
	if err != nil {
		return Figures{}, err
	}
	began, cpu := time.Now(), s.cpu()
	err = runAll(ctx, conn, rows, l.run...)
	if err == nil && d.reader != s {
		err = l.awaitOn(ctx, d.reader)
	}
	f := Figures{Seconds: seconds(time.Since(began)), CPU: seconds(s.cpu() - cpu), PeakRSS: s.memory.peakMiB()}
	waits, failure := p.stop()
	f.P50, f.P99, f.Longest = milliseconds(median(waits)), milliseconds(quantile(waits, 0.99)), milliseconds(quantile(waits, 1))
	return f, cmp.Or(err, failure)
}

// awaitOn repeats the query with which a load ends, if any, on a server that may do the slow work later than the writer.
func (l load) awaitOn(ctx context.Context, s *server) error {
	last := l.run[len(l.run)-1]
	if !strings.HasPrefix(last, "SELECT") {
		return nil
	}
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	_, err = answerRows(ctx, conn, "SET miracledb.read = latest; "+last)
	return err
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
