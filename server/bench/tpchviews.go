package bench

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/ivm"
)

// TPCHViewsOptions are those of TPCHViews. Runs is the number of timed refreshes, and Scale 0 is 0.1.
type TPCHViewsOptions struct {
	TPCHOptions
	// Parts are of engine and server; none: both.
	Parts []string
}

// orderSlices divides the orders by the remainder of their key; it is a prime because the keys come in runs of 8 in 32.
// Refresh i deletes slice i with its line items and inserts slice i-1 again: 0.1 % of both tables change. Refresh 0 only
// deletes, and is not timed.
const orderSlices = 1999

// refreshedTables are the tables that change, with their first column.
var refreshedTables = map[string]string{"orders": "o_orderkey", "lineitem": "l_orderkey"}

// Validate gives every fault at once.
func (o TPCHViewsOptions) Validate() error {
	faults := []error{o.TPCHOptions.Validate(), checkChoices("--parts", o.Parts, "engine", "server")}
	if o.Runs >= orderSlices {
		faults = append(faults, errs.New(errs.Invalid, "--runs is %d: there are orders for %d", o.Runs, orderSlices-1))
	}
	return errors.Join(faults...)
}

// tpchViewsRun is one run of TPCHViews.
type tpchViewsRun struct {
	o         TPCHViewsOptions
	data      tpchData
	engine    *engine
	load      []tick
	refreshes []tick
	// DuckDB's answers and times after each refresh, by query.
	want       map[string][][][]string
	recomputed map[string][]time.Duration
	result     Result
}

// TPCHViews keeps TPC-H's 22 queries as live views while 0.1 % of the orders and line items change, beside DuckDB running them
// again on its own tables: each view alone in the engine, then all in one server. A ratio is DuckDB's time to ours.
func TPCHViews(ctx context.Context, o TPCHViewsOptions) (_ *Result, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Scale, o.Runs = cmp.Or(o.Scale, 0.1), cmp.Or(o.Runs, 3)
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	r := &tpchViewsRun{o: o, result: Result{Bench: "tpch-views"}, want: map[string][][][]string{}, recomputed: map[string][]time.Duration{}}
	if r.data, err = generateTPCH(ctx, o.Scale, o.Progress); err != nil {
		return nil, err
	}
	if r.engine, err = newEngine(tpchSchema()); err != nil {
		return nil, err
	}
	for range o.Runs + 1 {
		r.refreshes = append(r.refreshes, tick{})
	}
	for _, t := range r.engine.tables {
		o.Progress("reading "+t.name, 0, 0)
		if err := r.read(t); err != nil {
			return nil, err
		}
	}
	if err = r.recompute(ctx); err == nil && chosen(o.Parts, "engine") {
		err = r.measureEngine(ctx)
	}
	r.load = nil
	if err == nil && chosen(o.Parts, "server") {
		err = onFreshServer(ctx, o.Pprof, func(s *server, conn *pgx.Conn) error { return r.measureServer(ctx, s, conn) })
	}
	if err != nil {
		return nil, err
	}
	return &r.result, nil
}

