package nlp_test

import (
	"bufio"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/features/nlp/question"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

type entry struct{ question, want string }

// corpus returns the questions of question/testdata/corpus.txt by schema.
func corpus(t *testing.T) map[string][]entry {
	t.Helper()
	text, err := os.ReadFile("question/testdata/corpus.txt")
	if err != nil {
		t.Fatal(err)
	}
	found := map[string][]entry{}
	schema, asked := "", ""
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		switch {
		case line == "" || line[0] == '#':
		case strings.HasPrefix(line, "== "):
			schema = line[3:]
		case asked == "":
			asked = line
		default:
			found[schema] = append(found[schema], entry{asked, line})
			asked = ""
		}
	}
	return found
}

// load runs a schema's statements; the flights' sample is the demo's.
func load(t *testing.T, c *pgx.Conn, schema string) {
	t.Helper()
	text, err := os.ReadFile("question/testdata/" + schema + ".sql")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.PgConn().Exec(t.Context(), string(text)).ReadAll(); err != nil {
		t.Fatal(err)
	}
	if schema != "flights" {
		return
	}
	f, err := os.Open("../../connectors/studio/sample/flights.jsonl.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	var rows [][]any
	for lines := bufio.NewScanner(z); lines.Scan(); {
		var r struct {
			Date, Origin, Destination string
			Delay, Distance           int32
		}
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			t.Fatal(err)
		}
		at, err := time.Parse(time.DateTime, r.Date)
		if err != nil {
			t.Fatal(err)
		}
		rows = append(rows, []any{at, r.Delay, r.Distance, r.Origin, r.Destination})
	}
	if _, err := c.CopyFrom(t.Context(), pgx.Identifier{"flights"}, []string{"date", "delay", "distance", "origin", "destination"}, pgx.CopyFromRows(rows)); err != nil {
		t.Fatal(err)
	}
}

// run gives a query's rows as texts; a time at midnight is its date.
func run(t *testing.T, c *pgx.Conn, text string, params []string) ([][]string, error) {
	values := make([][]byte, len(params))
	for i, p := range params {
		values[i] = []byte(p)
	}
	r := c.PgConn().ExecParams(t.Context(), text, values, nil, nil, nil).Read()
	out := make([][]string, len(r.Rows))
	for i, row := range r.Rows {
		for _, v := range row {
			cell, _, _ := strings.Cut(strings.TrimSpace(string(v)), " 00:00:00")
			out[i] = append(out[i], cell)
		}
	}
	return out, r.Err
}

// includes tells whether columns of got, in some order, are the columns of want, whatever the order of rows.
func includes(got, want [][]string) bool {
	if len(got) != len(want) || len(got) == 0 {
		return len(got) == len(want)
	}
	pick := func(rows [][]string, columns []int) []string {
		out := make([]string, len(rows))
		for i, r := range rows {
			for _, c := range columns {
				out[i] += r[c] + "\x00"
			}
		}
		slices.Sort(out)
		return out
	}
	var chosen, first []int
	var try func() bool
	try = func() bool {
		if !slices.Equal(pick(got, chosen), pick(want, first)) {
			return false
		}
		if len(first) == len(want[0]) {
			return true
		}
		first = append(first, len(first))
		for c := range got[0] {
			if slices.Contains(chosen, c) {
				continue
			}
			chosen = append(chosen, c)
			if try() {
				return true
			}
			chosen = chosen[:len(chosen)-1]
		}
		first = first[:len(first)-1]
		return false
	}
	return try()
}

// unanswered are the questions that have an answer, but get none.
var unanswered = []string{"where do flights from ATL go?"}

func TestCorpus(t *testing.T) {
	for schema, entries := range corpus(t) {
		t.Run(schema, func(t *testing.T) {
			c := nodetest.Start(t).Connect(t)
			load(t, c, schema)
			for _, e := range entries {
				if ok, confidence, said := judge(t, c, e); !ok && (confidence >= question.Certain || !slices.Contains(unanswered, e.question)) {
					t.Errorf("%s\n%s, confidence %v\nwant %s", e.question, said, confidence, e.want)
				}
			}
		})
	}
}

func judge(t *testing.T, c *pgx.Conn, e entry) (ok bool, confidence float64, said string) {
	t.Helper()
	var text *string
	var params []any
	var unexplained []string
	if err := c.QueryRow(context.Background(), "SELECT * FROM nl_to_sql($1)", e.question).Scan(&text, &params, &confidence, &unexplained); err != nil {
		t.Fatalf("%s: %v", e.question, err)
	}
	if text == nil {
		return e.want == "refuse", 0, fmt.Sprintf("refused: %q", unexplained)
	}
	said = fmt.Sprint(*text, " ", params)
	if e.want == "refuse" {
		return false, confidence, said
	}
	values := make([]string, len(params))
	for i, p := range params {
		values[i] = fmt.Sprint(p)
	}
	got, err := run(t, c, *text, values)
	if err != nil {
		return false, 1, said + ": " + err.Error() // what does not run is never right
	}
	want, err := run(t, c, e.want, nil)
	if err != nil {
		t.Fatalf("%s: %v", e.want, err)
	}
	return includes(got, want), confidence, said
}
