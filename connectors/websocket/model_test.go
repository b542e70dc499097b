package websocket_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// followed are relations, and live queries.
var followed = []string{"t", "bag", "s", "sums", "parities", "s__rejected",
	"SELECT * FROM big", "SELECT n % 3 AS rest FROM t WHERE n > 2", "SELECT n, mood FROM s WHERE id % 2 = 0", "SELECT total FROM sums"}

const (
	createT   = "CREATE TABLE t (id int PRIMARY KEY, n int)"
	createBag = "CREATE TABLE bag (id int, n int)"
	// overT are dropped and created around what replaces t.
	overT = `CREATE MATERIALIZED VIEW sums AS SELECT id % 4 AS g, sum(n) AS total FROM t GROUP BY 1;
		CREATE MATERIALIZED VIEW parities AS SELECT n % 2 AS parity FROM t; CREATE VIEW big AS SELECT id, n FROM t WHERE n > 4`
	dropOverT = "DROP MATERIALIZED VIEW sums, parities; DROP VIEW big"
)

// world changes a server one append at a time, and notes what SELECT returns after each.
type world struct {
	t       *testing.T
	random  *rand.Rand
	dir     string
	server  atomic.Pointer[nodetest.Process]
	states  []state
	checked bool // s has its check
	moods   int  // how often its label was renamed
}

// state is the result of each subject after a step, which made its append in (before, after].
type state struct {
	before, after uint64
	step          string
	rows          map[string]string
}

