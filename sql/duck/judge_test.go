package duck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// exhaustive runs every comparison in every storage. Otherwise comparisons take turns.
var exhaustive = os.Getenv("MIRACLEDB_CONFORMANCE") != ""

var testTime = time.Date(2024, 5, 6, 7, 8, 9, 0, time.UTC)

// judge compares DuckDB's answers over the samples with the row executor's.
type judge struct {
	*samples
	t       *testing.T
	engine  *Engine
	options bind.Options
	zones   []*time.Location
	// compared has the functions and the kinds of nodes and expressions for which DuckDB has returned the right rows.
	compared map[string]bool
	turns    int
	queries  int
}

func newJudge(t *testing.T) *judge {
	dir := t.TempDir()
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	j := &judge{samples: newSamples(t, dir), t: t, engine: start(t, Options{Directories: []string{dir}}), zones: []*time.Location{time.UTC, berlin}, compared: map[string]bool{}}
	j.options = bind.Options{Catalog: catalog.New(j.relation).Current(), As: auth.NewRoles(nil).Root()}
	for _, k := range j.kinds {
		j.options.ParamTypes = append(j.options.ParamTypes, k.typ)
	}
	j.fillCache()
	return j
}

// fillCache reads all columns until the engine has them in its cache.
func (j *judge) fillCache() {
	scan := Scan{}
	for i := range j.relation.Columns {
		scan.Columns = append(scan.Columns, i)
	}
	q := sqlText("select $$%s$$ like '%read_parquet%', max(columns(*)) from %s t", []Scan{scan, scan}, row.Bool)
	for deadline := time.Now().Add(time.Minute); ; {
		got, err := all(j.t.Context(), j.engine, q, &j.sources[inCache])
		if err != nil || time.Now().After(deadline) {
			j.t.Fatal("the samples are not cached:", err)
		}
		if got[0] == "f" {
			return
		}
	}
}

// turn reports whether a comparison runs that is one of n which take turns.
func (j *judge) turn(n int) bool {
	j.turns++
	return exhaustive || uint32(j.turns)*2654435761>>16%uint32(n) == 0
}

// inTurn returns the storages for the next comparison.
func (j *judge) inTurn() []storage {
	if j.turns++; exhaustive {
		return []storage{inMemory, inSegments, inCache}
	}
	return []storage{storage(uint32(j.turns) * 2654435761 >> 16 % uint32(storages))}
}

// query is a statement that both executors accept.
type query struct {
	sql        string
	zone       *time.Location
	plan       plan.Node
	byRows     *exec.Prepared
	translated *Translated
}

// prepare returns the query in each time zone that matters to it and in which DuckDB takes it. A statement that does not bind has none.
func (j *judge) prepare(sql string) (queries []*query) {
	list, err := parse.Parse(sql)
	if err != nil {
		j.t.Fatalf("%s: %v", sql, err)
	}
	st, _, err := bind.Analyze(list[0], j.options)
	if err != nil {
		return nil
	}
	n := optimize.BreakTies(optimize.Optimize(st.(*plan.Select).Query))
	for i, zone := range j.zones {
		if i > 0 && !strings.Contains(sql, "timestamptz") && !strings.Contains(sql, "with time zone") {
			break
		}
		q := &query{sql: sql, zone: zone, plan: n}
		ectx := j.context(q)
		if q.translated, err = Translate(FoldTimes(n, ectx), Context{Params: ectx.Params, Now: testTime, StatementTime: testTime, Location: zone}); err != nil {
			continue
		}
		if q.byRows, err = exec.Prepare(n); err != nil {
			j.t.Fatalf("%s: %v", sql, err)
		}
		queries = append(queries, q)
	}
	return queries
}

func (j *judge) context(q *query) *expr.Ctx {
	return &expr.Ctx{Params: make([]row.Value, len(j.kinds)), Now: testTime, StatementTime: testTime, Location: q.zone}
}

// heap is the row executor's source.
type heap struct {
	exec.Source
	rows []row.Row
}

func (h heap) Scan(context.Context, *exec.ScanRequest) (exec.Iterator, error) { return &h, nil }
func (h *heap) Close() error                                                  { return nil }

func (h *heap) Next() (rows []row.Row, _ error) {
	rows, h.rows = h.rows, nil
	return rows, nil
}

func (j *judge) byRows(q *query, ids ...int) ([]string, error) {
	var h heap
	for _, id := range ids {
		h.rows = append(h.rows, j.rows[id])
	}
	rows, err := q.byRows.All(j.t.Context(), h, j.context(q), exec.Options{})
	return lines(q, rows), err
}

