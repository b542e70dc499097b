package http

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"reflect"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/connectors/tabular"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// maxImport bounds an uploaded file, which waits on the disk while it is read.
	maxImport = 16 << 30
	// importReportEvery is the time between two reports of an import's progress.
	importReportEvery = 250 * time.Millisecond
)

type importInput struct {
	Accept       string   `header:"Accept" doc:"application/x-ndjson streams progress"`
	File         string   `query:"file" doc:"the file's name, which is also the default table name" example:"orders.csv"`
	Table        string   `query:"table" doc:"the table, with its schema if that is not in the search path; it is created if it does not exist" example:"orders"`
	DryRun       bool     `query:"dry_run" doc:"read the file and check each value against its column's type, without a change"`
	Encoding     string   `query:"encoding" doc:"character encoding of a text file" example:"windows-1252"`
	Delimiter    string   `query:"delimiter" doc:"field delimiter: one character, or tab"`
	Quote        string   `query:"quote" doc:"quote character, or none; default: the double quote"`
	Decimal      string   `query:"decimal" doc:"decimal separator: a point or a comma"`
	Dates        string   `query:"dates" doc:"order of day, month and year in dates" enum:",dmy,mdy,ymd"`
	Header       int      `query:"header" doc:"line number of the header, or -1 for none; default: detected" minimum:"-1"`
	Sheet        string   `query:"sheet" doc:"sheet of a workbook; default: the first visible one with rows"`
	SuspectLines string   `query:"suspect_lines" doc:"what to do with lines that may be totals, units or notes; default: skip clear cases, fail at others" enum:",keep,skip"`
	Types        []string `query:"type,explode" doc:"COLUMN=TYPE for a new table, in place of the inferred type"`
	Key          []string `query:"key,explode" doc:"a column of a new table's primary key"`

	body   io.Reader
	hasKey bool
}

// Resolve takes the body as it comes: it may be larger than the memory.
func (i *importInput) Resolve(ctx huma.Context) []error {
	i.body, i.hasKey = ctx.BodyReader(), ctx.Header(keyHeader) != ""
	return nil
}

func (i *importInput) options() (tabular.Options, error) {
	o := tabular.Options{Name: i.File, Encoding: i.Encoding, Delimiter: i.Delimiter, Quote: i.Quote, Decimal: i.Decimal, Dates: i.Dates, Header: i.Header,
		Sheet: i.Sheet, SuspectLines: i.SuspectLines, Types: map[string]row.Type{}}
	for _, pair := range i.Types {
		at := strings.LastIndexByte(pair, '=')
		if at < 1 {
			return o, errs.New(errs.Invalid, "invalid type option %q", pair).WithHint("Write COLUMN=TYPE, such as zip=text.")
		}
		t, ok := row.TypeByName(pair[at+1:])
		if !ok {
			return o, errs.New(errs.Invalid, "%q is not a built-in type", pair[at+1:]).WithHint("For a type of your own, create the table first.")
		}
		o.Types[pair[:at]] = t
	}
	return o, nil
}

type importColumn struct {
	Name    string `json:"name"`
	Type    string `json:"type"`
	Nulls   int64  `json:"nulls,omitempty" doc:"rows without a value"`
	Example string `json:"example,omitempty" doc:"a value as the file spells it"`
}

type importCounts struct {
	Unit     string `json:"unit" doc:"what is counted" enum:"line,row,object"`
	Header   int64  `json:"header"`
	Imported int64  `json:"imported"`
	Refused  int64  `json:"refused" doc:"titles, units, totals and notes"`
	Empty    int64  `json:"empty"`
}

type importLeftOut struct {
	Line   int64  `json:"line"`
	Reason string `json:"reason" example:"a total"`
	Text   string `json:"text"`
}

type importResult struct {
	Table    string          `json:"table"`
	Exists   bool            `json:"exists" doc:"whether the table already existed"`
	Format   string          `json:"format" example:"CSV"`
	Details  []string        `json:"details,omitempty" doc:"how the file was read" example:"[\"separated by semicolon\"]"`
	Sheets   []string        `json:"sheets,omitempty" doc:"all sheets of a workbook"`
	Columns  []importColumn  `json:"columns"`
	Rows     int64           `json:"rows"`
	Lines    importCounts    `json:"lines" doc:"each line of the file is counted once"`
	LeftOut  []importLeftOut `json:"left_out,omitempty" doc:"the first 20 refused lines"`
	Sample   [][]*string     `json:"sample,omitempty" doc:"the first rows as they are, or would be, stored"`
	Imported bool            `json:"imported"`
}

type importProgress struct {
	Phase string `json:"phase" enum:"reading,checking,importing,committing"`
	Rows  int64  `json:"rows"`
	Total int64  `json:"total,omitempty" doc:"rows of the file, once they are known"`
}

// importLine is one line of a streaming answer: one of its fields is there.
type importLine struct {
	Progress *importProgress `json:"progress,omitempty"`
	Result   *importResult   `json:"result,omitempty"`
	Error    *fault.Detail   `json:"error,omitempty"`
}

