package sql_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A produced batch leaves the same rows and rejects the same records, whether it is screened or judged record by record. The second table is never
// screened, because a foreign key refers to one of its unique columns.
func TestScreenedBatchesEqualJudgedRecords(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	k, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.ManualFlushing(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	nodetest.Exec(t, c, "SET miracledb.read = latest", "CREATE TABLE parent (id int PRIMARY KEY, u int UNIQUE); INSERT INTO parent SELECT i, i + 9 FROM generate_series(0, 45) i")
	constraints := []string{"CREATE UNIQUE INDEX ON @ (u)", "ALTER TABLE @ ADD UNIQUE (u, n) DEFERRABLE", "CREATE UNIQUE INDEX ON @ ((u + n)) WHERE n > 20",
		"ALTER TABLE @ ADD FOREIGN KEY (n) REFERENCES parent", "ALTER TABLE @ ADD FOREIGN KEY (u) REFERENCES parent (u)",
		"ALTER TABLE @ ADD FOREIGN KEY (n) REFERENCES @ ON DELETE CASCADE", "ALTER TABLE @ ADD FOREIGN KEY (u) REFERENCES @", "CREATE INDEX ON @ (n)"}
	began := time.Now()
	for seed := range len(constraints) {
		var got [2]string
		for side := range got {
			r, name := rand.New(rand.NewPCG(uint64(seed), 4)), fmt.Sprintf("t%d_%d", seed, side)
			run := func(text string) string { return nodetest.Text(t, c, strings.ReplaceAll(text, "@", name)) }
			value := func() string { return []string{fmt.Sprint(r.IntN(60)), "null"}[r.IntN(7)/6] }
			run("CREATE TABLE @ (id int PRIMARY KEY, u int, n int, unused int UNIQUE);" + constraints[seed] + ";" + constraints[seed*3%5])
			if run("CREATE MATERIALIZED VIEW @_sum AS SELECT sum(u + n) FROM @"); side == 1 {
				run("CREATE TABLE @_child (n int REFERENCES @ (unused))")
			}
			sent := 0
			for batch := range 12 {
				for range 10 + r.IntN(40) {
					// The offsets differ between the sides, because the records of a cascade arrive at any moment. The timestamp numbers the records.
					sent++
					record := &kgo.Record{Topic: name, Key: fmt.Append(nil, r.IntN(50)), Timestamp: began.Add(time.Duration(sent) * time.Millisecond)}
					if batch%3 > 0 || r.IntN(4) > 0 {
						record.Value = fmt.Appendf(nil, `{"u":%s,"n":%s}`, value(), value())
					}
					k.Produce(t.Context(), record, nil)
				}
				if err := k.Flush(t.Context()); err != nil {
					t.Fatal(err)
				}
				if batch%4 == 3 {
					got[side] += run(`TABLE @ ORDER BY id; TABLE @_sum; SELECT _timestamp, replace(reason, '@', '') FROM @__rejected ORDER BY 1`)
				}
			}
			if checked := run("SELECT check_relation('@'), count(*) > 5 FROM @"); checked != "[]|t" {
				t.Errorf("%s: %s", name, checked)
			}
		}
		if got[0] != got[1] || !strings.Contains(got[0], "violates") {
			t.Fatalf("%s\nscreened:\n%s\njudged:\n%s", constraints[seed], got[0], got[1])
		}
	}
	s.CheckReplay(t) // a replay has many batches in one tick
}

// copyLines returns the outcome of a COPY of CSV lines.
func copyLines(t *testing.T, c *pgx.Conn, into, lines string) string {
	tag, err := c.PgConn().CopyFrom(t.Context(), strings.NewReader(lines), "COPY "+into+" FROM STDIN (FORMAT csv)")
	if fault, ok := errors.AsType[*pgconn.PgError](err); ok {
		return fmt.Sprint(fault, fault.Detail, fault.Where)
	}
	return fmt.Sprint(tag, err)
}

// A COPY into a table does the same in encoded blocks as in rows, with every feature of a table, at every isolation level, and in every size.
func TestCopyInBlocksEqualsRows(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Transaction: 2 * limit.MiB}})
	conns, copied := [2]*pgx.Conn{s.Connect(t), s.Connect(t)}, 0
	nodetest.Exec(t, conns[1], "SET miracledb.route = row", "CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'",
		"CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'")
	both := func(step string) string {
		var got [2]string
		for i, c := range conns {
			if into, lines, isCopy := strings.Cut(step, " < "); isCopy {
				got[i] = copyLines(t, c, into, lines)
			} else {
				got[i] = outcome(t, c, step)
			}
		}
		if got[0] != got[1] {
			t.Fatalf("%.200s\nreturns\n%s\nand in rows\n%s", step, got[0], got[1])
		}
		return got[0]
	}
	for seed, feature := range tableFeatures {
		r := rand.New(rand.NewPCG(uint64(seed), 12))
		for i, c := range conns {
			nodetest.Exec(t, c, fmt.Sprintf("CREATE SCHEMA s%d_%d; SET search_path = s%[1]d_%[2]d", seed, i),
				`CREATE TABLE t (a int, b char(3), u int, n int, s text, tags int[], PRIMARY KEY (a, b));
				CREATE TABLE child (id int PRIMARY KEY, a int, b char(3)); CREATE TABLE parent (id int PRIMARY KEY);`+feature)
		}
		for round := range 5 {
			lines := []byte("t (a, b, n, s, tags, u) < ")
			for _, i := range r.Perm([]int{3, 3, 40, 300, 300, 900, 2200}[r.IntN(7)]) {
				lines = fmt.Appendf(lines, "%d,k,%d,%090[1]d,{%[1]d},\n", 10_000*round+i, i%4)
			}
			if r.IntN(3) == 0 { // a row that is likely to break a constraint
				lines = fmt.Appendf(lines, fillIn(r, "%d,k,#,,,#\n"), 10_000*r.IntN(round+2))
			}
			both([]string{"", "", "BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ", "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT count(*) FROM t"}[r.IntN(5)])
			if strings.HasPrefix(both(string(lines)), "COPY") {
				copied++
			}
			if r.IntN(2) == 0 {
				both(fillIn(r, keyedStatements[r.IntN(len(keyedStatements))]))
			}
			both([]string{"COMMIT", "COMMIT", "COMMIT", "ROLLBACK"}[r.IntN(4)])
			both(fmt.Sprintf("UPDATE t SET n = 0 WHERE a = %d AND b = 'k'; SELECT count(*), sum(n) FROM t", 10_000*round+1))
		}
		both("TABLE t ORDER BY a")
		nodetest.Expect(t, conns[0], "SELECT check_relation('t')", "[]")
	}
	columns, csv := everyTypeCSV(t, conns[0], 40)
	for _, step := range []string{"CREATE TABLE e (" + columns + ")", "e < " + csv, "BEGIN", "e < " + csv, "ALTER TABLE e ADD later int DEFAULT 7", "COMMIT", "TABLE e ORDER BY i"} {
		if got := both(step); strings.Contains(got, "ERROR") {
			t.Errorf("%.50s: %s", step, got)
		}
	}
	if s.CheckReplay(t); copied < 40 {
		t.Errorf("only %d copies have succeeded", copied)
	}
}

