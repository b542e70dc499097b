package mcp

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/miracledb/miracledb/sql"
)

// Rows that a query gives when the assistant does not say, and at most.
const (
	usualRows = 100
	mostRows  = 5000
)

func addTools(s *sdk.Server, o *Options) {
	reads := &sdk.ToolAnnotations{ReadOnlyHint: true, IdempotentHint: true, OpenWorldHint: new(bool)}
	add(s, "list_objects", "List tables, streams, topics and views with their size. search finds words in names, columns and comments.", reads, o.list)
	add(s, "describe_object", "Columns, keys, references, definition and freshness of a table, stream or view.", reads, o.describe)
	add(s, "query", "Run one or more SELECT, EXPLAIN or SHOW statements in PostgreSQL's SQL. The engine refuses whatever would change anything.", reads, o.query)
	add(s, "explain", "How a SELECT would run: plan, engine and reason. It is not run.", reads, o.explain)
	add(s, "sample_rows", "Some rows of a table, stream or view, to see what its values look like.", reads, o.sample)
	add(s, "read_events", "Records of a topic with key, headers and time: the newest, or from an offset or an instant on.", reads, o.events)
	add(s, "view_status", "How fresh tables and live views are: rates, lag, size of state, and why one has stopped.", reads, o.status)
	if o.Writes {
		add(s, "execute", "Run SQL that changes data or definitions, as one transaction. dry_run, which is on unless you turn it off, reports the result of "+
			"INSERT, UPDATE, DELETE and MERGE and undoes them.", &sdk.ToolAnnotations{OpenWorldHint: new(bool)}, o.execute)
	}
}

// add adds a tool that answers with JSON in one text.
func add[In any](s *sdk.Server, name, description string, hints *sdk.ToolAnnotations, do func(context.Context, *In) (any, error)) {
	addTool(s, &sdk.Tool{Name: name, Description: description, Annotations: hints}, do)
}

func addTool[In any](s *sdk.Server, tool *sdk.Tool, do func(context.Context, *In) (any, error)) {
	sdk.AddTool(s, tool, func(ctx context.Context, r *sdk.CallToolRequest, in In) (*sdk.CallToolResult, any, error) {
		// The library has validated the arguments, but has passed their numbers through float64. They are read again with all digits.
		// That fails only for a field such as an int written as 5.0, which keeps the library's value.
		exact := json.NewDecoder(bytes.NewReader(r.Params.Arguments))
		exact.UseNumber()
		_ = exact.Decode(&in)
		out, err := do(ctx, &in)
		if err != nil {
			return nil, nil, err
		}
		text, err := json.Marshal(out)
		if err != nil {
			return nil, nil, err
		}
		return &sdk.CallToolResult{Content: []sdk.Content{&sdk.TextContent{Text: string(text)}}}, nil, nil
	})
}

// relation is a part of what /v1/schema tells of one; the rest of its fields pass through.
type relation struct {
	Schema, Name, Kind, Comment string
	Internal                    bool
	Rows                        *int64
	Columns                     []struct{ Name, Comment string }
	all                         json.RawMessage
	// place is that of its schema in the caller's search path; -1: it is not there.
	place int
}

// MarshalJSON returns all that the API tells.
func (r *relation) MarshalJSON() ([]byte, error) { return r.all, nil }

type relations []*relation

func (o *Options) relations(ctx context.Context) (relations, error) {
	body, err := o.API.ask(ctx, http.MethodGet, "/v1/schema", nil)
	if err != nil {
		return nil, err
	}
	var out struct {
		Relations  []json.RawMessage
		SearchPath []string `json:"search_path"`
	}
	if err := json.Unmarshal(body, &out); err != nil {
		return nil, fmt.Errorf("reading the schema: %w", err)
	}
	list := make(relations, 0, len(out.Relations))
	for _, raw := range out.Relations {
		r := &relation{all: raw}
		if err := json.Unmarshal(raw, r); err != nil {
			return nil, fmt.Errorf("reading the schema: %w", err)
		}
		r.place = slices.Index(out.SearchPath, r.Schema)
		if !r.Internal {
			list = append(list, r)
		}
	}
	return list, nil
}