// read adds a table's rows to load and its changes to refreshes.
func (r *tpchViewsRun) read(t engineTable) error {
	file, err := os.Open(r.data.csv(t.name))
	if err != nil {
		return err
	}
	defer file.Close()
	lines := csv.NewReader(bufio.NewReaderSize(file, 1<<20))
	lines.ReuseRecord = true
	b, values := row.NewBuilder(nil, t.schema), make(row.Row, len(t.schema.Columns))
	flush := func() { r.load = append(r.load, tick{t.id: {Relation: t.id, Rows: b.NewRecord()}}) }
	bySlice := map[int][]row.Row{}
	if _, err := lines.Read(); err != nil { // the header
		return err
	}
	for {
		fields, err := lines.Read()
		if err == io.EOF {
			break
		}
		for i := 0; err == nil && i < len(values); i++ {
			values[i], err = row.ParseText(t.schema.Columns[i].Type, fields[i])
		}
		if err != nil {
			return err
		}
		if slice := int(values[0].Int() % orderSlices); slice <= r.o.Runs && refreshedTables[t.name] != "" {
			bySlice[slice] = append(bySlice[slice], slices.Clone(values))
		}
		b.AppendRow(values)
		if b.Len() == tickRows {
			flush()
		}
	}
	flush()
	for i, refresh := range r.refreshes {
		for _, changed := range slices.Concat(bySlice[i], bySlice[i-1]) {
			b.AppendRow(changed)
		}
		weights := append(slices.Repeat([]int64{-1}, len(bySlice[i])), slices.Repeat([]int64{1}, len(bySlice[i-1]))...)
		refresh[t.id] = delta.Delta{Relation: t.id, Rows: b.NewRecord(), Weights: weights}
	}
	return nil
}

// recompute has DuckDB answer all queries after each refresh. Its time is that of the queries alone.
func (r *tpchViewsRun) recompute(ctx context.Context) error {
	duck, err := startDuckDB(ctx, r.o.Progress)
	if err != nil {
		return err
	}
	defer duck.close()
	if err := r.data.loadDuckDB(duck, "TABLE"); err != nil {
		return err
	}
	for i := range r.refreshes {
		r.o.Progress("DuckDB", int64(i), int64(len(r.refreshes)))
		for table, key := range refreshedTables {
			if _, _, err := duck.query(fmt.Sprintf(`CREATE TABLE IF NOT EXISTS gone_%[1]s AS FROM %[1]s LIMIT 0; INSERT INTO %[1]s FROM gone_%[1]s;
				CREATE OR REPLACE TABLE gone_%[1]s AS FROM %[1]s WHERE %[2]s; DELETE FROM %[1]s WHERE %[2]s`, table, fmt.Sprint(key, " % ", orderSlices, " = ", i))); err != nil {
				return err
			}
		}
		for _, q := range tpchQueries() {
			rows, took, err := duck.query(q.sql)
			if err := cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			r.want[q.name], r.recomputed[q.name] = append(r.want[q.name], rows), append(r.recomputed[q.name], took)
		}
	}
	return nil
}

// compare adds a case of our time for a refresh against DuckDB's for some queries.
func (r *tpchViewsRun) compare(name string, ours time.Duration, queries ...tpchQuery) Case {
	var peer time.Duration
	for _, q := range queries {
		peer += median(r.recomputed[q.name][1:])
	}
	c := Case{Name: name, Figures: Figures{Seconds: seconds(ours), P50: milliseconds(ours)},
		Peer: &Figures{Seconds: seconds(peer), P50: milliseconds(peer)}, Ratio: round(peer.Seconds() / ours.Seconds())}
	r.result.Cases = append(r.result.Cases, c)
	return c
}

func (r *tpchViewsRun) measureEngine(ctx context.Context) error {
	var sum time.Duration
	var ratios []float64
	queries := tpchQueries()
	for i, q := range queries {
		r.o.Progress("engine", int64(i), int64(len(queries)))
		took, err := r.follow(ctx, q)
		if err != nil {
			return fmt.Errorf("%s: %w", q.name, err)
		}
		sum += took
		// Three queries read no table that changes: their ratios would only inflate the mean.
		if c := r.compare(q.name+", engine", took, q); strings.Contains(q.sql, "lineitem") || strings.Contains(q.sql, "orders") {
			ratios = append(ratios, c.Ratio)
		}
	}
	c := r.compare("sum, engine", sum, queries...)
	r.result.Figures, r.result.Peer, r.result.Ratio = c.Figures, c.Peer, round(geometricMean(ratios))
	r.result.Cases = append(r.result.Cases, Case{Name: "geometric mean of those that change, engine", Ratio: r.result.Ratio})
	return nil
}

