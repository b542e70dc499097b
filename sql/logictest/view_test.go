package logictest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jeroenrinzema/psql-wire/codes"
)

// viewSchema keeps the runner's views out of the script's catalog queries.
const viewSchema = "logictest"

// liveViews answers a query by reading a materialized view of it. A view lives from the earliest message at which its query means the
// same, until the query has been answered, so it is in the way of no ALTER or DROP.
type liveViews struct {
	server  *embedded
	created map[*step]*liveView
	// searched says that no message since the last search for queries can have made another view possible.
	searched bool
	// configured says that a session of the script may have changed a setting, which a restart would reset.
	configured bool
}

type liveView struct {
	name    string
	columns []pgconn.FieldDescription
	written bool
}

var (
	writing  = regexp.MustCompile(`(?i)^(insert|update|delete|merge|truncate|with)\b[^;]*$`)
	creating = regexp.MustCompile(`(?i)^create (table|(unique )?index|type|domain|sequence|view|materialized view)\b[^;]*$`)
	opening  = regexp.MustCompile(`(?i)^(begin|start transaction)\b[^;]*$`)
	closing  = regexp.MustCompile(`(?i)^(commit|end|rollback|abort)$`)
	nesting  = regexp.MustCompile(`(?i)^(savepoint|release|rollback to)\b[^;]*$`)
	setting  = regexp.MustCompile(`(?i)(^|;)\s*set\b|set_config`)
)

// preserves reports whether the queries after a message mean what they mean before it.
func (v *liveViews) preserves(m message) bool {
	switch m.command {
	case "exec":
		text := quoted.ReplaceAllString(m.text, "x")
		return slices.ContainsFunc([]*regexp.Regexp{writing, creating, opening, closing, nesting}, func(kind *regexp.Regexp) bool { return kind.MatchString(text) })
	case "restart":
		return !v.configured
	}
	return m.command != "close"
}

func (v *liveViews) prepare(r *run, ahead []message) {
	next := ahead[0]
	if !v.searched && r.idle() {
		v.createAhead(r, ahead)
		v.searched = true
	}
	if !v.preserves(next) || creating.MatchString(next.text) || len(ahead) == 1 {
		v.searched = false
	}
	v.configured = len(ahead) > 1 && (v.configured || setting.MatchString(next.text))
	for _, view := range v.created {
		view.written = view.written || writes(next)
	}
}

func writes(m message) bool {
	return m.command == "produce" || m.command == "exec" && writing.MatchString(quoted.ReplaceAllString(m.text, "x"))
}

// createAhead creates the views of the queries that follow a write, up to the first message that may change their meaning.
func (v *liveViews) createAhead(r *run, ahead []message) {
	blocks, written := map[string]bool{}, false
	for _, m := range ahead {
		switch {
		case !v.preserves(m) || m.command == "restart" && len(blocks) > 0 || m.database != "":
			return
		case m.command == "exec" && opening.MatchString(m.text):
			blocks[m.session] = true
		case m.command == "exec" && closing.MatchString(m.text):
			delete(blocks, m.session)
		case m.command == "query" && written && len(blocks) == 0 && v.created[m.step] == nil && !strings.HasPrefix(m.expected, "ERROR "):
			if c := r.sessions[m.session]; c != nil {
				_, _ = v.create(r, c, m) // a failure is repeated, and judged, when the query is due
			}
		}
		written = written || writes(m)
	}
}

func (v *liveViews) create(r *run, c *pgconn.PgConn, m message) (failure answer, declined string) {
	described, err := c.Prepare(r.t.Context(), "", m.text, nil)
	if err != nil {
		return answer{}, "an error"
	}
	view := &liveView{name: viewSchema + ".line_" + m.line, columns: described.Fields}
	names := make([]string, len(view.columns)) // a query may repeat a name, and a view may not
	for i := range names {
		names[i] = fmt.Sprint("c", i+1)
	}
	list := ""
	if len(names) > 0 {
		list = "(" + strings.Join(names, ", ") + ")"
	}
	a := r.send(c, fmt.Sprintf("CREATE SCHEMA IF NOT EXISTS %s; CREATE MATERIALIZED VIEW %s %s AS %s", viewSchema, view.name, list, m.text))
	switch codes.Code(a.state()) {
	case codes.FeatureNotSupported, codes.InsufficientPrivilege, codes.ReadOnlySQLTransaction, codes.InvalidTableDefinition:
		return answer{}, "refused"
	}
	if a.err == nil {
		v.created[m.step] = view
	}
	return answer{err: a.err}, ""
}

func (v *liveViews) query(r *run, c *pgconn.PgConn, m message) (answer, string) {
	if !r.idle() {
		return answer{}, inBlock
	}
	if v.created[m.step] != nil {
		// A view stops if its query fails on the rows of any earlier moment.
		if a := v.read(r, c, m); a.state() != string(codes.ObjectNotInPrerequisiteState) {
			return a, ""
		}
	}
	if failure, declined := v.create(r, c, m); v.created[m.step] == nil {
		return failure, declined
	}
	return v.read(r, c, m), ""
}

// read returns the rows of a query's view, and drops the view.
func (v *liveViews) read(r *run, c *pgconn.PgConn, m message) answer {
	view := v.created[m.step]
	delete(v.created, m.step)
	defer r.must(c, "DROP MATERIALIZED VIEW "+view.name)
	_ = v.server.settle(r.t).Release()
	a := r.send(c, "SELECT * FROM "+view.name)
	if a.err != nil {
		return a
	}
	for i, column := range view.columns {
		a.results[0].fields[i].Name = column.Name
	}
	if view.written {
		r.incremental++
	}
	return a
}
