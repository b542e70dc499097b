package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
)

// tickRows is how many rows a bench gives a circuit at a time: the size of Flink's mini-batches in its Nexmark setup.
const tickRows = 50_000

// engine compiles views as the server does, for benches that step circuits in this process without log and stores.
type engine struct {
	catalog *catalog.Snapshot
	tables  []engineTable // in the order of their creation
}

type engineTable struct {
	id     delta.RelationID
	name   string
	schema *row.Schema // without hidden columns
}

// tick is the changes of the tables in one step.
type tick = map[delta.RelationID]delta.Delta

// newEngine defines the tables of CREATE TABLE statements.
func newEngine(schema string) (*engine, error) {
	statements, err := parse.Parse(schema)
	if err != nil {
		return nil, err
	}
	e := &engine{catalog: catalog.New().Current()}
	for _, st := range statements {
		planned, _, err := bind.Analyze(st, bind.Options{Catalog: e.catalog, SearchPath: []string{"public"}, As: auth.NewRoles(nil).Root(), Definitions: ddl.Analyze})
		if err != nil {
			return nil, err
		}
		rel := planned.(*plan.CreateRelation).Relation
		rel.ID = e.catalog.NextID()
		if e.catalog, err = e.catalog.With(&catalog.Record{ID: rel.ID, Version: 1, Relation: rel}); err != nil {
			return nil, err
		}
		t := engineTable{rel.ID, rel.Name, &row.Schema{}}
		for _, c := range rel.Columns {
			if !c.Hidden {
				t.schema.Columns = append(t.schema.Columns, row.Column{Name: c.Name, Type: c.Type})
			}
		}
		e.tables = append(e.tables, t)
	}
	return e, nil
}

// engineView is a compiled view.
type engineView struct{ *ivm.Program }

// view compiles a query; one that would be recomputed whole is an error.
func (e *engine) view(query string) (engineView, error) {
	p, err := schemachange.CompileView(&catalog.Relation{ID: e.catalog.NextID(), Kind: catalog.MaterializedView, Query: query}, e.catalog, nil)
	return engineView{p}, err
}

// step runs ticks and lends each change of the view to sink. The time includes the sink's.
func (v engineView) step(ctx context.Context, sink func(delta.Delta), ticks ...tick) (elapsed, error) {
	began, cpu := time.Now(), ownProcessorTime()
	for _, t := range ticks {
		out, err := v.Circuit.Step(ctx, t, delta.Position{Epoch: 1, Sequence: v.Circuit.Position().Sequence + 1})
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return elapsed{}, err
		}
		if out.Len() > 0 {
			sink(out)
		}
		out.Release()
	}
	return elapsed{time.Since(began), ownProcessorTime() - cpu}, nil
}

// eachLine lends f each changed row as appendLine writes it.
func (v engineView) eachLine(d delta.Delta, f func(line []byte, weight int64)) {
	schema, _ := row.FromArrowSchema(v.Schema)
	var line []byte
	for i := range d.Len() {
		line = appendLine(line[:0], d, i, schema)
		f(line, d.Weight(i))
	}
}

// appendLine writes row i as texts between tabs; NULL is empty. No text of a bench has a tab.
func appendLine(line []byte, d delta.Delta, i int, schema *row.Schema) []byte {
	for k, c := range schema.Columns {
		if k > 0 {
			line = append(line, '\t')
		}
		if v := row.PeekArrow(d.Rows.Column(k), i, c.Type); !v.IsNull() {
			line = append(line, v.Text(c.Type)...)
		}
	}
	return line
}

// elapsed is the time on the clock and that of all processors.
type elapsed struct{ wall, cpu time.Duration }

func medianElapsed(runs []elapsed) elapsed {
	return slices.SortedFunc(slices.Values(runs), func(a, b elapsed) int { return cmp.Compare(a.wall, b.wall) })[(len(runs)-1)/2]
}

func (e elapsed) figures(events int) Figures {
	return Figures{Seconds: seconds(e.wall), CPU: seconds(e.cpu), EventsPerSecond: round(float64(events) / e.wall.Seconds())}
}

func ownProcessorTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it fails for wrong arguments only
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// onFreshServer runs f against an empty server, in a session whose reads wait until the views have all that is durable.
func onFreshServer(ctx context.Context, pprof string, f func(*server, *pgx.Conn) error) error {
	return (&server{pprof: pprof}).runFresh(ctx, f)
}

// runFresh is onFreshServer for a server that has not been started.
func (s *server) runFresh(ctx context.Context, f func(*server, *pgx.Conn) error) error {
	dir, err := os.MkdirTemp("", "miracledb-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	s.dir = dir
	if s.kafka, err = freeAddress(); err == nil {
		_, err = s.launch(ctx)
	}
	if err != nil {
		return err
	}
	defer s.kill()
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	if _, err = conn.Exec(ctx, "SET miracledb.read = 'latest'"); err == nil {
		err = f(s, conn)
	}
	if err != nil {
		return fmt.Errorf("%w\nthe server's last output: %s", err, s.output.String())
	}
	return nil
}

// chosen reports whether a list option names something; the empty list names all.
func chosen(list []string, name string) bool { return len(list) == 0 || slices.Contains(list, name) }

// checkChoices refuses the values of a list option that are not known.
func checkChoices(flag string, list []string, known ...string) (err error) {
	for _, name := range list {
		if !slices.Contains(known, name) {
			err = errors.Join(err, errs.New(errs.Invalid, "%s has %q: choose from %s", flag, name, strings.Join(known, ", ")))
		}
	}
	return err
}
