package http

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/tabular"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// sampleRows are shown of a file.
	sampleRows = 10
	// A batch for COPY ends at batchRows, or at batchBytes of text.
	batchRows  = 1000
	batchBytes = 8 << 20
)

// importing is a file on its way into a table.
type importing struct {
	catalog      *catalog.Snapshot
	report       func(importProgress)
	table        *tabular.Table
	schema, name string
	exists       *catalog.Relation
	key          []string // of a new table
	sample       [][]*string
}

// find resolves the table's name as a statement does: along the search path, whose first schema gets a new table.
func (i *importing) find(searchPath []string, in *importInput) error {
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
		if rel, ok := i.catalog.Lookup(schema, name); ok {
			i.schema, i.exists = schema, rel
			break
		}
	}
	return nil
}

// target describes the existing table; nil: there is none.
func (i *importing) target() *tabular.Target {
	if i.exists == nil {
		return nil
	}
	t := &tabular.Target{Name: i.schema + "." + i.name}
	for _, c := range i.exists.Columns {
		if !c.Hidden && c.Generated == "" {
			t.Columns = append(t.Columns, tabular.Column{Name: c.Name, Type: c.Type})
		}
	}
	return t
}

// setKey resolves the columns of the primary key. An existing table must have that key already.
func (i *importing) setKey(names []string) error {
	for _, name := range names {
		at := i.table.Find(name)
		if at < 0 {
			return errs.SQL(codes.UndefinedColumn, "the key names column %s, which the file does not have", name)
		}
		i.key = append(i.key, i.table.Columns[at].Name)
	}
	if i.exists != nil && len(names) > 0 && !slices.EqualFunc(i.exists.Key, i.key, func(c int, name string) bool { return i.exists.Columns[c].Name == name }) {
		return errs.New(errs.Invalid, "%s.%s exists, and its primary key is not (%s)", i.schema, i.name, strings.Join(i.key, ", ")).
			WithHint("Leave the key out, or change the table first.")
	}
	return nil
}

// column returns the existing table's column of a name; nil: the table is new.
func (i *importing) column(name string) *catalog.Column {
	if i.exists == nil {
		return nil
	}
	return &i.exists.Columns[slices.IndexFunc(i.exists.Columns, func(c catalog.Column) bool { return c.Name == name })]
}

func typeName(t row.Type) string {
	if t.Enum() != nil {
		return t.String()
	}
	return expr.FormatType(t.OID, t.TypMod())
}

// check parses every value without writing it.
func (i *importing) check(ctx context.Context, s sql.Session) error {
	types := make([]row.Type, len(i.table.Columns))
	for n, c := range i.table.Columns {
		types[n] = s.Bind(c.Type)
	}
	return i.parse(ctx, "checking", s.Format(), types, func([]row.Row) error { return nil })
}

// run creates the table, copies the rows and advances the sequences, as one transaction.
func (i *importing) run(ctx context.Context, s sql.Session) error {
	target := sql.Quote(i.schema) + "." + sql.Quote(i.name)
	var names, definitions, key []string
	for _, c := range i.table.Columns {
		names = append(names, sql.Quote(c.Name))
		definitions = append(definitions, sql.Quote(c.Name)+" "+typeName(c.Type))
	}
	for _, name := range i.key {
		key = append(key, sql.Quote(name))
	}
	if len(key) > 0 {
		definitions = append(definitions, "PRIMARY KEY ("+strings.Join(key, ", ")+")")
	}
	if i.exists == nil {
		if _, err := firstRow(ctx, s, fmt.Sprintf("CREATE TABLE %s (%s)", target, strings.Join(definitions, ", "))); err != nil {
			return err
		}
	}
	r, err := execute(ctx, s, fmt.Sprintf("COPY %s (%s) FROM STDIN", target, strings.Join(names, ", ")))
	if err != nil {
		return err
	}
	counters := i.counters()
	if err := i.copy(ctx, s.Format(), r.Copy(), counters); err != nil {
		r.Copy().Fail(err)
		return errors.Join(err, r.Close())
	}
	if err := r.Close(); err != nil {
		return err
	}
	for _, c := range counters {
		note, err := c.advance(ctx, s)
		if err != nil {
			return err
		}
		if note != "" {
			i.table.Details = append(i.table.Details, note)
		}
	}
	i.report(importProgress{"committing", i.table.Rows, i.table.Rows})
	return s.Sync(ctx)
}