func (l relations) find(schema, name string) *relation {
	if i := slices.IndexFunc(l, func(r *relation) bool { return r.Schema == schema && r.Name == name }); i >= 0 {
		return l[i]
	}
	return nil
}

// schemaOf is the first schema of the search path that has a relation of the name; "": none has.
func (l relations) schemaOf(name string) string {
	first := &relation{place: math.MaxInt}
	for _, r := range l {
		if r.Name == name && r.place >= 0 && r.place < first.place {
			first = r
		}
	}
	return first.Schema
}

// named finds what an assistant calls a relation: its name, with or without the schema.
func (o *Options) named(ctx context.Context, name string) (*relation, error) {
	all, err := o.relations(ctx)
	if err != nil {
		return nil, err
	}
	schema, rest, qualified := strings.Cut(name, ".")
	if !qualified {
		schema, rest = all.schemaOf(name), name
	}
	if r := all.find(schema, rest); r != nil {
		return r, nil
	}
	var near []string
	for _, r := range all {
		if strings.EqualFold(r.Name, rest) || strings.Contains(strings.ToLower(r.Name), strings.ToLower(rest)) {
			near = append(near, r.Schema+"."+r.Name)
		}
	}
	if len(near) > 0 {
		return nil, fmt.Errorf("%s does not exist; similar: %s", name, strings.Join(near[:min(len(near), 5)], ", "))
	}
	return nil, fmt.Errorf("%s does not exist: list_objects lists what does", name)
}

type listInput struct {
	Kind   string `json:"kind,omitempty" jsonschema:"table, stream, view, materialized view or topic (listed as raw)"`
	Search string `json:"search,omitempty" jsonschema:"a word in a name, a column or a comment"`
}

type listed struct {
	Name    string   `json:"name"`
	Kind    string   `json:"kind"`
	Rows    *int64   `json:"rows,omitempty"`
	Comment string   `json:"comment,omitempty"`
	Matches []string `json:"matching_columns,omitempty"`
}

func (o *Options) list(ctx context.Context, in *listInput) (any, error) {
	all, err := o.relations(ctx)
	if err != nil {
		return nil, err
	}
	word := strings.ToLower(in.Search)
	if strings.EqualFold(in.Kind, "topic") {
		in.Kind = "raw"
	}
	has := func(text string) bool { return strings.Contains(strings.ToLower(text), word) }
	out := []listed{}
	for _, r := range all {
		if in.Kind != "" && !strings.EqualFold(in.Kind, r.Kind) {
			continue
		}
		l := listed{Name: r.Schema + "." + r.Name, Kind: r.Kind, Rows: r.Rows, Comment: r.Comment}
		if word != "" {
			for _, c := range r.Columns {
				if has(c.Name) || has(c.Comment) {
					l.Matches = append(l.Matches, c.Name)
				}
			}
			if len(l.Matches) == 0 && !has(l.Name) && !has(l.Comment) {
				continue
			}
		}
		out = append(out, l)
	}
	return out, nil
}

type nameInput struct {
	Name string `json:"name" jsonschema:"its name, with the schema if that is not in the search path"`
}

func (o *Options) describe(ctx context.Context, in *nameInput) (any, error) {
	return o.named(ctx, in.Name)
}

type queryInput struct {
	SQL    string `json:"sql"`
	Params []any  `json:"params,omitempty" jsonschema:"values of $1, $2, ...; a list for an array"`
	Rows   int    `json:"max_rows,omitempty" jsonschema:"maximum rows per statement: default 100, at most 5000"`
}

