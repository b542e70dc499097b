package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
)

// TPCHOptions are those of TPCH.
type TPCHOptions struct {
	// Scale is TPC-H's scale factor; 0: 1.
	Scale float64
	// Runs is how often each side runs each query once the column cache is filled; 0: 3.
	Runs int
	// Pprof is where the server answers the profiler, HOST:PORT; "": nowhere.
	Pprof    string
	Progress Progress
}

// minTPCHScale is the least scale factor: below it, the generator repeats keys of partsupp.
const minTPCHScale = 0.01

// Validate gives every fault at once.
func (o TPCHOptions) Validate() error {
	var faults []error
	if o.Scale != 0 && !(o.Scale >= minTPCHScale) {
		faults = append(faults, errs.New(errs.Invalid, "--sf is %v: the least scale factor is %v", o.Scale, minTPCHScale))
	}
	if o.Runs < 0 {
		faults = append(faults, errs.New(errs.Invalid, "--runs is %d", o.Runs))
	}
	return errors.Join(faults...)
}

// tpchRun is one run of TPCH.
type tpchRun struct {
	o    TPCHOptions
	conn *pgx.Conn
	// onParquet reads the generator's Parquet files; onTables has loaded them into its own tables in memory.
	onParquet, onTables *duckDB
	result              Result
}