func (j *judge) byEngine(q *query, in storage, ids ...int) ([]string, error) {
	j.queries++
	result, err := j.engine.Query(j.t.Context(), q.translated, slices.Repeat([]*Source{j.source(in, ids)}, len(q.translated.Relations)))
	if err != nil {
		return nil, err
	}
	defer result.Close()
	for out := []string(nil); ; {
		rows, err := result.Next()
		if errors.Is(err, io.EOF) {
			return out, nil
		} else if err != nil {
			return nil, err
		}
		out = append(out, lines(q, rows)...)
	}
}

func lines(q *query, rows []row.Row) (out []string) {
	for _, r := range rows {
		cells := make([]string, len(r))
		for i, c := range q.plan.Columns() {
			cells[i] = shown(c.Type, r[i])
		}
		out = append(out, strings.Join(cells, "|"))
	}
	return out
}

func (j *judge) fault(q *query, in storage, format string, args ...any) {
	j.t.Helper()
	j.t.Errorf("%s\n\tin %v, from %v: %.600s", q.sql, q.zone, in, fmt.Sprintf(format, args...))
}

// sameRows compares two results, and notes what the query has covered.
func (j *judge) sameRows(q *query, in storage, got, want []string, ordered bool) {
	if !ordered {
		got, want = slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))
	}
	if !slices.Equal(got, want) {
		at := 0
		for at < min(len(got), len(want)) && got[at] == want[at] {
			at++
		}
		j.fault(q, in, "got %d rows, want %d; from row %d got %q, want %q", len(got), len(want), at, got[at:min(at+2, len(got))], want[at:min(at+2, len(want))])
	} else if len(got) > 0 {
		j.cover(q.plan)
	}
}

func (j *judge) cover(n plan.Node) {
	plan.EachNode(n, func(n plan.Node) {
		j.compared[fmt.Sprintf("%T", n)] = true
		if join, ok := n.(*plan.Join); ok {
			j.compared[fmt.Sprint("join ", join.Kind)] = true
		}
	})
	plan.WalkAll(n, func(e expr.Expr, _ int) {
		j.compared[fmt.Sprintf("%T", e)] = true
		if call, ok := e.(*expr.Call); ok {
			j.compared[signature(call.Func)] = true
		}
	})
}

// failed judges an error of DuckDB; want is the row executor's, or nil. The translation must have announced it. One that the
// row executor would correct must come before the first row, or be announced as late.
func (j *judge) failed(q *query, in storage, got, want error) {
	_, declined := errors.AsType[*Unsupported](got)
	state := stateOf(got)
	switch {
	case !declined && !strings.HasPrefix(state, "22"):
		j.fault(q, in, "got %v, want %v", got, want)
	case !q.translated.Fallible:
		j.fault(q, in, "%v from a query that is not Fallible", got)
	case (declined || want == nil || state != stateOf(want)) && !q.translated.FailsLate && streams(q.plan):
		j.fault(q, in, "%v, want %v, from a query without FailsLate", got, want)
	}
}

// expression compares an expression row by row, for each combination of the values that it reads. It reports whether DuckDB takes it.
func (j *judge) expression(e string) bool {
	queries := j.prepare("SELECT id, " + e + " FROM samples")
	for _, q := range queries {
		want, good, failures := map[int]string{}, []int(nil), map[string]int{}
		for _, id := range j.combinations(q) {
			rows, err := j.byRows(q, id)
			if err == nil {
				want[id], good = rows[0], append(good, id)
			} else if failures[err.Error()]++; failures[err.Error()] <= 2 || exhaustive {
				j.mustFail(q, id, err)
			}
		}
		answered := j.answerable(q, good, want)
		for _, in := range []storage{inSegments, inCache} {
			if j.turn(8) {
				j.over(q, in, answered)
			}
		}
		if q.plan.Columns()[1].Type.OID == row.Bool && j.turn(2) {
			j.condition(e, q.zone, answered)
		}
	}
	return len(queries) > 0
}

// condition compares a filter, which DuckDB applies to the statistics of segments too.
func (j *judge) condition(e string, zone *time.Location, ids []int) {
	for _, q := range j.prepare("SELECT id FROM samples WHERE " + e) {
		for _, in := range j.inTurn() {
			if q.zone == zone {
				j.over(q, in, ids)
			}
		}
	}
}

// combinations returns one row for each combination of values in the columns that q reads.
func (j *judge) combinations(q *query) (ids []int) {
	seen := map[[4]int]bool{}
	for id := range j.rows {
		var key [4]int
		for n, column := range q.translated.Scans[0].Columns[1:] {
			key[n%len(key)] += j.valueNumber(id, column) << (n / len(key) * 8)
		}
		if !seen[key] {
			seen[key], ids = true, append(ids, id)
		}
	}
	return ids
}

