package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/errs"
)

// ShardsOptions are those of Shards; the zero value of each is the default.
type ShardsOptions struct {
	Records  int64  // default 2,000,000
	Jars     string // class path of Apache Kafka; default KafkaJars
	Progress Progress
}

// Validate returns every fault at once.
func (o ShardsOptions) Validate() error {
	if o.Records < 0 {
		return errs.New(errs.Invalid, "--records is negative")
	}
	return nil
}

const (
	shardUsers = 100_000
	// shardScans is how often the query over all rows runs, and smallQueries how often each small one does.
	shardScans, smallQueries = 5, 300
)

// shardSet is the processes of one sharded database.
type shardSet struct {
	nodes []*server
}

// startShards starts a node for each shard, such as "1/2", and returns when all are ready. Close it.
func startShards(ctx context.Context, dir, broker string, shards ...string) (*shardSet, error) {
	a, err := freeAddresses(3 * len(shards))
	if err != nil {
		return nil, err
	}
	set, name := &shardSet{}, fmt.Sprint("bench-", rand.Uint64())
	for i, shard := range shards {
		s := &server{dir: filepath.Join(dir, fmt.Sprint(name, "-", i+1)), kafka: broker, external: true, pg: a[3*i], http: a[3*i+1],
			flags: []string{"--brokers-name", name, "--cluster", a[3*i+2], "--shard", shard}}
		if _, err := s.start(ctx); err != nil {
			set.close()
			return nil, err
		}
		set.nodes = append(set.nodes, s)
		// A writer keeps its role when other nodes join, so this wait makes the first node the writer in every run.
		if err := until(ctx, "a writer", func() bool { return set.findWriter(ctx) != nil }); err != nil {
			set.close()
			return nil, err
		}
	}
	return set, nil
}

func (set *shardSet) close() {
	for _, s := range set.nodes {
		s.kill()
	}
}

// writer connects to the node that takes writes.
func (set *shardSet) writer(ctx context.Context) (conn *pgx.Conn, err error) {
	err = until(ctx, "a writer", func() bool {
		if s := set.findWriter(ctx); s != nil {
			conn, _ = s.connect(ctx)
		}
		return conn != nil
	})
	return conn, err
}

// findWriter returns the node that takes writes, or nil.
func (set *shardSet) findWriter(ctx context.Context) *server {
	for _, s := range set.nodes {
		if s.ask(ctx, http.MethodGet, "/readyz?leader", nil) == nil {
			return s
		}
	}
	return nil
}

// usage is what a node has used so far.
type usage struct {
	cpu        time.Duration
	read, disk int64
}

func (set *shardSet) usage() (all []usage) {
	for _, s := range set.nodes {
		u := usage{cpu: s.cpu()}
		if counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", s.cmd.Process.Pid)); err == nil {
			_, _ = fmt.Sscanf(string(counters), "rchar: %d", &u.read) // a kernel without it gives no figure
		}
		_ = filepath.WalkDir(s.dir, func(_ string, entry fs.DirEntry, err error) error { // files come and go
			if err == nil && entry.Type().IsRegular() {
				if info, err := entry.Info(); err == nil {
					u.disk += info.Size()
				}
			}
			return nil
		})
		all = append(all, u)
	}
	return all
}

type shardsBench struct {
	options     ShardsOptions
	dir, broker string
	result      *Result
	// alone are the figures of the run with one shard, by what they measure.
	alone   map[string]Figures
	flights shardFlights
}

// Shards gives 1, 2 and 4 shards the same records and queries, and measures what each node uses and how long small queries take.
func Shards(ctx context.Context, o ShardsOptions) (_ *Result, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Records = cmp.Or(o.Records, 2_000_000)
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	if o.Jars == "" {
		if o.Jars, err = KafkaJars(); err != nil {
			return nil, err
		}
	}
	b := &shardsBench{options: o, result: &Result{Bench: "shards"}, alone: map[string]Figures{}}
	if b.dir, err = os.MkdirTemp("", "miracledb-bench-"); err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(b.dir) }()
	if err := b.generateFlights(ctx); err != nil {
		return nil, err
	}
	o.Progress("starting Kafka", 0, 0)
	k, err := startKafka(ctx, o.Jars, b.dir)
	if err != nil {
		return nil, err
	}
	defer k.close()
	b.broker = k.address
	for _, count := range []int{1, 2, 4} {
		if err := b.run(ctx, count); err != nil {
			return b.result, fmt.Errorf("with %d shards: %w", count, err)
		}
	}
	return b.result, nil
}

func (b *shardsBench) run(ctx context.Context, count int) error {
	var shards []string
	for i := range count {
		shards = append(shards, fmt.Sprintf("%d/%d", i+1, count))
	}
	b.options.Progress(fmt.Sprintf("%d shards", count), 0, 0)
	err := b.withSet(ctx, shards, func(set *shardSet, conn *pgx.Conn) error { return b.runClicks(ctx, set, conn, shards) })
	if err != nil {
		return err
	}
	for _, byKey := range []bool{false, true} {
		err := b.withSet(ctx, shards, func(set *shardSet, conn *pgx.Conn) error { return b.runFlights(ctx, set, conn, shards, byKey) })
		if err != nil {
			return err
		}
	}
	return nil
}

