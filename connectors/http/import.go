package http

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/tabular"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxImport bounds an uploaded file, which waits on the disk while it is read.
const maxImport = 16 << 30

type importInput struct {
	File      string `query:"file" doc:"the file's name: it names the table if you do not" example:"orders.csv"`
	Table     string `query:"table" doc:"the table, with its schema if that is not in the search path; one that is not there is made" example:"orders"`
	DryRun    bool   `query:"dry_run" doc:"read the file and tell what would come, without a change"`
	Encoding  string `query:"encoding" doc:"of a text that does not tell it" example:"windows-1252"`
	Delimiter string `query:"delimiter" doc:"between values: one character, or tab"`
	Decimal   string `query:"decimal" doc:"the sign before a fraction: a point or a comma"`
	Dates     string `query:"dates" doc:"the order of a date's numbers" enum:",dmy,mdy,ymd"`
	Header    int    `query:"header" doc:"the line with the names; -1: there is none; default: it is found" minimum:"-1"`
	Sheet     string `query:"sheet" doc:"of a workbook; default: the first with rows"`

	body io.Reader
}

// Resolve takes the body as it comes: it may be larger than the memory.
func (i *importInput) Resolve(ctx huma.Context) []error {
	i.body = ctx.BodyReader()
	return nil
}

type importColumn struct {
	Name    string `json:"name"`
	Type    string `json:"type"`
	Nulls   int64  `json:"nulls,omitempty" doc:"rows without a value"`
	Example string `json:"example,omitempty" doc:"a value as it stands in the file"`
}

type importOutput struct {
	Body struct {
		Table    string         `json:"table"`
		Exists   bool           `json:"exists" doc:"the table was there before"`
		Format   string         `json:"format" example:"CSV"`
		Details  []string       `json:"details,omitempty" doc:"how the file was read" example:"[\"separated by semicolon\"]"`
		Columns  []importColumn `json:"columns"`
		Rows     int64          `json:"rows"`
		Sample   [][]*string    `json:"sample,omitempty" doc:"the first rows as they are, or would be, stored"`
		Imported bool           `json:"imported"`
	}
}

// sampleRows are shown of a file.
const sampleRows = 10

func registerImport(api huma.API, o *Options) {
	huma.Register(api, huma.Operation{OperationID: "import", Method: http.MethodPost, Path: "/v1/import", Summary: "Import a file as a table, or as more rows of one",
		Description: "The body is the file as it is: CSV, TSV, JSON, JSON Lines, Parquet, Excel (.xlsx), also compressed with gzip. Format, encoding, separator, header and " +
			"types are recognised. What can be read in two ways is refused, and the error names the value and the option that settles it. All rows come in, or none.",
		RequestBody: &huma.RequestBody{Content: map[string]*huma.MediaType{"application/octet-stream": {}}}},
		func(ctx context.Context, in *importInput) (*importOutput, error) {
			out, err := importFile(ctx, o, in)
			if err != nil {
				return nil, failure(err)
			}
			return out, nil
		})
}

func importFile(ctx context.Context, o *Options, in *importInput) (*importOutput, error) {
	f, err := os.CreateTemp("", "miracledb-import-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	if err := os.Remove(f.Name()); err != nil { // it lives as long as it is open
		return nil, err
	}
	if n, err := io.Copy(f, io.LimitReader(in.body, maxImport+1)); err != nil {
		return nil, errs.New(errs.Invalid, "reading the request: %w", err)
	} else if n > maxImport {
		return nil, errs.New(errs.Limit, "the file has more than %d GB: import it in parts", maxImport>>30)
	}
	t, err := tabular.Open(ctx, f, tabular.Options{Name: in.File, Encoding: in.Encoding, Delimiter: in.Delimiter, Decimal: in.Decimal, Dates: in.Dates,
		Header: in.Header, Sheet: in.Sheet})
	if err != nil {
		return nil, err
	}
	c, err := o.Caller(caller(ctx))
	if err != nil {
		return nil, err
	}
	i := &importing{table: t}
	if err := i.find(o.Catalog.Current().In(catalog.DatabaseID), c.SearchPath, in); err != nil {
		return nil, err
	}
	out := &importOutput{}
	b := &out.Body
	b.Table, b.Format, b.Details, b.Rows = i.schema+"."+i.name, t.Format, t.Details, t.Rows
	if b.Exists = i.exists != nil; b.Exists {
		if !o.Guard.Sees(c.Role, i.exists) {
			return nil, errs.SQL(codes.InsufficientPrivilege, "permission denied for table %s", i.name)
		}
		if err := i.match(); err != nil {
			return nil, err
		}
	}
	for _, c := range t.Columns {
		b.Columns = append(b.Columns, importColumn{c.Name, expr.FormatType(c.Type, -1), c.Nulls, c.Example})
	}
	if b.Sample, err = firstRows(ctx, t); err != nil || in.DryRun {
		return out, err
	}
	s, err := o.Database.Open(ctx, sessionOf(ctx, "import"))
	if err != nil {
		return nil, err
	}
	err = errors.Join(i.run(ctx, s), s.Close())
	b.Imported = err == nil
	return out, err
}