// follow loads one view and gives its median time for a refresh.
func (r *tpchViewsRun) follow(ctx context.Context, q tpchQuery) (time.Duration, error) {
	v, err := r.engine.view(q.sql)
	if err != nil {
		return 0, err
	}
	if v.Class != ivm.Incremental {
		err = fmt.Errorf("%s: %s", v.Class, v.Reason)
	}
	r.result.checkCase("all 22 views are incremental", q.name, err)
	counts := map[string]int64{}
	sink := func(d delta.Delta) { v.eachLine(d, func(line []byte, weight int64) { counts[string(line)] += weight }) }
	if _, err := v.step(ctx, sink, r.load...); err != nil {
		return 0, err
	}
	runtime.GC()
	var times []time.Duration
	for i, refresh := range r.refreshes {
		took, err := v.step(ctx, sink, refresh)
		if err != nil {
			return 0, err
		}
		var got [][]string
		for line, n := range counts {
			for range max(n, -n) { // a negative count shows as a row that is not wanted
				got = append(got, strings.Split(line, "\t"))
			}
		}
		r.result.checkCase("the engine's answers equal DuckDB's after every refresh", q.name, q.same(got, r.want[q.name][i]))
		times = append(times, took.wall)
	}
	return median(times[1:]), nil
}

// measureServer times each refresh from its COMMIT until the 22 views, which move together, can be read.
func (r *tpchViewsRun) measureServer(ctx context.Context, s *server, conn *pgx.Conn) error {
	if err := r.data.load(ctx, conn, r.o.Progress); err != nil {
		return err
	}
	queries := tpchQueries()
	for i, q := range queries {
		r.o.Progress("creating views", int64(i), int64(len(queries)))
		if _, err := answerRows(ctx, conn, "CREATE MATERIALIZED VIEW "+q.name+" AS "+q.sql); err != nil {
			return err
		}
	}
	var times []time.Duration
	for i, refresh := range r.refreshes {
		if err := r.write(ctx, conn, refresh); err != nil {
			return err
		}
		began := time.Now()
		if _, err := answerRows(ctx, conn, "COMMIT; SELECT * FROM q01"); err != nil {
			return err
		}
		times = append(times, time.Since(began))
		for _, q := range queries {
			got, err := answerRows(ctx, conn, "SELECT * FROM "+q.name)
			if err != nil {
				return err
			}
			r.result.checkCase("the server's views equal DuckDB's answers after every refresh", q.name, q.same(got, r.want[q.name][i]))
		}
	}
	if c := r.compare("all 22, from COMMIT in a server", median(times[1:]), queries...); r.result.Peer == nil {
		r.result.Figures, r.result.Peer, r.result.Ratio = c.Figures, c.Peer, c.Ratio
	}
	r.result.PeakRSS = s.memory.peakMiB()
	return nil
}

// write begins a transaction with the changes of a refresh.
func (r *tpchViewsRun) write(ctx context.Context, conn *pgx.Conn, refresh tick) error {
	if _, err := conn.Exec(ctx, "BEGIN"); err != nil {
		return err
	}
	for _, t := range r.engine.tables {
		d := refresh[t.id]
		if d.Len() == 0 {
			continue
		}
		var deleted []string
		var inserted []byte
		for i, weight := range d.Weights {
			if weight < 0 {
				deleted = append(deleted, strconv.FormatInt(row.PeekArrow(d.Rows.Column(0), i, t.schema.Columns[0].Type).Int(), 10))
			} else {
				inserted = append(appendLine(inserted, d, i, t.schema), '\n')
			}
		}
		if _, err := conn.Exec(ctx, fmt.Sprintf("DELETE FROM %s WHERE %s = ANY ('{%s}')", t.name, refreshedTables[t.name], strings.Join(deleted, ","))); err != nil {
			return err
		}
		if _, err := conn.PgConn().CopyFrom(ctx, bytes.NewReader(inserted), "COPY "+t.name+" FROM STDIN"); err != nil {
			return err
		}
	}
	return nil
}
