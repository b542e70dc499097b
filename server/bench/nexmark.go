package bench

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/state"
)

// NexmarkOptions are those of Nexmark.
type NexmarkOptions struct {
	ServerOptions
	// Events is their number; 0: five million for the part server alone, otherwise a million.
	Events int
	// Runs is how often each query is measured; 0: 1. A first run warms up the engine and Flink.
	Runs int
	// Queries are names such as q4, Parts are of engine, flink and server; none: all. The part pipeline runs alone.
	Queries, Parts []string
	// FlinkJars is Flink's class path, DIR/*; "": where this project's tests install it.
	FlinkJars string
	// Pprof is where the server answers the profiler, HOST:PORT; "": nowhere.
	Pprof    string
	Progress Progress
}

// maxNexmarkEvents fit into the 6 GiB of Flink's heap beside its state.
const maxNexmarkEvents = 5_000_000

// Validate gives every fault at once.
func (o NexmarkOptions) Validate() error {
	var names []string
	for _, q := range nexmarkQueries() {
		names = append(names, q.name)
	}
	faults := []error{checkChoices("--queries", o.Queries, names...), checkChoices("--parts", o.Parts, "engine", "flink", "server", pipelinePart),
		o.validateRequests()}
	if slices.Contains(o.Parts, pipelinePart) && (len(o.Parts) > 1 || o.Against != "") {
		faults = append(faults, errs.New(errs.Invalid, "the part %s takes no other part and no --against", pipelinePart))
	}
	if o.Events != 0 && (o.Events < epochEvents || o.Events > maxNexmarkEvents) {
		faults = append(faults, errs.New(errs.Invalid, "--events is %d: give %d to %d", o.Events, epochEvents, maxNexmarkEvents))
	}
	if o.Runs < 0 {
		faults = append(faults, errs.New(errs.Invalid, "--runs is %d", o.Runs))
	}
	return errors.Join(faults...)
}

// nexmarkRun is one run of Nexmark.
type nexmarkRun struct {
	o        NexmarkOptions
	dir      string
	engine   *engine
	ticks    []tick
	values   events  // as JSON
	tables   []uint8 // the index of the table of each value
	duck     *duckDB
	flink    *flink         // nil: not asked for
	pipeline *flinkPipeline // likewise
	result   Result
	// The rates of the queries: in the engine, in the engine where Flink ran them too, in Flink, and end to end.
	inEngine, besideFlink, inFlink, endToEnd []float64
	// The CPU time per event end to end, of this program and of the program Against.
	costs, peerCosts []float64
}

// Nexmark runs each query alone as a live view: in the engine beside Flink SQL, both from rows in memory into a sink that
// encodes and hashes each change, and end to end through a server's Kafka port. Every answer is compared with DuckDB's.
func Nexmark(ctx context.Context, o NexmarkOptions) (_ *Result, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	var pipeline *flinkPipeline
	if slices.Contains(o.Parts, pipelinePart) {
		pipeline, o.Parts = &flinkPipeline{}, []string{"server"}
	}
	if slices.Equal(o.Parts, []string{"server"}) {
		o.Events = cmp.Or(o.Events, steadyEvents)
	}
	o.Events, o.Runs = cmp.Or(o.Events, 1_000_000), cmp.Or(o.Runs, 1)
	if o.Progress == nil {
		o.Progress = func(string, int64, int64) {}
	}
	r := &nexmarkRun{o: o, pipeline: pipeline, result: Result{Bench: "nexmark"}}
	if r.dir, err = os.MkdirTemp("", "miracledb-bench-"); err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(r.dir) }()
	if r.duck, err = startDuckDB(ctx, o.Progress); err != nil {
		return nil, err
	}
	defer r.duck.close()
	if chosen(o.Parts, "flink") {
		if r.flink, err = startFlink(ctx, o.FlinkJars, r.dir, "-Xms6g", "-Xmx6g"); err != nil {
			return nil, err
		}
		defer r.flink.close()
	}
	if err := r.prepare(); err != nil {
		return nil, err
	}
	if pipeline != nil {
		defer pipeline.close()
		if err := pipeline.start(ctx, r); err != nil {
			return nil, err
		}
	}
	queries := slices.DeleteFunc(nexmarkQueries(), func(q nexmarkQuery) bool { return !chosen(o.Queries, q.name) || pipeline != nil && !q.inFlinkSuite() })
	for i, q := range queries {
		o.Progress(q.name, int64(i), int64(len(queries)))
		want, err := r.batchAnswer(q)
		if err == nil && (chosen(o.Parts, "engine") || r.flink != nil) {
			err = r.measureEngine(ctx, q, want)
		}
		if err == nil && chosen(o.Parts, "server") {
			err = r.measureServer(ctx, q, want)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", q.name, err)
		}
	}
	r.summarize()
	return &r.result, nil
}

