package tabular

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// Options settle what a file does not say. Open obeys each one or fails. The zero Options leaves everything to Open.
type Options struct {
	// Name is the file's; its ending helps where the bytes do not show the format.
	Name string
	// Encoding is a text's, such as windows-1252.
	Encoding string
	// Delimiter separates a text's values: one character, or "tab".
	Delimiter string
	// Quote encloses a text's values: one character, or "none".
	Quote string
	// Decimal is the sign before a number's fraction: "." or ",".
	Decimal string
	// Dates is the order of day, month and year in dates with numbers alone: dmy, mdy or ymd.
	Dates string
	// Header is the number of the line (or row) with the columns' names; 0: it is looked for, -1: there is none.
	Header int
	// Sheet is a workbook's; "": the first visible one with rows.
	Sheet string
	// SuspectLines is "keep" to import every line below the names, or "skip" to leave out those that may be totals, units or notes.
	// By default clear cases are left out, and an unclear one fails.
	SuspectLines string
	// Types replace the inferred types of the columns that they name.
	Types map[string]row.Type
	// Into is the existing table that gets the rows; nil: there is none.
	Into *Target
	// Progress is called now and then with the number of rows that Open has read. It may be nil.
	Progress func(rows int64)
}

// Target is an existing table. Its types decide how values are read.
type Target struct {
	Name    string
	Columns []Column
}

// Column is one of a table's.
type Column struct {
	Name    string
	Type    row.Type
	Nulls   int64
	Example string // a value as the file spells it
}

// Table is what a file holds.
type Table struct {
	Format  string // as people call it: CSV, Excel
	Details []string
	Sheets  []string // all of a workbook
	Columns []Column
	Rows    int64
	Lines   Lines

	source source
	read   []reader // of each column
	cell   []int    // the place of each column in the source's rows
}

// Lines accounts for each line of a text, row of a sheet or Parquet file, or object of JSON.
type Lines struct {
	Header, Imported, Refused, Empty int64
	// LeftOut are the first of the refused ones.
	LeftOut []LeftOut
}

// LeftOut is a line that is not imported.
type LeftOut struct {
	Line         int64
	Reason, Text string
}

// source returns a file's rows any number of times.
type source interface {
	// columns returns the names, and the types that the format itself has, if any. named is false if the file has no names.
	columns() (names []string, types []row.OID, named bool)
	// each calls do for each row, whose cells are valid until it returns. at is the row's number as a person finds it in the file.
	// The first call may deliver rows out of order.
	each(ctx context.Context, do func(at int64, cells []cell) error) error
	// describe fills in the format, its details and the lines, after the first call of each.
	describe(*Table)
	// place is what a row's number counts, such as "line".
	place() string
}

// cell is a value as the file has it.
type cell struct {
	text string
	is   kind
}

type kind byte

const (
	missing    kind = iota
	written         // text that may spell a number or a date in any way
	exact           // typed by the format: a number with a point, a date as in ISO 8601, true or false
	elapsed         // a duration, as PostgreSQL writes an interval
	binary          // bytes
	jsonString      // the content of a JSON string
	document        // JSON text of an object or an array
)

func (c cell) blank() bool { return c.is == missing || strings.TrimSpace(c.text) == "" }

// maxColumns is PostgreSQL's limit on a table's columns.
const maxColumns = 1600

// invalid is an error about the file, with what helps.
func invalid(hint, format string, args ...any) error {
	e := errs.New(errs.Invalid, format, args...)
	if hint != "" {
		return e.WithHint("%s", hint)
	}
	return e
}

// Open reads a file's shape and looks at all its values. The file must stay as it is while the Table is used.
func Open(ctx context.Context, f *os.File, o Options) (*Table, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	s, err := recognise(f, &o, true)
	if err != nil {
		return nil, err
	}
	t := &Table{source: s}
	if err := t.infer(ctx, &o); err != nil {
		return nil, err
	}
	return t, nil
}

func (o *Options) validate() error {
	_, knownOrder := orders[o.Dates]
	switch {
	case o.Decimal != "" && o.Decimal != "." && o.Decimal != ",":
		return invalid("Use a point or a comma.", "invalid decimal separator %q", o.Decimal)
	case o.Dates != "" && !knownOrder:
		return invalid("Use dmy, mdy or ymd.", "invalid order of dates %q", o.Dates)
	case o.SuspectLines != "" && o.SuspectLines != "keep" && o.SuspectLines != "skip":
		return invalid("Use keep or skip.", "invalid choice for suspect lines %q", o.SuspectLines)
	case o.Header < -1:
		return invalid("Use a line number, or -1 for none.", "invalid header %d", o.Header)
	}
	return nil
}

// only refuses the options that depend on the format, except those that this one has.
func (o *Options) only(format string, has ...string) error {
	for _, option := range []struct {
		name string
		set  bool
	}{{"encoding", o.Encoding != ""}, {"delimiter", o.Delimiter != ""}, {"quote", o.Quote != ""}, {"header", o.Header != 0}, {"sheet", o.Sheet != ""}} {
		if option.set && !slices.Contains(has, option.name) {
			return invalid("Leave the option out.", "the option %s does not apply to %s", option.name, format)
		}
	}
	return nil
}

