package bench

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
)

// TimeseriesOptions are the options of Timeseries; a zero is the default.
type TimeseriesOptions struct {
	Hosts, Hours int // 100, 72
	// Queries is how many of each type are measured, after as many to warm up: 30.
	Queries int
	// Stream loads an append-only stream instead of a table with the key (hostname, ts).
	Stream   bool
	NoPeer   bool
	Jar      string // QuestDB's
	Pprof    string
	Progress Progress
}

// maxHostHours bounds the data, which is held in memory together with its encoding: 36 million rows.
const maxHostHours = 100_000

func (o TimeseriesOptions) withDefaults() TimeseriesOptions {
	o.Hosts, o.Hours, o.Queries = cmp.Or(o.Hosts, 100), cmp.Or(o.Hours, 72), cmp.Or(o.Queries, 30)
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	return o
}

// Validate gives every fault of the options.
func (o TimeseriesOptions) Validate() (err error) {
	if o = o.withDefaults(); o.Hosts < 8 || o.Hours < 13 || o.Hosts > maxHostHours/o.Hours {
		err = errs.New(errs.Invalid, "the queries need at least 8 hosts and 13 hours, and hosts times hours may be at most %d", maxHostHours)
	}
	if o.Queries < 0 {
		err = errors.Join(err, errs.New(errs.Invalid, "the number of queries cannot be negative"))
	}
	return err
}

// cpuTarget is a server that is measured.
type cpuTarget struct {
	name      string
	conn      *pgx.Conn
	memory    *memory
	schema    []string
	appendRow func([]byte, int, []string) []byte
	write     func(ctx context.Context, batch []byte) error
	text      func(cpuQuery) string
}

// cpuRun is one run of the bench.
type cpuRun struct {
	TimeseriesOptions
	data   *cpuData
	result *Result
}