// prepare generates the events and gives them to the peers as files.
func (r *nexmarkRun) prepare() (err error) {
	r.o.Progress("generating events", 0, 0)
	if r.engine, err = newEngine(nexmarkSchema); err != nil {
		return err
	}
	r.ticks = generateNexmark(r.engine.tables, r.o.Events)
	for i, t := range r.engine.tables {
		var text []byte
		for _, changes := range r.ticks {
			for k := range changes[t.id].Len() {
				text = append(appendLine(text, changes[t.id], k, t.schema), '\n')
			}
		}
		path, create := filepath.Join(r.dir, t.name+".tsv"), strings.Split(nexmarkSchema, "\n")[i]
		if err = os.WriteFile(path, text, 0o644); err == nil {
			_, _, err = r.duck.query(duckDialect.translate(create) + "; COPY " + t.name + " FROM " + duckLines(path))
		}
		if err == nil && r.flink != nil {
			_, _, err = r.flink.run(flinkDialect.translate(create))
		}
		if err != nil {
			return err
		}
	}
	if chosen(r.o.Parts, "server") {
		r.encodeRecords()
	}
	if !chosen(r.o.Parts, "engine") && r.flink == nil {
		r.ticks = nil
	}
	return nil
}

// duckLines names a file of appendLine's lines in DuckDB's COPY.
func duckLines(path string) string {
	return "'" + strings.ReplaceAll(path, "'", "''") + "' (FORMAT csv, DELIMITER '\t', HEADER false, QUOTE '')"
}

func (r *nexmarkRun) encodeRecords() {
	for _, changes := range r.ticks {
		for i, t := range r.engine.tables {
			for _, event := range row.AppendRecord(nil, changes[t.id].Rows, t.schema) {
				r.values.addValue(func(b []byte) []byte { return appendEvent(b, event, t.schema) })
				r.tables = append(r.tables, uint8(i))
			}
		}
	}
}

// appendEvent appends an event as a JSON object. The generator's texts need no escapes.
func appendEvent(b []byte, event row.Row, schema *row.Schema) []byte {
	for i, c := range schema.Columns {
		b = append(append(append(b, "{,"[min(i, 1)], '"'), c.Name...), `":`...)
		if c.Type.OID == row.Int8 {
			b = strconv.AppendInt(b, event[i].Int(), 10)
		} else {
			b = append(append(append(b, '"'), event[i].Text(c.Type)...), '"')
		}
	}
	return append(b, '}')
}

// digest stands for a multiset of rows: their number and the sum of their hashes.
type digest struct{ rows, sum int64 }

func (d *digest) add(line []byte, weight int64) { d.addHash(state.HashBytes(line), weight) }

func (d *digest) addHash(hash uint64, weight int64) {
	d.rows, d.sum = d.rows+weight, d.sum+weight*int64(hash)
}

func digestOfLines(text []byte) (d digest) {
	for line := range bytes.Lines(text) {
		d.add(line[:len(line)-1], 1)
	}
	return d
}

func (d digest) differs(want digest) error {
	if d == want {
		return nil
	}
	return fmt.Errorf("%d rows with hash %x, want %d with %x", d.rows, uint64(d.sum), want.rows, uint64(want.sum))
}

func (r *nexmarkRun) batchAnswer(q nexmarkQuery) (digest, error) {
	path := filepath.Join(r.dir, "answer.tsv")
	if _, _, err := r.duck.query("COPY (" + duckDialect.translate(q.sql) + ") TO " + duckLines(path)); err != nil {
		return digest{}, err
	}
	text, err := os.ReadFile(path)
	return digestOfLines(text), err
}

// runEngine steps a new circuit through all events. It gives the digest of the encoded rows, and adds their texts to a non-nil text.
func (r *nexmarkRun) runEngine(ctx context.Context, q nexmarkQuery, text *digest) (took elapsed, encoded digest, _ error) {
	v, err := r.engine.view(q.sql)
	if err != nil {
		return took, encoded, err
	}
	codec, err := state.NewCodec(v.Schema, 0)
	if err != nil {
		return took, encoded, err
	}
	const sinkRows = 1024 // stay in the processor's cache
	var rows state.Rows
	runtime.GC()
	took, err = v.step(ctx, func(d delta.Delta) {
		for from := 0; from < d.Len(); from += sinkRows {
			codec.Encode(d.Rows.Columns(), from, min(from+sinkRows, d.Len()), &rows)
			for i, hash := range rows.Hashes {
				encoded.addHash(hash, d.Weight(from+i))
			}
		}
		if text != nil {
			v.eachLine(d, text.add)
		}
	}, r.ticks...)
	return took, encoded, err
}