func (w *world) post(path string, body any) (int, []byte) {
	w.t.Helper()
	b, _ := json.Marshal(body)
	resp, err := http.Post("http://"+w.server.Load().HTTP+path, "application/json", bytes.NewReader(b))
	if err != nil {
		w.t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	b, _ = io.ReadAll(resp.Body)
	return resp.StatusCode, b
}

func (w *world) sql(text string) []byte {
	w.t.Helper()
	status, b := w.post("/v1/query", map[string]any{"sql": text, "no_history": true})
	if status != http.StatusOK {
		w.t.Fatalf("%s: %s", text, b)
	}
	return b
}

var logSequence = regexp.MustCompile(`\nmiracledb_log_sequence (\S+)`)

func (w *world) sequence() uint64 {
	resp, err := http.Get("http://" + w.server.Load().HTTP + "/metrics")
	if err != nil {
		w.t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	b, _ := io.ReadAll(resp.Body)
	n, _ := strconv.ParseFloat(string(logSequence.FindSubmatch(b)[1]), 64)
	return uint64(n)
}

// do makes one step, and notes its state.
func (w *world) do(step func() string) {
	s, selects := state{before: w.sequence(), rows: map[string]string{}}, "SET miracledb.read = latest"
	s.step = step()
	s.after = w.sequence()
	for _, subject := range followed {
		if selects += ";"; !strings.HasPrefix(subject, "SELECT") {
			selects += "SELECT * FROM "
		}
		selects += subject
	}
	var answer struct {
		Results []struct{ Rows []json.RawMessage }
	}
	if err := json.Unmarshal(w.sql(selects), &answer); err != nil {
		w.t.Fatal(err)
	}
	for i, subject := range followed {
		var rows []string
		for _, r := range answer.Results[i+1].Rows {
			rows = append(rows, string(r))
		}
		s.rows[subject] = sortedRows(rows)
	}
	w.states = append(w.states, s)
}

func (w *world) step() string {
	text := ""
	switch n := w.random.IntN(40); {
	case n < 20:
		for range 1 + w.random.IntN(3) {
			text += w.dml() + ";"
		}
	case n < 30:
		return w.produce()
	case n < 38:
		text = w.ddl()
	default:
		w.server.Load().Kill()
		w.server.Store(nodetest.StartProcess(w.t, w.dir))
		return "kill"
	}
	w.sql(text)
	return text
}

func (w *world) dml() string {
	from, n := w.random.IntN(20), 1+w.random.IntN(9)
	series, table := fmt.Sprintf("SELECT i, %d FROM generate_series(%d, %d) i", n, from, from+w.random.IntN(8)), []string{"t", "bag"}[w.random.IntN(2)]
	return []string{
		"INSERT INTO t (id, n) " + series + " ON CONFLICT (id) DO UPDATE SET n = excluded.n",
		"INSERT INTO bag (id, n) " + series,
		fmt.Sprintf("INSERT INTO s (id, n, mood) SELECT *, 'm%d'::mood FROM (%s) series", w.moods, series),
		fmt.Sprintf("UPDATE %s SET n = %d WHERE id %% 3 = %d", table, n, from%3),
		fmt.Sprintf("DELETE FROM %s WHERE id BETWEEN %d AND %d", table, from, from+n),
	}[w.random.IntN(5)]
}

// produce appends records. If a constraint refuses them, a Kafka client sends one that is rejected instead.
func (w *world) produce() string {
	var records []map[string]any
	for range 1 + w.random.IntN(6) {
		records = append(records, map[string]any{"topic": "s", "value": map[string]int{"id": w.random.IntN(20), "n": w.random.IntN(9) - 2}})
	}
	if w.random.IntN(2) == 0 {
		records = append(records, map[string]any{"topic": "t", "value": map[string]int{"id": w.random.IntN(20), "n": w.random.IntN(9)}})
	}
	status, b := w.post("/v1/append", map[string]any{"records": records})
	if status == http.StatusBadRequest && strings.Contains(string(b), "positive") {
		fixture.ProduceValues(w.t, w.server.Load().Kafka, "s", `{"id": 1, "n": -1}`)
		return "produce a record that is rejected"
	}
	if status != http.StatusOK {
		w.t.Fatalf("%v: %s", records, b)
	}
	return fmt.Sprint("produce ", records)
}

func (w *world) ddl() string {
	n, name := w.random.IntN(9), fmt.Sprint("c", len(w.states))
	switch w.random.IntN(11) {
	case 0:
		return fmt.Sprintf("ALTER TABLE %s ADD %s int DEFAULT %d", []string{"t", "bag", "s"}[n%3], name, n)
	case 1:
		return fmt.Sprintf("ALTER TABLE bag RENAME TO bag_%s; %s; INSERT INTO bag VALUES (1, 1)", name, createBag)
	case 2:
		return fmt.Sprintf("DELETE FROM bag WHERE n < %d; ALTER TABLE bag ALTER n TYPE %s USING n + 1", n, []string{"smallint", "int"}[n%2])
	case 3:
		return "ALTER TABLE bag RENAME id TO x; ALTER TABLE bag RENAME n TO id; ALTER TABLE bag RENAME x TO n"
	case 4:
		return dropOverT + "; DROP TABLE t;" + createT + ";" + overT
	case 5:
		return fmt.Sprintf("CREATE OR REPLACE VIEW big AS SELECT id, n FROM t WHERE n > %d", n)
	case 6:
		return fmt.Sprintf("CREATE OR REPLACE MATERIALIZED VIEW sums AS SELECT id %% 4 AS g, sum(n + %d) AS total FROM t GROUP BY 1", n)
	case 7:
		return "TRUNCATE t, bag"
	case 8:
		w.moods++
		return fmt.Sprintf("ALTER TYPE mood RENAME VALUE 'm%d' TO 'm%d'", w.moods-1, w.moods)
	}
	if w.checked = !w.checked; w.checked {
		return fmt.Sprintf("ALTER TABLE s ADD CONSTRAINT positive CHECK (n > 0) NOT VALID, ALTER unit SET DEFAULT '%s'", name)
	}
	return "ALTER TABLE s DROP CONSTRAINT positive"
}

// verify fails unless a client had the rows of SELECT at each of its tokens.
func (w *world) verify(subject string, c *client) {
	for _, fault := range c.mu.faults[:min(3, len(c.mu.faults))] {
		w.t.Errorf("%s: %s", subject, fault)
	}
sightings:
	for _, seen := range c.mu.seen {
		at, err := delta.ParsePosition(seen.token)
		if err != nil {
			w.t.Fatal(err)
		}
		var last state
		for i, s := range w.states {
			next := uint64(math.MaxUint64)
			if i+1 < len(w.states) {
				next = w.states[i+1].after
			}
			if min(s.before+1, s.after) <= at.Sequence && at.Sequence < next {
				if last = s; s.rows[subject] == seen.rows {
					continue sightings
				}
			}
		}
		w.t.Fatalf("%s at %s, after %s: the subscriber has\n%s\nSELECT returned\n%s", subject, seen.token, last.step, seen.rows, last.rows[subject])
	}
}

// A subscriber that follows the manual has the rows of SELECT at each of its tokens, whatever happens to the relation, the server and its connection.
func TestSubscribersHaveTheRowsOfSelect(t *testing.T) {
	seeds, steps := uint64(2), 80
	if testenv.Conformance() {
		seeds, steps = 10, 250
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { subscribersHaveTheRows(t, seed, steps) })
	}
}

func subscribersHaveTheRows(t *testing.T, seed uint64, steps int) {
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), dir: t.TempDir()}
	w.server.Store(nodetest.StartProcess(t, w.dir))
	w.do(func() string {
		w.sql("CREATE TYPE mood AS ENUM ('m0')")
		w.sql("CREATE TABLE s (id int, n int, unit text DEFAULT 'C', mood mood) WITH (append_only);" + createT + ";" + createBag + ";" + overT)
		return "create"
	})
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	clients := map[*client]string{}
	for i := range 2 * len(followed) {
		subject, parameter := followed[i/2], "relation="
		if strings.HasPrefix(subject, "SELECT") {
			parameter = "query="
		}
		c := &client{subject: parameter + url.QueryEscape(subject), socket: i%2 == 0, random: rand.New(rand.NewPCG(seed, uint64(i+1))),
			address: func() string { return w.server.Load().HTTP }}
		clients[c] = subject
		running.Go(func() { c.run(ctx) })
	}
	for range steps {
		w.do(w.step)
	}
	deadline := time.Now().Add(time.Minute)
	for c, subject := range clients {
		for !c.has(w.states[len(w.states)-1].rows[subject]) && !t.Failed() {
			if time.Sleep(10 * time.Millisecond); time.Now().After(deadline) {
				t.Errorf("the subscriber of %s does not get its last rows", subject)
			}
		}
	}
	stop()
	running.Wait()
	sightings, resumes, resnapshots := 0, 0, 0
	for c, subject := range clients {
		w.verify(subject, c)
		sightings, resumes, resnapshots = sightings+len(c.mu.seen), resumes+c.mu.resumes, resnapshots+c.mu.resnapshots
	}
	if t.Logf("%d states compared, %d resumes inside a span, %d must_resnapshot", sightings, resumes, resnapshots); resumes < steps || resnapshots == 0 {
		t.Error("the run has exercised too little")
	}
}