func registerImport(api huma.API, o *Options) {
	schemas := api.OpenAPI().Components.Schemas
	huma.Register(api, huma.Operation{OperationID: "import", Method: http.MethodPost, Path: "/v1/import", Summary: "Import a file into a new or existing table",
		Description: "The body is the file as it is: CSV, TSV, JSON, JSON Lines, Parquet, Excel (.xlsx), also compressed with gzip. Format, encoding, separator, header and " +
			"types are detected; an existing table's types take precedence. Ambiguous input is refused, and the error names the value and the option that resolves it. " +
			"The import is atomic. With Accept: application/x-ndjson the response has lines of progress, followed by the result or an error.",
		RequestBody: &huma.RequestBody{Content: map[string]*huma.MediaType{"application/octet-stream": {}}},
		Responses: map[string]*huma.Response{"200": {Description: "what was, or would be, imported", Content: map[string]*huma.MediaType{
			"application/json": {Schema: schemas.Schema(reflect.TypeFor[importResult](), true, "ImportResult")},
			ndjson:             {Schema: schemas.Schema(reflect.TypeFor[importLine](), true, "ImportLine")}}}}},
		func(ctx context.Context, in *importInput) (*huma.StreamResponse, error) {
			if in.hasKey {
				return nil, failure(errs.New(errs.Invalid, "an import takes no %s, because a repeat would run again", keyHeader).
					WithHint("Leave the header out. A primary key keeps a repeat from adding the rows twice."))
			}
			if strings.Contains(in.Accept, ndjson) {
				return &huma.StreamResponse{Body: func(h huma.Context) { streamImport(h, o, in) }}, nil
			}
			out, err := importFile(ctx, o, in, func(importProgress) {})
			if err != nil {
				return nil, failure(err)
			}
			return &huma.StreamResponse{Body: func(h huma.Context) {
				h.SetHeader("Content-Type", "application/json")
				_ = json.NewEncoder(h.BodyWriter()).Encode(out)
			}}, nil
		})
}

func streamImport(h huma.Context, o *Options, in *importInput) {
	h.SetHeader("Content-Type", ndjson)
	h.SetHeader("X-Accel-Buffering", "no")
	out, last, sent := json.NewEncoder(h.BodyWriter()), time.Now(), false
	result, err := importFile(h.Context(), o, in, func(p importProgress) {
		if time.Since(last) < importReportEvery && !(sent && p.Phase == "committing") {
			return
		}
		last, sent = time.Now(), true
		_ = out.Encode(importLine{Progress: &p}) // a client that has gone cancels the context
		if f, ok := h.BodyWriter().(http.Flusher); ok {
			f.Flush()
		}
	})
	switch {
	case err == nil:
		_ = out.Encode(importLine{Result: result})
	case sent:
		_ = out.Encode(importLine{Error: new(fault.Of(err))})
	default:
		h.SetHeader("Content-Type", "application/problem+json")
		h.SetStatus(fault.Status(err))
		_ = out.Encode(fault.New(err))
	}
}

// receive stores a request's body in a file that lives as long as it is open.
func receive(body io.Reader) (*os.File, error) {
	f, err := os.CreateTemp("", "miracledb-import-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	n, err := io.Copy(f, io.LimitReader(body, maxImport+1))
	switch {
	case err != nil:
		err = errs.New(errs.Invalid, "reading the request: %w", err)
	case n > maxImport:
		err = errs.New(errs.Limit, "the file has more than %d GB: import it in parts", maxImport>>30)
	default:
		return f, nil
	}
	_ = f.Close()
	return nil, err
}

func importFile(ctx context.Context, o *Options, in *importInput, report func(importProgress)) (*importResult, error) {
	f, err := receive(in.body)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	options, err := in.options()
	if err != nil {
		return nil, err
	}
	c, err := o.Caller(caller(ctx))
	if err != nil {
		return nil, err
	}
	i := &importing{catalog: o.Catalog.Current().In(catalog.DatabaseID), report: report}
	if err := i.find(c.SearchPath, in); err != nil {
		return nil, err
	}
	if i.exists != nil && !o.Guard.Sees(c.Role, i.exists) {
		return nil, errs.SQL(codes.InsufficientPrivilege, "permission denied for table %s", i.name)
	}
	options.Into, options.Progress = i.target(), func(rows int64) { report(importProgress{Phase: "reading", Rows: rows}) }
	if i.table, err = tabular.Open(ctx, f, options); err != nil {
		return nil, err
	}
	if err := i.setKey(in.Key); err != nil {
		return nil, err
	}
	s, err := o.Database.Open(ctx, sessionOf(ctx, "import"))
	if err != nil {
		return nil, err
	}
	run := i.run
	if in.DryRun {
		run = i.check
	}
	if err := errors.Join(run(ctx, s), s.Close()); err != nil {
		return nil, err
	}
	return i.result(!in.DryRun), nil
}

func (i *importing) result(imported bool) *importResult {
	t := i.table
	out := &importResult{Table: i.schema + "." + i.name, Exists: i.exists != nil, Format: t.Format, Details: t.Details, Sheets: t.Sheets, Rows: t.Rows,
		Lines: importCounts{t.Unit(), t.Lines.Header, t.Lines.Imported, t.Lines.Refused, t.Lines.Empty}, Sample: i.sample, Imported: imported}
	for _, c := range t.Columns {
		out.Columns = append(out.Columns, importColumn{c.Name, typeName(c.Type), c.Nulls, c.Example})
	}
	for _, l := range t.Lines.LeftOut {
		out.LeftOut = append(out.LeftOut, importLeftOut(l))
	}
	return out
}