// measureEngine compares the first run with DuckDB, and the timed runs with the first.
func (r *nexmarkRun) measureEngine(ctx context.Context, q nexmarkQuery, want digest) error {
	var got digest
	_, first, err := r.runEngine(ctx, q, &got)
	if err != nil {
		return err
	}
	wrong := got.differs(want)
	var runs []elapsed
	for range r.o.Runs {
		took, again, err := r.runEngine(ctx, q, nil)
		if err != nil {
			return err
		}
		differsErr := again.differs(first)
		runs, wrong = append(runs, took), cmp.Or(wrong, differsErr)
	}
	r.result.checkCase("the engine's answers equal DuckDB's", q.name, wrong)
	c := Case{Name: q.name + ", engine", Figures: medianElapsed(runs).figures(r.o.Events)}
	r.inEngine = append(r.inEngine, c.EventsPerSecond)
	if r.flink != nil && q.inFlinkSuite() {
		if c.Peer, err = r.measureFlink(r.flink.run, q, want); err != nil {
			return err
		}
		c.Ratio = round(c.EventsPerSecond / c.Peer.EventsPerSecond)
		r.besideFlink, r.inFlink = append(r.besideFlink, c.EventsPerSecond), append(r.inFlink, c.Peer.EventsPerSecond)
	}
	r.result.Cases = append(r.result.Cases, c)
	return nil
}

func (r *nexmarkRun) measureFlink(run func(sql string) (elapsed, int64, error), q nexmarkQuery, want digest) (*Figures, error) {
	var runs []elapsed
	for range r.o.Runs + 1 {
		took, rows, err := run(flinkDialect.translate(q.sql))
		if err != nil {
			return nil, err
		}
		runs = append(runs, took)
		r.result.checkCase("Flink's answers have as many rows as DuckDB's", q.name, digest{rows: rows}.differs(digest{rows: want.rows}))
	}
	figures := medianElapsed(runs[1:]).figures(r.o.Events)
	return &figures, nil
}

// measureServer takes the time from the first produce until the view can be read with all events in it.
func (r *nexmarkRun) measureServer(ctx context.Context, q nexmarkQuery, want digest) error {
	statements := []string{nexmarkSchema, "CREATE MATERIALIZED VIEW answer AS " + q.sql}
	topicOf := func(i int) string { return r.engine.tables[r.tables[i]].name }
	c, err := r.o.compare(ctx, q.name+", end to end", r.o.Pprof, r.o.Runs, func(s *server, conn *pgx.Conn) (Figures, error) {
		f, err := s.measureProduce(ctx, conn, statements, "SELECT * FROM answer LIMIT 1", &r.values, topicOf)
		if err != nil {
			return f, err
		}
		var text bytes.Buffer
		_, err = conn.PgConn().CopyTo(ctx, &text, "COPY (SELECT * FROM answer) TO STDOUT (NULL '')")
		r.result.checkCase("the server's views equal DuckDB's answers", q.name, digestOfLines(text.Bytes()).differs(want))
		return f, err
	})
	if err == nil && r.pipeline != nil {
		if c.Peer, err = r.measureFlink(r.pipeline.run, q, want); err == nil {
			c.Peer.CPUPerEvent, c.Ratio = round(c.Peer.CPU*1e6/float64(r.values.count)), round(c.CPU/c.Peer.CPU)
		}
	}
	r.result.Cases, r.result.PeakRSS = append(r.result.Cases, c), max(r.result.PeakRSS, c.PeakRSS)
	r.endToEnd, r.costs = append(r.endToEnd, c.EventsPerSecond), append(r.costs, c.CPUPerEvent)
	if c.Peer != nil {
		r.peerCosts = append(r.peerCosts, c.Peer.CPUPerEvent)
	}
	return err
}

// summarize adds the geometric means. The result's own figures are the last of them.
func (r *nexmarkRun) summarize() {
	add := func(name string, rates, peer []float64) {
		if len(rates) == 0 {
			return
		}
		c := Case{Name: "geometric mean, " + name, Figures: Figures{EventsPerSecond: round(geometricMean(rates))}}
		if rate := geometricMean(peer); rate > 0 {
			c.Peer, c.Ratio = &Figures{EventsPerSecond: round(rate), Seconds: round(float64(r.o.Events) / rate)}, round(c.EventsPerSecond/rate)
		}
		c.Seconds = round(float64(r.o.Events) / c.EventsPerSecond)
		r.result.Cases = append(r.result.Cases, c)
		r.result.EventsPerSecond, r.result.Seconds, r.result.Peer, r.result.Ratio = c.EventsPerSecond, c.Seconds, c.Peer, c.Ratio
	}
	add("end to end", r.endToEnd, nil)
	if cost := geometricMean(r.costs); cost > 0 {
		c := &r.result.Cases[len(r.result.Cases)-1]
		c.CPUPerEvent = round(cost)
		if peer := geometricMean(r.peerCosts); peer > 0 {
			c.Peer, c.Ratio = &Figures{CPUPerEvent: round(peer)}, round(cost/peer)
		}
	}
	add("engine", r.inEngine, nil)
	add("engine, Flink's queries", r.besideFlink, r.inFlink)
}
