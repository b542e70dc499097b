package logictest

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/views/catalog"
)

// configuration is one way to answer queries.
type configuration struct {
	name     string
	start    func(*testing.T, *script) (server, executor)
	settings map[string]string // of each session
	// unorderedRows says that the configuration does not keep a query's order.
	unorderedRows bool
}

// executor answers the queries of a run.
type executor interface {
	// prepare is called before each message, with that message and the rest of its case.
	prepare(r *run, ahead []message)
	// query returns the answer, or the reason why the query does not count. A declined query without an answer runs by the default route.
	query(r *run, c *pgconn.PgConn, m message) (a answer, declined string)
}

const inBlock = "in a transaction block"

var configurations = []configuration{
	{name: "row", settings: map[string]string{"miracledb.route": "row"}, start: func(t *testing.T, s *script) (server, executor) {
		if s.has("restart") {
			return startProcess(t), direct{}
		}
		return startEmbedded(t), direct{}
	}},
	{name: "memory", start: func(t *testing.T, _ *script) (server, executor) {
		s := startEmbedded(t)
		return neverRestarted{s}, &analytic{server: s}
	}},
	{name: "segments", start: func(t *testing.T, _ *script) (server, executor) {
		s := startEmbedded(t)
		return s, &analytic{server: s, flush: true}
	}},
	{name: "view", unorderedRows: true, start: func(t *testing.T, _ *script) (server, executor) {
		s := startEmbedded(t)
		return s, &liveViews{server: s, created: map[*step]*liveView{}}
	}},
	{name: "replay", start: func(t *testing.T, _ *script) (server, executor) {
		s := startEmbedded(t)
		return s, newReplay(t, s)
	}},
	{name: "postgres", start: func(t *testing.T, _ *script) (server, executor) { return borrowPostgres(t), direct{} }},
}

// direct sends queries as they are.
type direct struct{}

func (direct) prepare(*run, []message) {}

func (direct) query(r *run, c *pgconn.PgConn, m message) (answer, string) {
	return r.send(c, m.text), ""
}

// analytic sends queries to DuckDB.
type analytic struct {
	server *embedded
	flush  bool
	// views are the definitions of the materialized views before the last message.
	views []*catalog.Relation
}

// prepare waits for the checkpoint that follows a view's definition. It runs in the background, and would move later rows into segments.
func (e *analytic) prepare(r *run, _ []message) {
	if e.flush {
		return
	}
	before := e.views
	e.views = nil
	for _, rel := range e.server.Catalog.Current().Relations() {
		if rel.Kind == catalog.MaterializedView {
			e.views = append(e.views, rel)
		}
	}
	isSame := func(a, b *catalog.Relation) bool { return a.ID == b.ID && a.Version == b.Version }
	if slices.EqualFunc(before, e.views, isSame) {
		return
	}
	for range 2 { // the definition's own checkpoint may begin after the first
		if err := e.server.Runner.Checkpoint(r.t.Context()); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (e *analytic) query(r *run, c *pgconn.PgConn, m message) (answer, string) {
	if !r.idle() {
		return answer{}, inBlock
	}
	if !e.flush {
		if e.readsSegments(r, m.text) {
			return answer{}, "reads segments"
		}
		return e.send(r, c, m)
	}
	if e.server.flushed != e.server.Log.End() && e.readsSegments(r, m.text) {
		// Segments with newer rows beside them must give the answer too.
		if a, declined := e.send(r, c, m); declined == "" && !matches(m.expected, a.lines(m.step, m.text), false) {
			return a, ""
		}
	}
	if e.server.flushColumns(r.t); !e.readsSegments(r, m.text) {
		return answer{}, "reads no segment"
	}
	return e.send(r, c, m)
}

func (e *analytic) send(r *run, c *pgconn.PgConn, m message) (answer, string) {
	r.must(c, "SET miracledb.route = analytic")
	before := e.server.Engine.Completed()
	a := r.send(c, m.text)
	if c.IsClosed() {
		r.t.Fatalf("line %s: %v", m.line, a.err)
	}
	r.must(c, "RESET miracledb.route")
	switch {
	case a.state() == string(codes.FeatureNotSupported):
		return answer{}, "not translated"
	case e.server.Engine.Completed() > before:
		return a, ""
	case a.err != nil:
		return a, "an error"
	}
	return a, "left to the row executor"
}

var identifier = regexp.MustCompile(`"[^"]+"|[\pL_][\pL\d_$]*`)

// readsSegments reports whether a query names a relation that has segments, or a view over one.
func (e *analytic) readsSegments(r *run, query string) bool {
	names := identifier.FindAllString(query, -1)
	for i, name := range names {
		if names[i] = strings.ToLower(name); name[0] == '"' {
			names[i] = strings.Trim(name, `"`)
		}
	}
	held := e.server.settle(r.t)
	defer func() { _ = held.Release() }()
	var inSegments func(rel *catalog.Relation) bool
	inSegments = func(rel *catalog.Relation) bool {
		if columns, _ := held.Value.Columns(r.t.Context(), rel.ID); columns != nil {
			return len(columns.Segments) > 0
		}
		for _, id := range rel.DependsOn {
			if input, ok := held.Value.Catalog.ByID(id); ok && rel.Kind == catalog.View && inSegments(input) {
				return true
			}
		}
		return false
	}
	for _, rel := range held.Value.Catalog.Relations() {
		if slices.Contains(names, rel.Name) && inSegments(rel) {
			return true
		}
	}
	return false
}
