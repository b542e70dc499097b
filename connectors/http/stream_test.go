package http_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// ask sends a query whose answer is lines; its body is closed when the test ends.
func ask(t *testing.T, s *nodetest.Server, request string) (*http.Response, *bufio.Scanner) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+s.HTTP+"/v1/query", strings.NewReader(request))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Accept", "application/x-ndjson")
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, 1<<20)
	return resp, lines
}

// told are the lines of an answer without what differs each time.
func told(t *testing.T, s *nodetest.Server, request string) string {
	t.Helper()
	resp, lines := ask(t, s, request)
	out := []string{fmt.Sprint(resp.StatusCode)}
	for lines.Scan() {
		var line map[string]json.RawMessage
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil || len(line) != 1 {
			t.Fatalf("%v: %s", err, lines.Text())
		}
		if stats := line["stats"]; stats != nil {
			var st struct {
				Command   string
				Rows      int
				Ms        float64
				Truncated bool
				Engine    string
				FreshAsOf time.Time `json:"fresh_as_of"`
			}
			if err := json.Unmarshal(stats, &st); err != nil || st.Ms <= 0 || (st.Engine == "row executor") != (strings.HasPrefix(st.Command, "SELECT") && time.Since(st.FreshAsOf) < time.Minute) {
				t.Fatalf("%v: %s", err, stats)
			}
			out = append(out, fmt.Sprint(st.Command, " ", st.Rows, " ", st.Truncated))
			continue
		}
		out = append(out, lines.Text())
	}
	return strings.Join(out, "\n")
}

func TestQueryLines(t *testing.T) {
	s := nodetest.Start(t)
	for _, c := range []struct{ request, want string }{
		{`{"sql":"CREATE TABLE t (id int PRIMARY KEY, big bigint, j json); INSERT INTO t VALUES (1, 9007199254740993, '{\n\"a\": 1}'), (2, NULL, NULL); SELECT * FROM t ORDER BY 1"}`,
			`200
{"columns":[]}
CREATE TABLE 0 false
{"columns":[]}
INSERT 0 2 0 false
{"columns":[{"name":"id","type":"integer"},{"name":"big","type":"bigint"},{"name":"j","type":"json"}]}
{"rows":[[1,"9007199254740993",{ "a": 1}],[2,null,null]]}
SELECT 2 2 false`},
		{`{"sql":"SELECT i FROM generate_series(1, 5) i WHERE i > $1","params":[1],"max_rows":2}`,
			`200
{"columns":[{"name":"i","type":"integer"}]}
{"rows":[[2],[3]]}
SELECT 4 2 true`},
		{`{"sql":"SELECT 1;\n SELEC 2"}`, `400
{"error":{"code":"42601","message":"syntax error at or near \"SELEC\"","position":12}}`},
		{`{"sql":"SELECT 1; SELECT nope FROM t"}`, `200
{"columns":[{"name":"?column?","type":"integer"}]}
{"rows":[[1]]}
SELECT 1 1 false
{"error":{"code":"42703","message":"column \"nope\" does not exist","position":18}}`},
		{`{"sql":"SELECT 1/0"}`, `400
{"error":{"code":"22012","message":"division by zero"}}`},
		{`{"sql":"BEGIN; DELETE FROM t"}`, `200
{"columns":[]}
BEGIN 0 false
{"columns":[]}
DELETE 2 0 false
{"error":{"code":"25000","message":"the request has left a transaction open, which was rolled back","hint":"Send BEGIN, the statements and COMMIT in one request."}}`},
		{`{"sql":"SELECT count(*) FROM t"}`, `200
{"columns":[{"name":"count","type":"bigint"}]}
{"rows":[["2"]]}
SELECT 1 1 false`},
	} {
		if got := told(t, s, c.request); got != c.want {
			t.Errorf("%s\ngot  %s\nwant %s", c.request, got, c.want)
		}
	}
}

func TestQueryAsOf(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
	at := nodetest.Text(t, c, "SELECT pg_sleep(0.002)::text || clock_timestamp()")
	nodetest.Exec(t, c, "INSERT INTO t VALUES (2)")
	for request, want := range map[string]string{
		`{"sql":"SELECT * FROM t","as_of":"` + at + `"}`:           `{"rows":[[1]]}`,
		`{"sql":"SELECT * FROM t"}`:                                `{"rows":[[1],[2]]}`,
		`{"sql":"INSERT INTO t VALUES (3)","as_of":"` + at + `"}`:  `"code":"25006"`,
		`{"sql":"SELECT * FROM t","as_of":"x'; DROP TABLE t; --"}`: `is neither a time nor a position`,
	} {
		if got := told(t, s, request); !strings.Contains(got, want) {
			t.Errorf("%s\ngot %s", request, got)
		}
	}
}

// Rows come while the query runs, and another request ends it.
func TestQueryCancel(t *testing.T) {
	s := nodetest.Start(t)
	const endless = `{"sql":"SELECT a.i FROM generate_series(1, 100000) a(i), generate_series(1, 100000) b(i)","id":"mine"}`
	_, lines := ask(t, s, endless)
	for range 3 {
		if !lines.Scan() {
			t.Fatal("no rows: ", lines.Err())
		}
	}
	if got := told(t, s, endless); !strings.HasPrefix(got, "409\n") {
		t.Errorf("the id is taken: %.200s", got)
	}
	if status, body := do(t, s, "DELETE", "/v1/query/mine", ""); status != 204 || body != "" {
		t.Fatal(status, body)
	}
	last := ""
	for lines.Scan() {
		last = lines.Text()
	}
	if want := `{"error":{"code":"57014","message":"canceling statement due to user request"}}`; last != want {
		t.Errorf("the last line is %.200s", last)
	}
	if status, _ := do(t, s, "DELETE", "/v1/query/mine", ""); status != 404 {
		t.Errorf("cancelled twice: %d", status)
	}
}

// A client that goes away ends its query.
func TestQueryLeft(t *testing.T) {
	s := nodetest.Start(t)
	resp, lines := ask(t, s, `{"sql":"SELECT a.i FROM generate_series(1, 100000) a(i), generate_series(1, 100000) b(i)"}`)
	lines.Scan()
	_ = resp.Body.Close()
	nodetest.Eventually(t, s.Connect(t), "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'http'", "0")
}