// TPCH loads TPC-H's tables by COPY and times the 22 queries beside DuckDB on Parquet files and DuckDB on its own tables.
// Every answer is compared with DuckDB's. The result's ratio is the geometric mean against DuckDB on Parquet.
func TPCH(ctx context.Context, o TPCHOptions) (*Result, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Scale, o.Runs = cmp.Or(o.Scale, 1), cmp.Or(o.Runs, 3)
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	r := &tpchRun{o: o, result: Result{Bench: "tpch"}}
	data, err := generateTPCH(ctx, o.Scale, o.Progress)
	if err != nil {
		return nil, err
	}
	if r.onParquet, err = startDuckDB(ctx, o.Progress); err != nil {
		return nil, err
	}
	defer r.onParquet.close()
	if r.onTables, err = startDuckDB(ctx, o.Progress); err != nil {
		return nil, err
	}
	defer r.onTables.close()
	dir, err := os.MkdirTemp("", "miracledb-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	s, _, err := startServer(ctx, filepath.Join(dir, "data"), o.Pprof)
	if err != nil {
		return nil, err
	}
	defer s.kill()
	if err = r.load(ctx, s, data); err == nil {
		defer func() { _ = r.conn.Close(ctx) }()
		err = r.measure(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("%w\nthe server's last output: %s", err, s.output.String())
	}
	r.result.PeakRSS = s.memory.peakMiB()
	return &r.result, nil
}

// load fills all three sides. The server is restarted afterwards, so that the queries find its rows on disk, its caches
// empty, and no work of the load left over.
func (r *tpchRun) load(ctx context.Context, s *server, data tpchData) error {
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	if err = data.load(ctx, conn, r.o.Progress); err == nil {
		_, err = answerRows(ctx, conn, "SELECT count(*) FROM lineitem") // waits for the column store
	}
	if err := errors.Join(err, conn.Close(ctx), s.stop()); err != nil {
		return err
	}
	s.memory = nil // the peak is that of the queries
	if _, err := s.start(ctx); err != nil {
		return err
	}
	r.o.Progress("loading DuckDB", 0, 0)
	if err := errors.Join(data.loadDuckDB(r.onParquet, "VIEW"), data.loadDuckDB(r.onTables, "TABLE")); err != nil {
		return err
	}
	r.conn, err = s.connect(ctx)
	return err
}

// tpchTimes are the times of one query on each side, by run.
type tpchTimes struct{ ours, onParquet, onTables []time.Duration }

// measure runs all queries in rounds, the three sides in turn.
func (r *tpchRun) measure(ctx context.Context) error {
	queries := tpchQueries()
	times := make([]tpchTimes, len(queries))
	var wrong []error
	for run := range earlyRounds + r.o.Runs {
		if run == earlyRounds {
			if err := r.warm(ctx, queries); err != nil {
				return err
			}
		}
		for i, q := range queries {
			r.o.Progress("queries", int64(run*len(queries)+i), int64((earlyRounds+r.o.Runs)*len(queries)))
			want, onParquet, err := r.onParquet.query(q.sql)
			if err != nil {
				return err
			}
			_, onTables, err := r.onTables.query(q.sql)
			if err != nil {
				return err
			}
			began := time.Now()
			got, err := answerRows(ctx, r.conn, q.sql)
			if err != nil {
				return err
			}
			t := &times[i]
			t.ours, t.onParquet, t.onTables = append(t.ours, time.Since(began)), append(t.onParquet, onParquet), append(t.onTables, onTables)
			if err := q.same(got, want); err != nil {
				wrong = append(wrong, fmt.Errorf("%s, run %d: %w", q.name, run, err))
			}
		}
	}
	r.result.check("all 22 answers equal DuckDB's in every run", errors.Join(wrong...))
	r.report(queries, times)
	return nil
}

// earlyRounds are timed after the restart. In warmRounds all queries then run untimed: the server caches a column only after repeated reads.
const earlyRounds, warmRounds = 3, 5

func (r *tpchRun) warm(ctx context.Context, queries []tpchQuery) error {
	for i := range warmRounds * len(queries) {
		r.o.Progress("filling the column cache", int64(i), int64(warmRounds*len(queries)))
		if _, err := answerRows(ctx, r.conn, queries[i%len(queries)].sql); err != nil {
			return err
		}
	}
	return nil
}

func (r *tpchRun) report(queries []tpchQuery, times []tpchTimes) {
	compared := func(name string, ours, peer time.Duration) Case {
		return Case{Name: name, Figures: Figures{Seconds: seconds(ours)}, Peer: &Figures{Seconds: seconds(peer)}, Ratio: round(ours.Seconds() / peer.Seconds())}
	}
	var first, firstOnParquet, ours, onParquet, onTables time.Duration
	var ratios []float64
	for i, t := range times {
		o, p, n := median(t.ours[earlyRounds:]), median(t.onParquet[earlyRounds:]), median(t.onTables[earlyRounds:])
		first, firstOnParquet = first+t.ours[0], firstOnParquet+t.onParquet[0]
		ours, onParquet, onTables = ours+o, onParquet+p, onTables+n
		ratios = append(ratios, o.Seconds()/p.Seconds())
		r.result.Cases = append(r.result.Cases, compared(queries[i].name+", peer on Parquet", o, p), compared(queries[i].name+", peer on its tables", o, n))
	}
	early := func(side func(tpchTimes) []time.Duration) time.Duration {
		var best []float64
		for _, t := range times {
			best = append(best, float64(slices.Min(side(t)[:earlyRounds])))
		}
		return time.Duration(geometricMean(best))
	}
	const best = "geometric mean of the best of three first runs"
	oursEarly := early(func(t tpchTimes) []time.Duration { return t.ours })
	r.result.Cases = append(r.result.Cases, compared(best+", peer on Parquet", oursEarly, early(func(t tpchTimes) []time.Duration { return t.onParquet })),
		compared(best+", peer on its tables", oursEarly, early(func(t tpchTimes) []time.Duration { return t.onTables })))
	r.result.Cases = append(r.result.Cases, compared("sum of first runs, peer on Parquet", first, firstOnParquet),
		compared("sum, peer on Parquet", ours, onParquet), compared("sum, peer on its tables", ours, onTables))
	r.result.Seconds, r.result.Ratio = seconds(ours), round(geometricMean(ratios))
	r.result.Peer = &Figures{Seconds: seconds(onParquet), PeakRSS: r.onParquet.peakMiB}
}