func (j *judge) valueNumber(id, column int) int {
	return [...]int{id / side, id % side, id/side + id%side}[(column-1)%3] % len(j.kinds[(column-1)/3].values)
}

func (j *judge) mustFail(q *query, id int, want error) {
	if got, err := j.byEngine(q, inMemory, id); err != nil {
		j.failed(q, inMemory, err, want)
	} else {
		j.fault(q, inMemory, "got %q of %s, want %v", got, j.values(q, id), want)
	}
}

func (j *judge) values(q *query, id int) (texts []string) {
	for _, column := range q.translated.Scans[0].Columns[1:] {
		texts = append(texts, shown(j.relation.Columns[column].Type, j.rows[id][column]))
	}
	return texts
}

// answerable compares the rows that DuckDB does not give back, and returns them.
func (j *judge) answerable(q *query, ids []int, want map[int]string) (answered []int) {
	try := func(ids ...int) bool {
		got, err := j.byEngine(q, inMemory, ids...)
		if err != nil {
			j.failed(q, inMemory, err, nil)
			return false
		}
		for i, id := range ids {
			if i >= len(got) || got[i] != want[id] {
				j.fault(q, inMemory, "of %q: got %q, want %q", j.values(q, id), got[min(i, len(got)):min(i+1, len(got))], want[id])
				return true
			}
		}
		j.cover(q.plan)
		answered = append(answered, ids...)
		return true
	}
	if len(ids) == 0 || try(ids...) {
		return answered
	}
	// Mostly one value is the reason, whatever is beside it. The first row and column of the table have each value beside an ordinary one.
	declined := map[int]bool{}
	for _, id := range ids {
		if id < side || id%side == 0 {
			declined[id] = !try(id)
		}
	}
	rest := slices.DeleteFunc(slices.Clone(ids), func(id int) bool {
		return id < side || id%side == 0 || !exhaustive && (declined[id%side] || declined[id-id%side])
	})
	for parts, budget := [][]int{rest}, 7; len(parts) > 0 && (budget > 0 || exhaustive); parts, budget = parts[1:], budget-1 {
		if part := parts[0]; len(part) > 0 && !try(part...) && len(part) > 1 {
			parts = append(parts, part[:len(part)/2], part[len(part)/2:])
		}
	}
	return answered
}

// over compares a whole query over some rows, and reports whether DuckDB has answered it.
func (j *judge) over(q *query, in storage, ids []int) bool {
	want, failure := j.byRows(q, ids...)
	got, err := j.byEngine(q, in, ids...)
	switch {
	case err != nil:
		j.failed(q, in, err, failure)
	case failure != nil:
		j.fault(q, in, "got %d rows, want %v", len(got), failure)
	default:

		j.sameRows(q, in, canonical(q, got), canonical(q, want), strings.HasSuffix(q.sql, inOrder))
	}
	return err == nil
}

// inOrder marks a statement whose rows have an order.
const inOrder = "/* in order */"

// canonical rounds floats, whose sums depend on the order of rows, and drops the sign of zero: a group or an extreme may have either.
func canonical(q *query, lines []string) []string {
	for n, line := range lines {
		cells := strings.Split(line, "|")
		for i, c := range q.plan.Columns() {
			var f float64
			if row.KindOf(c.Type.OID) == row.KindFloat && cells[i] != "NULL" {
				_, _ = fmt.Sscan(cells[i], &f)
				cells[i] = fmt.Sprintf("%.12g", f+0)
			}
		}
		lines[n] = strings.Join(cells, "|")
	}
	return lines
}

var (
	// ordinaryRows have the first three values of each kind and NULL. spreadRows have all values, each beside itself and beside others.
	ordinaryRows = where(func(i, j int) bool { return i < 4 && j < 4 })
	spreadRows   = where(func(i, j int) bool { return j == i || j == (5*i+3)%side })
)

// statement compares a query over several sets of rows, and reports whether DuckDB has answered it.
func (j *judge) statement(sql string) (answered bool) {
	for _, q := range j.prepare(sql) {
		for _, in := range j.inTurn() {
			whole := j.over(q, in, spreadRows)
			answered = (!whole || j.turn(4)) && j.over(q, in, ordinaryRows) || whole || answered
			if j.turn(8) {
				j.over(q, in, nil)
			}
		}
	}
	return answered
}

func stateOf(err error) string {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return string(e.State)
	}
	return ""
}
