package http

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/connectors/tabular"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// defaultRows is how many rows an answer in one piece holds when the request does not say, and maxRows the most it may ask for:
	// such an answer is built in memory.
	defaultRows = 10_000
	maxRows     = 100_000
	// maxAnswer bounds the bytes of the rows of an answer in one piece.
	maxAnswer = 64 << 20
	// maxNotices bounds the bytes of its notices.
	maxNotices = 4 << 20
	// ndjson is the type of answers that are JSON values, one a line.
	ndjson = "application/x-ndjson"
)

type queryInput struct {
	Repeatable
	Accept string `header:"Accept" doc:"application/x-ndjson streams the rows"`
	Body   queryBody
}

type queryBody struct {
	SQL     string            `json:"sql" doc:"one or more statements, which are one transaction unless they say otherwise" example:"SELECT 1" minLength:"1"`
	Params  []json.RawMessage `json:"params,omitempty" doc:"values of $1, $2... in all statements: strings in PostgreSQL's text form, numbers, booleans, null, lists for arrays"`
	Rows    int               `json:"max_rows,omitempty" doc:"maximum rows per statement; default: 10000, or unlimited with NDJSON" minimum:"1"`
	AsOf    string            `json:"as_of,omitempty" doc:"read tables and views as they were then: a time or a position; nothing can be written" example:"2026-11-22 10:00"`
	Reads   bool              `json:"read_only,omitempty" doc:"refuse any change"`
	Trial   bool              `json:"dry_run,omitempty" doc:"run the statements and check constraints, then roll back; sequences still advance"`
	Unnoted bool              `json:"no_history,omitempty" doc:"leave the query out of the user's history"`
	ID      string            `json:"id,omitempty" doc:"a name for DELETE /v1/query/{id}, which cancels the query" maxLength:"200"`
}

func (q *queryBody) mode() sql.Mode {
	switch {
	case q.Reads:
		return sql.ReadsOnly
	case q.Trial:
		return sql.Trial
	}
	return sql.ReadsWrites
}

type column struct {
	Name string `json:"name"`
	Type string `json:"type"`
}

type answer struct {
	Command   string            `json:"command" doc:"the command tag" example:"SELECT 1"`
	Columns   []column          `json:"columns,omitempty"`
	Rows      []json.RawMessage `json:"rows,omitempty" doc:"objects by column name; int8 and numeric are strings"`
	Truncated bool              `json:"truncated,omitempty" doc:"more rows than max_rows, or than 64 MiB"`
}

type answers struct {
	Results []answer            `json:"results" doc:"one per statement"`
	Notices []fault.QueryNotice `json:"notices,omitempty" doc:"the warnings and notices of all statements, in order"`
}

func registerQuery(api huma.API, o Options) {
	r := &queries{database: o.Database, catalog: o.Catalog, history: &historian{log: o.Log, commit: o.AppendHistory}}
	schemas := api.OpenAPI().Components.Schemas
	huma.Register(api, huma.Operation{OperationID: "query", Method: http.MethodPost, Path: "/v1/query",
		Summary: "Run SQL", MaxBodyBytes: 16 << 20, BodyReadTimeout: noBodyTimeout,
		Description: "With Accept: application/x-ndjson the response streams one line of JSON per event: the columns, rows and stats of each statement. " +
			"An error is the last line, and sets the response's status if no row was sent before it.",
		Responses: map[string]*huma.Response{"200": {Description: "the results", Content: map[string]*huma.MediaType{
			"application/json": {Schema: schemas.Schema(reflect.TypeFor[answers](), true, "Answers")},
			ndjson:             {Schema: schemas.Schema(reflect.TypeFor[queryLine](), true, "QueryLine")}}}}},
		func(ctx context.Context, in *queryInput) (*huma.StreamResponse, error) {
			if strings.Contains(in.Accept, ndjson) {
				return &huma.StreamResponse{Body: func(h huma.Context) { streamQuery(h, r, &in.Body) }}, nil
			}
			if in.Body.Rows > maxRows {
				return nil, huma.Error422UnprocessableEntity("max_rows is at most 100000 without streaming: for more rows, request " + ndjson)
			}
			c := &collector{most: in.Body.Rows}
			if c.most == 0 {
				c.most = defaultRows
			}
			if err := r.run(ctx, &in.Body, c); err != nil {
				p := fault.New(err)
				p.Notices = c.raised
				return nil, p
			}
			b, err := json.Marshal(answers{c.answers, c.raised})
			if err != nil {
				return nil, failure(err)
			}
			return &huma.StreamResponse{Body: func(h huma.Context) {
				h.SetHeader("Content-Type", "application/json")
				_, _ = h.BodyWriter().Write(append(b, '\n'))
			}}, nil
		})
	registerCancel(api, &r.running)
	registerHistory(api, r.history)
}

// failure is an error as the API tells it.
func failure(err error) error { return fault.New(err) }

// taker takes the results of a query's statements, one after the other.
type taker interface {
	take(ctx context.Context, r sql.Result) error
	notices([]sql.Notice)
	count() int   // rows that were taken
	flush() error // sends what was taken, where the answer is a stream
}

// queries runs the requests' statements.
type queries struct {
	database sql.Database
	catalog  *catalog.Catalog
	running  running
	history  *historian
}

