package tabular

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// nothing holds the words that stand for a missing value. They mean NULL only in a column that is not text, because NA
// is also the code of Namibia.
var nothing = map[string]bool{"": true, "null": true, "na": true, "n/a": true, "#n/a": true, "nan": true, "-": true, `\n`: true, "none": true, ".": true,
	"#value!": true, "#div/0!": true, "#ref!": true, "?": true}

func isNothing(s string) bool {
	return s == "" || len(s) <= 7 && (s[0] < '0' || s[0] > '9') && nothing[strings.ToLower(s)]
}

func isBoolean(s string) bool { return strings.EqualFold(s, "true") || strings.EqualFold(s, "false") }

// identifier matches a telephone number or an IPv4 address. A column with only such values stays text, although they
// could be read as numbers with thousands separators.
var identifier = regexp.MustCompile(`^\d{3} \d{3} \d{3}$|^\d{1,3}(\.([01]\d\d|2[0-4]\d|25[0-5])){3}$`)

// column collects what the values of one column reveal about its type.
type column struct {
	// given is the family of the column's type if an option, the target table or the file format specifies that type.
	// It is unknown if the type must be inferred.
	given family
	// words counts the cells that stand for a missing value (see isNothing), and values counts the other cells.
	values, words int64
	example, word string
	// grouped is the first number with a comma.
	grouped string

	booleans, durations, identifiers int64
	numbers, moments                 ways
	fraction                         [2]bool // for each way, whether some number is not a bigint
	date, time, zone                 int64   // how many values have each part
	// spoiler is the first value that is neither a number nor a date, in a column that otherwise looks typed: several
	// typed values precede it, or mostlyTyped is set. mostlyTyped is set when the column is typed in the file's sample.
	// A note names the spoiler as the reason why the column is text.
	mostlyTyped bool
	spoiler     witness
}

func (c *column) observe(at int64, v cell, dates *convention) {
	s := strings.TrimSpace(v.text)
	if isNothing(s) && v.is != binary && (v.is != exact || c.given != numbers) && (c.given != numbers || !strings.EqualFold(s, "nan")) {
		c.words++
		if s != "" && c.word == "" {
			c.word = strings.Clone(s)
		}
		return
	}
	c.values++
	if c.values == 1 && v.is != binary {
		c.example = excerpt(s)
	}
	if c.given == unknown {
		if isBoolean(s) {
			c.booleans++
		} else if v.is == elapsed {
			c.durations++
		} else if c.identifiers == c.values-1 && identifier.MatchString(s) {
			c.identifiers++
		}
	}
	wasTyped := c.numbers.foreign.at == 0 || c.moments.foreign.at == 0
	if c.given == numbers || c.given == unknown && c.numbers.foreign.at == 0 {
		var read [2]string
		for way, point := range points {
			if way > 0 && (v.is == exact || !strings.ContainsAny(s, ".,")) {
				read[way], c.fraction[way] = read[0], c.fraction[way] || !isWhole(read[0])
				break
			}
			read[way], _ = parseNumber(s, point, v.is == exact || c.given == numbers)
			c.fraction[way] = c.fraction[way] || !isWhole(read[way])
		}
		c.numbers.observe(at, s, read[:])
		if c.grouped == "" && strings.Contains(s, ",") {
			c.grouped = excerpt(s)
		}
	}
	if c.given == moments || c.given == unknown && c.moments.foreign.at == 0 {
		c.observeMoment(at, s, dates.told >= 0)
	}
	if wasTyped && (c.values > 2 || c.mostlyTyped) && c.numbers.foreign.at > 0 && c.moments.foreign.at > 0 {
		c.spoiler.keepFirst(at, s)
	}
}

func (c *column) observeMoment(at int64, s string, told bool) {
	var read [3]string
	var found moment
	for way := range read {
		if way > 0 && !dependsOnOrder(s) {
			read[way] = read[0]
		} else if m, ok := readMoment(s, order(way), told); ok {
			read[way], found = m.String(), m
		}
	}
	c.moments.observe(at, s, read[:])
	if found.date != "" {
		c.date++
	}
	if found.time != "" {
		c.time++
	}
	if found.zone != "" {
		c.zone++
	}
}

// family returns the family of the specified type, or else the family that all values share.
func (c *column) family() family {
	switch {
	case c.given != unknown:
		return c.given
	case c.values == 0, c.identifiers == c.values:
		return texts
	case c.booleans == c.values, c.durations == c.values:
		return others
	case c.numbers.foreign.at == 0:
		return numbers
	case c.moments.foreign.at > 0, c.date > 0 && c.date < c.values, c.zone > 0 && c.zone < c.time:
		// Dates mixed with bare times are text too, as are times with and without a zone: they cannot be compared.
		return texts
	}
	return moments
}

// inferType returns the type of a column whose numbers are read in the given way.
func (c *column) inferType(way int) row.OID {
	switch f := c.family(); {
	case f == texts:
		return row.Text
	case c.booleans > 0:
		return row.Bool
	case c.durations > 0:
		return row.Interval
	case f == numbers && c.fraction[way]:
		return row.Numeric
	case f == numbers:
		return row.Int8
	case c.date == 0 && c.zone > 0:
		return row.TimeTZ
	case c.date == 0:
		return row.Time
	case c.time == 0:
		return row.Date
	case c.zone > 0:
		return row.TimestampTZ
	}
	return row.Timestamp
}

// inference decides how the columns of a table are read.
type inference struct {
	*Table
	decimal, dates convention
	// notes are added to the table's details.
	notes []string
}