// execute runs one statement of the server's own in the session's transaction.
func execute(ctx context.Context, s sql.Session, text string) (sql.Result, error) {
	list, err := s.Parse(bind.InCatalog(text))
	if err != nil {
		return nil, err
	}
	p, err := s.Prepare(ctx, list[0], nil)
	if err != nil {
		return nil, err
	}
	return s.ExecuteOnce(ctx, p, nil)
}

// firstRow runs a statement and returns its first row; nil: it has none.
func firstRow(ctx context.Context, s sql.Session, text string) (row.Row, error) {
	r, err := execute(ctx, s, text)
	if err != nil {
		return nil, err
	}
	var first row.Row
	rows, err := r.Next(ctx)
	if err == nil {
		for _, v := range rows[0] {
			first = append(first, row.Own(v))
		}
	} else if err == io.EOF {
		err = nil
	}
	return first, errors.Join(err, r.Close())
}

func (i *importing) copy(ctx context.Context, format row.Format, to *sql.Copy, counters []*counter) error {
	types := make([]row.Type, len(to.Columns))
	for n, c := range to.Columns {
		types[n] = c.Type
		if c.Type.OID != i.table.Columns[n].Type.OID {
			return errs.SQL(codes.SerializationFailure, "the type of column %s changed while the file was read", c.Name).WithHint("Import the file again.")
		}
	}
	if err := i.parse(ctx, "importing", format, types, func(rows []row.Row) error {
		for _, c := range counters {
			c.see(rows)
		}
		return to.Write(ctx, rows)
	}); err != nil {
		return err
	}
	return to.Done(ctx)
}

// parse turns the file's values into rows of these types, and passes them on in batches.
func (i *importing) parse(ctx context.Context, phase string, format row.Format, types []row.Type, write func([]row.Row) error) error {
	required := make([]bool, len(types))
	for n, c := range i.table.Columns {
		have := i.column(c.Name)
		required[n] = have != nil && have.NotNull || slices.Contains(i.key, c.Name)
	}
	rows, done, size, growth := make([]row.Row, 0, batchRows), int64(0), 0, row.StatementGrowth(0)
	flush := func() error {
		err := write(rows)
		done += int64(len(rows))
		rows, size, growth = rows[:0], 0, row.StatementGrowth(0)
		i.report(importProgress{phase, done, i.table.Rows})
		return err
	}
	err := i.table.Each(ctx, func(at int64, values []*string) (err error) {
		one := make(row.Row, len(values))
		for c, v := range values {
			if v != nil {
				if one[c], err = format.ParseText(types[c], *v); err == nil {
					err = growth.Parsed(types[c], one[c], len(*v))
				}
				size += len(*v)
			} else if required[c] {
				err = errs.SQL(codes.NotNullViolation, "null value violates not-null constraint")
			}
			if err != nil {
				return located(err, i.table.Where(at, c))
			}
		}
		if len(i.sample) < sampleRows {
			i.sample = append(i.sample, shortened(values))
		}
		if rows = append(rows, one); len(rows) == batchRows || size > batchBytes {
			return flush()
		}
		return nil
	})
	if err != nil {
		return err
	}
	return flush()
}

// located begins an error's message with a place in the file.
func located(err error, where string) error {
	var e *errs.Error
	if !errors.As(err, &e) {
		return err
	}
	out := *e
	out.Message = where + ": " + e.Message
	return &out
}

func shortened(values []*string) []*string {
	out := make([]*string, len(values))
	for i, v := range values {
		if v != nil && len(*v) > 200 {
			out[i] = new(strings.ToValidUTF8((*v)[:200], "") + "…")
		} else if v != nil {
			out[i] = new(*v)
		}
	}
	return out
}