// run runs a request's statements in a session of their own.
func (q *queries) run(ctx context.Context, in *queryBody, to taker) error {
	ctx, end, err := q.running.begin(ctx, in.ID)
	if err != nil {
		return err
	}
	defer end()
	began, definitions := time.Now(), q.catalog.Current()
	redefined := func() bool { return q.catalog.Current() != definitions }
	o := sessionOf(ctx, "http")
	o.Mode, o.Waiting = in.mode(), to.flush
	s, err := q.database.Open(ctx, o)
	if err != nil {
		return err
	}
	if in.AsOf != "" {
		err = set(ctx, s, "miracledb.as_of", in.AsOf)
	}
	if err == nil {
		err = runStatements(ctx, s, in, to)
	}
	to.notices(s.Notices()) // those of the commit, or of a statement that has failed
	err = errors.Join(err, s.Close())
	if !leftToLeader(ctx, err, redefined) && !in.Unnoted && o.Claims == "" && !strings.Contains(strings.ToLower(in.SQL), "erase_key") {
		e := &historyEntry{SQL: in.SQL, At: began.UTC(), Ms: float64(time.Since(began).Microseconds()) / 1000, Rows: to.count()}
		if err != nil {
			e.Error = err.Error()
		}
		q.history.note(ownerKey(ctx), e)
	}
	return err
}

// set gives a setting of the session a value.
func set(ctx context.Context, s sql.Session, name, value string) error {
	r, err := execute(ctx, s, "SET "+name+" = '"+strings.ReplaceAll(value, "'", "''")+"'")
	if err != nil {
		return err
	}
	return errors.Join(r.Close(), s.Sync(ctx))
}

func runStatements(ctx context.Context, s sql.Session, in *queryBody, to taker) error {
	list, err := s.Parse(in.SQL)
	if err != nil {
		return err
	}
	if len(list) > 1 {
		holdAnswer(ctx)
	}
	unused, err := shareParameters(list, len(in.Params))
	if err != nil {
		return err
	}
	for i, st := range list {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		p, err := s.Prepare(ctx, st, unused[i])
		if err != nil {
			return err
		}
		params := in.Params
		if len(list) > 1 {
			params = params[:min(len(params), len(p.Params()))]
		}
		args, err := tabular.Arguments(s.Format(), p.Params(), params)
		if err != nil {
			return err
		}
		r, err := s.ExecuteOnce(ctx, p, args)
		if err != nil {
			return err
		}
		if r.Copy() != nil {
			err = errs.SQL(codes.FeatureNotSupported, "COPY needs the PostgreSQL protocol").WithHint("Use psql's \\copy.")
		} else {
			err = to.take(ctx, r)
		}
		if err = errors.Join(err, r.Close()); err != nil {
			return err
		}
		to.notices(s.Notices())
	}
	if s.Status() != sql.Idle {
		return errs.SQL(codes.InvalidTransactionState, "the request has left a transaction open, which was rolled back").
			WithHint("Send BEGIN, the statements and COMMIT in one request.")
	}
	return s.Sync(ctx)
}

// columnsOf describes a result's columns.
func columnsOf(r sql.Result) ([]column, *row.Schema) {
	schema, out := &row.Schema{}, make([]column, 0, len(r.Columns()))
	for _, c := range r.Columns() {
		out = append(out, column{c.Name, c.Type.String()})
		schema.Columns = append(schema.Columns, row.Column{Name: c.Name, Type: c.Type})
	}
	return out, schema
}

// collector keeps results for an answer in one piece.
type collector struct {
	answers           []answer
	raised            []fault.QueryNotice
	most              int // rows of a statement
	size, noticeBytes int
}

// notices keeps what fits into the answer.
func (c *collector) notices(list []sql.Notice) {
	for _, n := range fault.Notices(list) {
		if c.noticeBytes > maxNotices {
			return
		}
		const besideTexts = 64
		if c.noticeBytes += besideTexts + len(n.Message) + len(n.Detail) + len(n.Hint); c.noticeBytes > maxNotices {
			n = fault.QueryNotice{Severity: "WARNING", Code: string(codes.Warning), Message: "further notices are left out", Hint: "Request " + ndjson + " to get all."}
		}
		c.raised = append(c.raised, n)
	}
}

func (c *collector) flush() error { return nil }

func (c *collector) count() (rows int) {
	for i := range c.answers {
		rows += len(c.answers[i].Rows)
	}
	return rows
}

func (c *collector) take(ctx context.Context, r sql.Result) error {
	a, err := c.rows(ctx, r)
	if err == nil {
		a.Command = r.Tag()
		c.answers = append(c.answers, a)
	}
	return err
}

func (c *collector) rows(ctx context.Context, r sql.Result) (a answer, err error) {
	var schema *row.Schema
	a.Columns, schema = columnsOf(r)
	for i, name := range jsonrow.DistinctNames(r.Columns(), func(c sql.Column) string { return c.Name }) {
		a.Columns[i].Name, schema.Columns[i].Name = name, name
	}
	enc := jsonrow.NewEncoder(schema)
	for {
		batch, err := r.Next(ctx)
		if err == io.EOF {
			return a, nil
		}
		if err != nil {
			return a, err
		}
		for _, row := range batch {
			if len(a.Rows) == c.most || c.size > maxAnswer {
				a.Truncated = true
				return a, nil
			}
			a.Rows = append(a.Rows, enc.AppendJSONStrings(nil, row))
			c.size += len(a.Rows[len(a.Rows)-1])
		}
	}
}