// Timeseries loads TSBS's cpu-only data and runs its query types, first against this server and then against QuestDB. QuestDB's
// threads spin while they wait, so the two never run at the same time. The top level has the load's rate and, of the query
// types, the geometric means.
func Timeseries(ctx context.Context, o TimeseriesOptions) (_ *Result, err error) {
	if o = o.withDefaults(); !o.NoPeer {
		if o.Jar, err = findQuestDB(o.Jar); err != nil {
			return nil, err
		}
	}
	dir, err := os.MkdirTemp("", "miracledb-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	r := &Result{Bench: "timeseries"}
	run := &cpuRun{o, generateCPU(o.Hosts, o.Hours), r}
	if r.Figures, r.Cases, err = run.ours(ctx, filepath.Join(dir, "ours")); err != nil || o.NoPeer {
		return r, err
	}
	peer, cases, err := run.peer(ctx, filepath.Join(dir, "questdb"))
	if err != nil {
		return r, err
	}
	r.Peer, r.Ratio = &peer, round(r.P50/peer.P50)
	for i := range cases {
		c := &r.Cases[i]
		c.Peer = &cases[i].Figures
		c.Ratio = round(cmp.Or(c.P50, c.Seconds) / cmp.Or(c.Peer.P50, c.Peer.Seconds))
	}
	return r, nil
}

func (r *cpuRun) ours(ctx context.Context, dir string) (Figures, []Case, error) {
	s, _, err := startServer(ctx, dir, r.Pprof)
	if err != nil {
		return Figures{}, nil, err
	}
	defer s.kill()
	conn, err := s.connect(ctx)
	if err != nil {
		return Figures{}, nil, err
	}
	storage := ", PRIMARY KEY (hostname, ts))"
	if r.Stream {
		storage = ") WITH (append_only)"
	}
	return r.measure(ctx, cpuTarget{name: "MiracleDB", conn: conn, memory: s.memory, appendRow: appendCopyRow,
		schema: []string{"SET TIME ZONE 'UTC'", "CREATE TABLE tags (" + listOf("%s text", cpuTags) + ", PRIMARY KEY (hostname))",
			"CREATE TABLE cpu (ts timestamptz NOT NULL, hostname text NOT NULL, " + listOf("%s float8", cpuMetrics) + storage},
		text: func(q cpuQuery) string { return q.ours },
		write: func(ctx context.Context, batch []byte) error {
			_, err := conn.PgConn().CopyFrom(ctx, bytes.NewReader(batch), "COPY cpu FROM STDIN")
			return err
		}})
}

func (r *cpuRun) peer(ctx context.Context, dir string) (Figures, []Case, error) {
	q, err := startQuestDB(r.Jar, dir)
	if err != nil {
		return Figures{}, nil, err
	}
	defer q.close()
	conn, err := q.connect(ctx)
	if err != nil {
		return Figures{}, nil, err
	}
	return r.measure(ctx, cpuTarget{name: "QuestDB", conn: conn, memory: q.memory, appendRow: appendLineProtocol, write: q.write,
		schema: []string{"CREATE TABLE tags (" + listOf("%s symbol", cpuTags) + ")",
			"CREATE TABLE cpu (ts timestamp, hostname symbol, " + listOf("%s double", cpuMetrics) + ") timestamp(ts) PARTITION BY DAY WAL"},
		text: func(q cpuQuery) string { return q.questDB }})
}

// measure loads a target and asks it the queries, which are the same for all targets. It closes the connection.
func (r *cpuRun) measure(ctx context.Context, t cpuTarget) (all Figures, cases []Case, err error) {
	defer func() { _ = t.conn.Close(ctx) }() // the server is killed next
	if all, err = r.load(ctx, t); err != nil {
		return all, nil, err
	}
	cases = []Case{{Name: "load", Figures: all}}
	rng := rand.New(rand.NewPCG(123, 1))
	var medians, slowest []float64
	var wrong error
	for i, typ := range cpuQueryTypes {
		r.Progress(t.name+": "+typ.name, int64(i), int64(len(cpuQueryTypes)))
		var times []time.Duration
		cpu := processorTime(t.memory.pid)
		for range 2 * r.Queries {
			q := typ.query(r.data.choose(rng, typ.metrics, typ.hosts, typ.hours))
			began := time.Now()
			got, err := answerRows(ctx, t.conn, t.text(q))
			times = append(times, time.Since(began))
			if err != nil {
				return all, cases, err
			}
			if err := q.verify(got); err != nil && wrong == nil {
				wrong = fmt.Errorf("%s: %w", t.text(q), err)
			}
		}
		times = times[r.Queries:]
		f := Figures{QPS: round(1 / median(times).Seconds()), P50: milliseconds(median(times)), P99: milliseconds(quantile(times, 0.99)),
			CPU: seconds(processorTime(t.memory.pid) - cpu)}
		cases, medians, slowest = append(cases, Case{Name: typ.name, Figures: f}), append(medians, f.P50), append(slowest, f.P99)
	}
	r.result.check("every answer of "+t.name+" is right", wrong)
	all.P50, all.P99, all.PeakRSS = round(geometricMean(medians)), round(geometricMean(slowest)), t.memory.peakMiB()
	return all, cases, nil
}

// load measures from the first batch until a query counts all rows.
func (r *cpuRun) load(ctx context.Context, t cpuTarget) (Figures, error) {
	for _, statement := range append(t.schema, r.data.insertTags()) {
		if _, err := t.conn.PgConn().Exec(ctx, statement).ReadAll(); err != nil {
			return Figures{}, err
		}
	}
	batches := r.data.batches(t.appendRow)
	began, cpu := time.Now(), processorTime(t.memory.pid)
	for i, batch := range batches {
		r.Progress(t.name+": load", int64(i), int64(len(batches)))
		if err := t.write(ctx, batch); err != nil {
			return Figures{}, err
		}
	}
	for sent := time.Now(); time.Since(sent) < readyTimeout; time.Sleep(10 * time.Millisecond) {
		count, err := answerRows(ctx, t.conn, "SELECT count(*) FROM cpu")
		if err != nil {
			return Figures{}, err
		}
		if took := time.Since(began); count[0][0] == strconv.Itoa(len(r.data.readings)) {
			metrics := float64(len(r.data.readings) * len(cpuMetrics))
			return Figures{Seconds: seconds(took), EventsPerSecond: round(metrics / took.Seconds()), CPU: seconds(processorTime(t.memory.pid) - cpu)}, nil
		}
	}
	return Figures{}, errs.New(errs.Internal, "%s does not count the %d rows that it was sent", t.name, len(r.data.readings))
}