func recognise(f *os.File, o *Options, unpack bool) (source, error) {
	head := make([]byte, 4096)
	n, err := f.ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return nil, err
	}
	head = head[:n]
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	switch {
	case n == 0:
		return nil, invalid("", "the file is empty")
	case bytes.HasPrefix(head, []byte("PAR1")), bytes.HasPrefix(head, []byte("PARE")) && bytes.IndexByte(head, 0) >= 0:
		return openParquet(f, info.Size(), o)
	case bytes.HasPrefix(head, []byte("PK\x03\x04")):
		return openExcel(f, info.Size(), o)
	case bytes.HasPrefix(head, []byte("\xd0\xcf\x11\xe0")):
		return nil, invalid("Save it as .xlsx, or as CSV.", "the file is a workbook in the format of Excel before 2007")
	case bytes.HasPrefix(head, []byte("\x1f\x8b")) && unpack:
		return unpacked(f, o)
	case bytes.HasPrefix(head, []byte("%PDF")):
		return nil, invalid("", "the file is a PDF, which holds no table that can be read safely")
	}
	return recogniseText(f, o)
}

func recogniseText(f *os.File, o *Options) (source, error) {
	t, err := openText(f, o)
	if err != nil {
		return nil, err
	}
	start, err := t.start()
	if err != nil {
		return nil, err
	}
	first := strings.TrimSpace(start)
	if isFence(first) {
		_, first, _ = strings.Cut(first, "\n")
		first = strings.TrimSpace(first)
	}
	ending := strings.ToLower(filepath.Ext(strings.TrimSuffix(o.Name, ".gz")))
	switch lower := strings.ToLower(first); {
	case o.Delimiter != "" && !beginsJSON.MatchString(first):
		return openSeparated(t, o)
	case beginsJSON.MatchString(first), (strings.HasPrefix(first, "{") || strings.HasPrefix(first, "[")) && ending != ".csv" && ending != ".tsv":
		return openJSON(t, o)
	case strings.HasPrefix(lower, "<!doctype html"), strings.HasPrefix(lower, "<html"):
		return nil, invalid("Perhaps a download returned its page in place of the file.", "the file is a web page")
	}
	for i, line := range strings.SplitN(start, "\n", 20) {
		if beginsJSON.MatchString(strings.TrimSpace(line)) && !strings.Contains(line, `""`) && i < 19 {
			return nil, invalid("Remove the lines above it. If the file is CSV, name its delimiter.", "JSON begins in line %d, after text that is not JSON", i+1)
		}
	}
	return openSeparated(t, o)
}

// isFence reports whether a line opens or closes a block of code in Markdown.
func isFence(line string) bool { return strings.HasPrefix(line, "```") }

// mostUnpacked bounds what a compressed file may become, against its own size.
const (
	mostUnpacked  = 200
	alwaysAllowed = 64 << 20
)

// unpacked reads a gzip file through a temporary copy, since its rows are read twice.
func unpacked(f *os.File, o *Options) (source, error) {
	z, err := gzip.NewReader(io.NewSectionReader(f, 0, 1<<62))
	if err != nil {
		return nil, invalid("", "the compressed file cannot be read: %v", err)
	}
	temp, err := os.CreateTemp("", "miracledb-import-")
	if err != nil {
		return nil, err
	}
	_ = os.Remove(temp.Name()) // it lives as long as it is open
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	most := max(info.Size()*mostUnpacked, alwaysAllowed)
	n, err := io.Copy(temp, io.LimitReader(z, most+1))
	if err != nil {
		return nil, invalid("", "the compressed file cannot be read: %v", err)
	}
	if n > most {
		return nil, invalid("If that is expected, unpack it before the import.", "the file becomes more than %d times as large when unpacked", mostUnpacked)
	}
	return recognise(temp, o, false)
}

// Each calls do for every row, with its values as PostgreSQL writes them and nil for NULL. They are valid until do returns.
func (t *Table) Each(ctx context.Context, do func(at int64, values []*string) error) error {
	out, texts := make([]*string, len(t.Columns)), make([]string, len(t.Columns))
	return t.source.each(ctx, func(at int64, cells []cell) error {
		for i, place := range t.cell {
			if out[i] = nil; place >= len(cells) || cells[place].is == missing {
				continue
			}
			value, ok, err := t.read[i](cells[place])
			if err != nil {
				return invalid("", "%s: %v", t.Where(at, i), err)
			}
			if texts[i] = value; ok {
				out[i] = &texts[i]
			}
		}
		return do(at, out)
	})
}

// Where names a value's place in the file, for a message.
func (t *Table) Where(at int64, column int) string {
	return fmt.Sprintf("%s %d, column %s", t.source.place(), at, t.Columns[column].Name)
}

// Unit is what Lines counts: line, row or object.
func (t *Table) Unit() string { return t.source.place() }

// excerpt shortens a text for a message.
func excerpt(s string) string {
	if len(s) > 60 {
		return strings.ToValidUTF8(s[:60], "") + "…"
	}
	return strings.Clone(s)
}