// infer looks at all values and decides how each column is read.
func (t *Table) infer(ctx context.Context, o *Options) error {
	in := &inference{Table: t, decimal: convention{option: "decimal", names: []string{".", ","}}, dates: convention{option: "dates", names: []string{"ymd", "dmy", "mdy"}}}
	in.decimal.told = slices.Index(in.decimal.names, o.Decimal)
	in.dates.told = slices.Index(in.dates.names, o.Dates)
	names, types, named := t.source.columns()
	columns, err := declare(names, named, o)
	if err != nil {
		return err
	}
	list := make([]column, len(names))
	for i := range columns {
		if columns[i].Type.OID == 0 && types != nil {
			columns[i].Type = row.T(types[i])
		}
		f, ok := t.source.(*framed)
		list[i].given = familyOf(columns[i].Type)
		list[i].mostlyTyped = ok && f.typed[i]
	}
	if err := t.source.forEach(ctx, func(at int64, cells []cell) error {
		t.Rows++
		if t.Rows%4096 == 0 && o.Progress != nil {
			o.Progress(t.Rows)
		}
		for i := range min(len(list), len(cells)) {
			if cells[i].is != missing {
				list[i].observe(at, cells[i], &in.dates)
			}
		}
		return nil
	}); err != nil {
		return err
	}
	t.source.describe(t)
	t.cell = selectColumns(list, names, named, o)
	if len(t.cell) > maxColumns {
		return invalid("", "the file has %d columns: a table has at most %d", len(t.cell), maxColumns)
	}
	if o.Into != nil {
		if err := o.Into.check(columns, names, t.cell, named); err != nil {
			return err
		}
	}
	in.learn(list)
	for _, i := range t.cell {
		if err := in.add(columns[i], &list[i]); err != nil {
			return err
		}
	}
	t.Details = append(t.Details, in.notes...)
	return nil
}

// selectColumns returns the indexes of the columns to import. It omits columns that have neither a name nor a value. In
// a file without a header it omits only trailing columns, because columns are then identified by position.
func selectColumns(list []column, names []string, named bool, o *Options) (kept []int) {
	for i := len(list) - 1; i >= 0; i-- {
		needed := !named && (len(kept) > 0 || o.Into != nil && i < len(o.Into.Columns))
		if needed || list[i].values > 0 || list[i].word != "" || strings.TrimSpace(names[i]) != "" {
			kept = append(kept, i)
		}
	}
	slices.Reverse(kept)
	return kept
}

// learn records the decimal separator and the date order that some columns prove, so that they can settle ambiguous
// columns.
func (in *inference) learn(list []column) {
	for i := range list {
		switch c := &list[i]; c.family() {
		case numbers:
			in.decimal.learn(&c.numbers)
		case moments:
			in.dates.learn(&c.moments)
		}
	}
	if f, ok := in.source.(*framed); ok && in.decimal.shown == [3]bool{} {
		text, ok := f.grid.(*separated)
		in.decimal.shown[0] = ok && text.separator == "," // a file with decimal commas usually has another separator
	} else if !ok {
		in.decimal.shown[0] = true // JSON and Parquet are written by programs, which use a point
	}
}

// add decides how a column is read, and appends it to the table.
func (in *inference) add(out Column, c *column) error {
	way, doubt := 0, (*unclear)(nil)
	switch c.family() {
	case numbers:
		way, doubt = in.decimal.choose(&c.numbers)
	case moments:
		way, doubt = in.dates.choose(&c.moments)
	}
	switch {
	case doubt != nil && doubt.mixed && c.given == unknown:
		out.Type, c.spoiler = row.T(row.Text), doubt.witness
	case doubt != nil:
		return invalid(doubt.hint, "%s %d, column %s: %q %s", in.source.place(), doubt.at, out.Name, doubt.value, doubt.fault)
	case c.given == unknown:
		out.Type = row.T(c.inferType(way))
	}
	in.noteLosses(out, c, way)
	out.Example = c.example
	out.Nulls = in.Rows - c.values
	if f := familyOf(out.Type); f == texts || f == documents {
		out.Nulls -= c.words
	} else if c.word != "" {
		in.notes = append(in.notes, fmt.Sprintf("%q in %s is NULL", c.word, out.Name))
	}
	if c.spoiler.at > 0 && c.given == unknown && out.Type.OID == row.Text {
		in.notes = append(in.notes, fmt.Sprintf("%s is text because of %q in %s %d", out.Name, c.spoiler.value, in.source.place(), c.spoiler.at))
	}
	in.Columns = append(in.Columns, out)
	in.read = append(in.read, newReader(out.Type, way, c.given != unknown, in.dates.told >= 0))
	return nil
}

// noteLosses adds a note for each reading that may surprise the user: a comma whose meaning was chosen without the
// decimal option, and a time of day or a time zone that the column's type drops.
func (in *inference) noteLosses(out Column, c *column, way int) {
	note := func(format string, args ...any) { in.notes = append(in.notes, fmt.Sprintf(format, args...)) }
	switch f := familyOf(out.Type); {
	case f == numbers && in.decimal.told < 0 && c.grouped != "" && len(in.decimal.findPossible(&c.numbers)) > 1:
		read, _ := parseNumber(c.grouped, points[way], true)
		note("%q in %s is read as %s", c.grouped, out.Name, read)
	case f == numbers && in.decimal.told < 0 && way > 0 && c.fraction[way]:
		note("%s has decimal commas", out.Name)
	case out.Type.OID == row.Date && c.time > 0:
		note("the times of day in %s are dropped", out.Name)
	case (out.Type.OID == row.Timestamp || out.Type.OID == row.Time) && c.zone > 0:
		note("the time zones in %s are dropped", out.Name)
	}
}