// withSet calls fn with a new database and a connection to its writer.
func (b *shardsBench) withSet(ctx context.Context, shards []string, fn func(*shardSet, *pgx.Conn) error) error {
	set, err := startShards(ctx, b.dir, b.broker, shards...)
	if err != nil {
		return err
	}
	defer set.close()
	conn, err := set.writer(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	return fn(set, conn)
}

func (b *shardsBench) runClicks(ctx context.Context, set *shardSet, conn *pgx.Conn, shards []string) error {
	count := len(shards)
	stream := fmt.Sprint("clicks", count)
	if _, err := answerRows(ctx, conn, "CREATE TABLE "+stream+" (user_id int, url text, session text, cents int) WITH (append_only, partitions = 48, shard_key = 'user_id')"); err != nil {
		return err
	}
	if err := errors.Join(awaitAnswer(ctx, conn, "SELECT count(*) FROM "+stream, 0), b.define(ctx, conn, stream)); err != nil {
		return err
	}
	before := set.usage()
	if err := b.load(ctx, conn, stream); err != nil {
		return err
	}
	fetched := set.usage()
	for range shardScans {
		b.result.checkCase("scans and views count every record", shards[0], answers(ctx, conn, "SELECT count(*) FROM "+stream+" WHERE session || url <> ''", b.options.Records))
	}
	b.result.checkCase("scans and views count every record", shards[0], answers(ctx, conn, "SELECT sum(n) FROM by_user", b.options.Records))
	for i, after := range set.usage() {
		b.add("node "+shards[i], "CPU", Figures{CPU: seconds(after.cpu - before[i].cpu)})
		b.add("node "+shards[i], "fetched", Figures{MiB: round(float64(fetched[i].read-before[i].read) / (1 << 20))})
		b.add("node "+shards[i], "disk", Figures{MiB: round(float64(after.disk-before[i].disk) / (1 << 20))})
	}
	return b.latencies(ctx, conn, count)
}

func (b *shardsBench) define(ctx context.Context, conn *pgx.Conn, stream string) error {
	_, err := answerRows(ctx, conn, "CREATE MATERIALIZED VIEW by_user AS SELECT user_id, count(*) AS n, sum(cents) FROM "+stream+" GROUP BY 1;"+
		"CREATE MATERIALIZED VIEW total AS SELECT count(*) AS n FROM "+stream)
	return err
}

// add reports a figure with its ratio to that of one shard.
func (b *shardsBench) add(of, what string, f Figures) {
	if _, known := b.alone[what]; !known {
		b.alone[what] = f
	}
	c, alone := Case{Name: of + ": " + what, Figures: f}, b.alone[what]
	if base := alone.CPU + alone.MiB + alone.P50; base > 0 { // one of them
		c.Ratio = round((f.CPU + f.MiB + f.P50) / base)
	}
	b.result.Cases = append(b.result.Cases, c)
}

// load produces the records, and waits until the views have them.
func (b *shardsBench) load(ctx context.Context, conn *pgx.Conn, stream string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.broker), kgo.DefaultProduceTopic(stream), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(20*time.Millisecond), kgo.MaxBufferedRecords(100_000))
	if err != nil {
		return err
	}
	defer client.Close()
	var failure atomic.Pointer[error]
	random := rand.New(rand.NewPCG(1, 0))
	for range b.options.Records {
		user := random.IntN(shardUsers)
		value := fmt.Appendf(nil, `{"user_id":%d,"url":"/products/%d","session":"%016x%016x","cents":%d}`, user, random.IntN(1000), random.Uint64(), random.Uint64(), random.IntN(10_000))
		client.Produce(ctx, &kgo.Record{Key: fmt.Append(nil, user), Value: value}, func(_ *kgo.Record, err error) {
			if err != nil {
				failure.Store(&err)
			}
		})
	}
	if err := client.Flush(ctx); err != nil {
		return err
	}
	if err := failure.Load(); err != nil {
		return *err
	}
	return awaitAnswer(ctx, conn, "SELECT n FROM total", b.options.Records)
}

// latencies times a read of one key, which is in any one shard, and a read of a view that every shard has a part of.
func (b *shardsBench) latencies(ctx context.Context, conn *pgx.Conn, count int) error {
	for _, q := range []struct{ name, sql string }{{"a read by key", "SELECT count(*) FROM by_user WHERE user_id = $1"}, {"a read of all shards", "SELECT n + $1 FROM total"}} {
		var took []time.Duration
		for i := range smallQueries {
			began, n := time.Now(), int64(0)
			if err := conn.QueryRow(ctx, q.sql, i).Scan(&n); err != nil {
				return err
			}
			took = append(took, time.Since(began))
		}
		b.add(fmt.Sprintf("%d shards", count), q.name, Figures{P50: milliseconds(median(took)), P99: milliseconds(quantile(took, 0.99))})
	}
	return nil
}

// answers fails unless a query gives one number.
func answers(ctx context.Context, conn *pgx.Conn, query string, want int64) error {
	rows, err := answerRows(ctx, conn, query)
	if err != nil {
		return err
	}
	return same(rows, [][]string{{fmt.Sprint(want)}}, 1)
}

func awaitAnswer(ctx context.Context, conn *pgx.Conn, query string, want int64) error {
	var last error
	err := until(ctx, query, func() bool {
		if last = answers(ctx, conn, query, want); last != nil {
			time.Sleep(200 * time.Millisecond) // the nodes' CPU is being measured
		}
		return last == nil
	})
	return errors.Join(err, last)
}