var errSampled = errors.New("enough rows")

func firstRows(ctx context.Context, t *tabular.Table) (out [][]*string, err error) {
	err = t.Each(ctx, func(values []*string) error {
		one := make([]*string, len(values))
		for i, v := range values {
			if v != nil {
				text := *v
				if len(text) > 200 {
					text = strings.ToValidUTF8(text[:200], "") + "…"
				}
				one[i] = &text
			}
		}
		if out = append(out, one); len(out) == sampleRows {
			return errSampled
		}
		return nil
	})
	if errors.Is(err, errSampled) {
		err = nil
	}
	return out, err
}

// importing is a file on its way into a table.
type importing struct {
	table        *tabular.Table
	schema, name string
	exists       *catalog.Relation
}

// find resolves the table's name as a statement does: along the search path, whose first schema gets a new table.
func (i *importing) find(snap *catalog.Snapshot, searchPath []string, in *importInput) error {
	schema, name, _ := strings.Cut(in.Table, ".")
	if name == "" {
		name = schema
	} else {
		searchPath = []string{schema}
	}
	if name == "" {
		base := path.Base(strings.ReplaceAll(strings.TrimSuffix(in.File, ".gz"), `\`, "/"))
		name = tabular.Name(strings.TrimSuffix(base, path.Ext(base)), "imported")
	}
	if len(searchPath) == 0 {
		return errs.SQL(codes.InvalidSchemaName, "no schema has been selected to create in").WithHint("Name the table with its schema.")
	}
	i.schema, i.name = searchPath[0], name
	for _, schema := range searchPath {
		if rel, ok := snap.Lookup(schema, name); ok {
			i.schema, i.exists = schema, rel
			break
		}
	}
	return nil
}

// match finds a column of the table that is there for each of the file's.
func (i *importing) match() error {
	var missing []string
	for _, c := range i.table.Columns {
		if !slices.ContainsFunc(i.exists.Columns, func(have catalog.Column) bool { return have.Name == c.Name && !have.Hidden }) {
			missing = append(missing, c.Name)
		}
	}
	if len(missing) > 0 {
		return errs.SQL(codes.UndefinedColumn, "%s.%s has no column %s", i.schema, i.name, strings.Join(missing, ", ")).
			WithHint("Rename the columns in the file, or name another table.")
	}
	return nil
}

// run makes the table and copies the rows, as one transaction.
func (i *importing) run(ctx context.Context, s sql.Session) error {
	target := sql.Quote(i.schema) + "." + sql.Quote(i.name)
	var names, definitions []string
	for _, c := range i.table.Columns {
		names = append(names, sql.Quote(c.Name))
		definitions = append(definitions, sql.Quote(c.Name)+" "+expr.FormatType(c.Type, -1))
	}
	if i.exists == nil {
		if r, err := execute(ctx, s, fmt.Sprintf("CREATE TABLE %s (%s)", target, strings.Join(definitions, ", "))); err != nil {
			return err
		} else if err := r.Close(); err != nil {
			return err
		}
	}
	r, err := execute(ctx, s, fmt.Sprintf("COPY %s (%s) FROM STDIN", target, strings.Join(names, ", ")))
	if err != nil {
		return err
	}
	if err := i.copy(ctx, s.Format(), r.Copy()); err != nil {
		r.Copy().Fail(err)
		return errors.Join(err, r.Close())
	}
	if err := r.Close(); err != nil {
		return err
	}
	return s.Sync(ctx)
}

// execute runs one statement in the session's transaction.
func execute(ctx context.Context, s sql.Session, text string) (sql.Result, error) {
	list, err := s.Parse(text)
	if err != nil {
		return nil, err
	}
	p, err := s.Prepare(ctx, list[0], nil)
	if err != nil {
		return nil, err
	}
	return s.Execute(ctx, p, nil)
}

// copy feeds the rows in batches.
func (i *importing) copy(ctx context.Context, format row.Format, to *sql.Copy) error {
	const batch = 1000
	rows, n := make([]row.Row, 0, batch), int64(0)
	growth := row.StatementGrowth(0)
	flush := func() error {
		err := to.Write(ctx, rows)
		rows, growth = rows[:0], row.StatementGrowth(0)
		return err
	}
	err := i.table.Each(ctx, func(values []*string) error {
		one := make(row.Row, len(values))
		n++
		for c, v := range values {
			if v == nil {
				continue
			}
			var err error
			if one[c], err = format.ParseText(to.Columns[c].Type, *v); err == nil {
				err = growth.Parsed(to.Columns[c].Type, one[c], len(*v))
			}
			if err != nil {
				var e *errs.Error
				if errors.As(err, &e) && e.Detail == "" {
					return e.WithDetail("Row %d of the file, column %s.", n, to.Columns[c].Name)
				}
				return err
			}
		}
		if rows = append(rows, one); len(rows) == batch {
			return flush()
		}
		return nil
	})
	if err == nil {
		err = flush()
	}
	if err != nil {
		return err
	}
	return to.Done(ctx)
}