// The rows of a COPY in blocks are locked until its commit, and are known to the writers and snapshots of other sessions from then on.
func TestCopyInBlocksMeetsOtherWriters(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	loader, other, k := s.Connect(t), s.Connect(t), fixture.NewProducer(t, s.Kafka)
	defer k.Close()
	nodetest.Exec(t, loader, "CREATE TABLE t (id int PRIMARY KEY)")
	for _, rows := range []int{1, 3000} {
		load := func() {
			nodetest.Exec(t, loader, "DELETE FROM t", "TABLE t", "BEGIN")
			var lines []byte
			for id := range rows {
				lines = fmt.Appendln(lines, id)
			}
			if got := copyLines(t, loader, "t", string(lines)); !strings.HasPrefix(got, "COPY") {
				t.Fatal(got)
			}
		}
		load()
		waiting := make(chan string)
		go func() { waiting <- outcome(t, other, "INSERT INTO t VALUES (0)") }()
		for watcher := s.Connect(t); nodetest.Text(t, watcher, "SELECT count(*) FROM pg_locks WHERE NOT granted") == "0"; {
			select {
			case got := <-waiting:
				t.Fatalf("an insert has not waited for %d copied rows: %s", rows, got)
			default:
			}
		}
		if nodetest.Exec(t, loader, "COMMIT"); !strings.Contains(<-waiting, "23505") {
			t.Errorf("an insert has replaced one of %d copied rows", rows)
		}
		load()
		nodetest.Exec(t, other, "BEGIN ISOLATION LEVEL SERIALIZABLE", "SELECT FROM t WHERE id = 0", "INSERT INTO t VALUES (-1)")
		nodetest.Exec(t, loader, "COMMIT")
		nodetest.Refused(t, other, "COMMIT", "40001")
		load()
		if err := k.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Key: []byte("0"), Value: []byte("{}")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		nodetest.Refused(t, loader, "COMMIT", "40001")
		nodetest.Expect(t, loader, "SET miracledb.read = latest; TABLE t", "0")
	}
}