func (o *Options) query(ctx context.Context, in *queryInput) (any, error) {
	if in.Rows == 0 {
		in.Rows = usualRows
	}
	return one(o.API.run(ctx, &statement{SQL: in.SQL, Params: in.Params, Rows: min(max(in.Rows, 1), mostRows), Reads: true, Unnoted: true}))
}

// one takes the only result out of its list.
func one(all []result, err error) (any, error) {
	if len(all) == 1 {
		return all[0], err
	}
	return all, err
}

type explainInput struct {
	SQL string `json:"sql"`
}

func (o *Options) explain(ctx context.Context, in *explainInput) (any, error) {
	all, err := o.API.run(ctx, &statement{SQL: "EXPLAIN " + in.SQL, Reads: true, Unnoted: true})
	if err != nil || len(all) == 0 {
		return nil, err
	}
	var lines []string
	for _, row := range all[0].Rows {
		var cells []string
		if json.Unmarshal(row, &cells) == nil && len(cells) > 0 {
			lines = append(lines, cells[0])
		}
	}
	return lines, nil
}

type sampleInput struct {
	nameInput
	Limit int `json:"limit,omitempty" jsonschema:"number of rows: default 5, at most 100"`
}

func (o *Options) sample(ctx context.Context, in *sampleInput) (any, error) {
	r, err := o.named(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	if in.Limit == 0 {
		in.Limit = 5
	}
	return one(o.API.run(ctx, &statement{SQL: fmt.Sprintf("SELECT * FROM %s.%s LIMIT %d", sql.Quote(r.Schema), sql.Quote(r.Name), min(max(in.Limit, 1), 100)), Reads: true, Unnoted: true}))
}

type eventsInput struct {
	Topic     string `json:"topic"`
	Partition *int32 `json:"partition,omitempty"`
	Offset    *int64 `json:"offset,omitempty" jsonschema:"the first offset to read from the given partition; default: the newest records"`
	At        string `json:"at,omitempty" jsonschema:"an instant in RFC 3339: records from then on"`
	Limit     int    `json:"limit,omitempty" jsonschema:"number of records: default 20, at most 500"`
}

func (o *Options) events(ctx context.Context, in *eventsInput) (any, error) {
	if in.Topic == "" {
		return nil, errors.New("which topic?")
	}
	if in.Limit == 0 {
		in.Limit = 20
	}
	q := url.Values{"limit": {strconv.Itoa(min(max(in.Limit, 1), 500))}}
	if in.Partition != nil {
		q.Set("partition", strconv.Itoa(int(*in.Partition)))
	}
	if in.Offset != nil {
		q.Set("offset", strconv.FormatInt(*in.Offset, 10))
	}
	if in.At != "" {
		q.Set("at", in.At)
	}
	return o.get(ctx, "/v1/topics/"+url.PathEscape(in.Topic)+"/records?"+q.Encode())
}

func (o *Options) status(ctx context.Context, _ *struct{}) (any, error) {
	return o.get(ctx, "/v1/pipeline")
}

func (o *Options) get(ctx context.Context, path string) (any, error) {
	body, err := o.API.ask(ctx, http.MethodGet, path, nil)
	return json.RawMessage(body), err
}

type executeInput struct {
	SQL    string `json:"sql"`
	Params []any  `json:"params,omitempty" jsonschema:"values of $1, $2, ...; a list for an array"`
	DryRun *bool  `json:"dry_run,omitempty" jsonschema:"default: true"`
}

func (o *Options) execute(ctx context.Context, in *executeInput) (any, error) {
	trial := in.DryRun == nil || *in.DryRun
	all, err := o.API.run(ctx, &statement{SQL: in.SQL, Params: in.Params, Rows: usualRows, Trial: trial})
	for i := range all {
		if trial {
			all[i].DryRun, all[i].Note = true, "Nothing was changed. To make the change, call execute again with dry_run false."
		}
	}
	return one(all, err)
}
