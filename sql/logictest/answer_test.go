package logictest

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

// firstUserOID is PostgreSQL's FirstNormalObjectId.
const firstUserOID = 16384

// result is what one statement returned.
type result struct {
	fields []pgconn.FieldDescription // nil: the statement has no rows
	rows   []string
	tag    string
}

// answer is what one message returned: the statements that succeeded, and the error of the one that did not.
type answer struct {
	results []result
	err     error
}

func send(ctx context.Context, c *pgconn.PgConn, message string) answer {
	var a answer
	results := c.Exec(ctx, message)
	for results.NextResult() {
		reader := results.ResultReader()
		r := result{fields: slices.Clone(reader.FieldDescriptions())}
		for reader.NextRow() {
			cells := make([]string, len(reader.Values()))
			for i, v := range reader.Values() {
				cells[i] = formatValue(v)
			}
			r.rows = append(r.rows, strings.Join(cells, "|"))
		}
		if tag, err := reader.Close(); err == nil {
			r.tag = tag.String()
			a.results = append(a.results, r)
		}
	}
	a.err = results.Close()
	return a
}

// formatValue quotes a value that could be mistaken for NULL, for two values or for a part of the script.
func formatValue(v []byte) string {
	s := string(v)
	switch {
	case v == nil:
		return "NULL"
	case s == "" || s == "NULL" || s == "----" || s[0] == '"' || s != strings.TrimSpace(s) || strings.ContainsAny(s, "|\n\r"):
		return strconv.Quote(s)
	}
	return s
}

// state returns the SQLSTATE of the answer's error, if it has one.
func (a answer) state() string {
	if e, ok := errors.AsType[*pgconn.PgError](a.err); ok {
		return e.Code
	}
	return ""
}

// lines formats the answer to a message of a step.
func (a answer) lines(st *step, message string) []string {
	var out []string
	for _, r := range a.results {
		if len(r.fields) > 0 {
			out = append(out, header(r.fields))
			if st.unordered || !ordered(message) {
				slices.Sort(r.rows)
			}
			out = append(out, r.rows...)
		}
		if st.command == "exec" || len(r.fields) == 0 {
			out = append(out, r.tag)
		}
	}
	if e, ok := errors.AsType[*pgconn.PgError](a.err); ok {
		return append(out, fmt.Sprintf("ERROR %s: %s", e.Code, strings.ReplaceAll(e.Message, "\n", " ")))
	} else if a.err != nil {
		return append(out, "FAILED "+a.err.Error())
	}
	return out
}

func header(fields []pgconn.FieldDescription) string {
	types := pgtype.NewMap()
	columns := make([]string, len(fields))
	for i, f := range fields {
		name := fmt.Sprint(f.DataTypeOID)
		if typ, ok := types.TypeForOID(f.DataTypeOID); ok {
			name = typ.Name
		} else if f.DataTypeOID >= firstUserOID {
			name = "user-defined"
		}
		columns[i] = f.Name + ":" + name
	}
	return strings.Join(columns, "|")
}

var (
	quoted        = regexp.MustCompile(`'[^']*'|"[^"]*"`)
	parenthesized = regexp.MustCompile(`\([^()]*\)`)
	ordering      = regexp.MustCompile(`(?i)\border\s+by\b|(^|;)\s*fetch\b`)
)

// ordered reports whether a message determines the order of its rows.
func ordered(message string) bool {
	message = quoted.ReplaceAllString(message, " ")
	for parenthesized.MatchString(message) {
		message = parenthesized.ReplaceAllString(message, " ")
	}
	return ordering.MatchString(message)
}

// withoutMessage cuts the message off a line that is an error.
func withoutMessage(line string) string {
	if strings.HasPrefix(line, "ERROR ") {
		line, _, _ = strings.Cut(line, ":")
	}
	return line
}

// matches compares an answer with the script's. With anyOrder, the lines after the first may be in any order.
func matches(expected string, got []string, anyOrder bool) bool {
	var want []string
	if expected != "" {
		want = strings.Split(expected, "\n")
	}
	if anyOrder && len(want) > 0 && len(got) > 0 {
		got = slices.Clone(got)
		slices.Sort(want[1:])
		slices.Sort(got[1:])
	}
	return slices.EqualFunc(want, got, func(w, g string) bool { return w == g || w == withoutMessage(g) })
}

// merge returns PostgreSQL's answer, with only those error messages that the row executor words in the same way.
func merge(postgres, row []string) []string {
	out := slices.Clone(postgres)
	for i, line := range out {
		if !slices.Contains(row, line) {
			out[i] = withoutMessage(line)
		}
	}
	return out
}
