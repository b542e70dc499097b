package recovery_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Random definitions, rows and produced records, in transactions or not: a killed server comes back with the same relations and
// rows, with the stores that it had or with the log alone, and views equal their queries.
func TestReplayOfRandomDefinitions(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Repeats(1, 1, 60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 2))
			dir := filepath.Join(t.TempDir(), "data")
			s := nodetest.StartOn(t, dir)
			c := s.Connect(t)
			for i := range 3 {
				nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE t%d (id int PRIMARY KEY, u int)", i))
			}
			done := define(t, c, s.Kafka, r, nil)
			s.Stop(t) // with a checkpoint
			p := nodetest.StartProcess(t, dir)
			for _, log := range []bool{false, true, false} {
				c := p.Connect(t)
				done = define(t, c, p.Kafka, r, done)
				before := defined(t, c)
				if log {
					p = fixture.RestartFromLog(t, p, dir)
				} else {
					p.Kill()
					p = nodetest.StartProcess(t, dir)
				}
				if after := defined(t, p.Connect(t)); after != before {
					t.Fatalf("log alone: %v\n%s\nafter\n%s", log, difference(after, before), strings.Join(done, ";\n"))
				}
			}
		})
	}
}

// define runs random statements, and gives those of before with those that did something.
func define(t *testing.T, c *pgx.Conn, kafka string, r *rand.Rand, before []string) (done []string) {
	t.Helper()
	done = before
	run := func(statement string) bool {
		_, err := c.Exec(t.Context(), statement)
		if err == nil {
			done = append(done, statement)
		} else if strings.Contains(err.Error(), "XX000") || c.IsClosed() {
			t.Fatalf("%s: %v\nafter\n%s", statement, err, strings.Join(done, ";\n"))
		}
		return err == nil
	}
	for i := range 5 {
		run(randomView(r, fmt.Sprint("m", i)))
	}
	var txn *kgo.Client
	end := func() {
		if txn == nil {
			return
		}
		how := []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryCommit, kgo.TryAbort}[r.IntN(3)]
		done = append(done, fmt.Sprintf("-- commit: %v, %v", how, txn.EndTransaction(t.Context(), how)))
		txn.Close()
		txn = nil
	}
	defer func() { end() }()
	for range 40 {
		if r.IntN(3) == 0 {
			rec, to := randomProduced(r), fixture.NewProducer(t, kafka)
			switch r.IntN(4) {
			case 0:
				end()
			case 1:
				if txn == nil {
					txn = fixture.NewProducer(t, kafka, kgo.TransactionalID("random"))
					if err := txn.BeginTransaction(); err != nil {
						t.Fatal(err)
					}
				}
				to.Close()
				to = txn
			}
			if err := to.ProduceSync(t.Context(), rec).FirstErr(); err == nil {
				done = append(done, fmt.Sprintf("-- %s: %s = %s, in a transaction: %v", rec.Topic, rec.Key, rec.Value, to == txn))
			}
			if to != txn {
				to.Close()
			}
			continue
		}
		n := 1 + r.IntN(6)
		if n == 1 {
			run(randomDefinition(r))
			continue
		}
		run("BEGIN")
		for range n {
			run("SAVEPOINT s")
			if !run(randomDefinition(r)) || r.IntN(8) == 0 {
				run("ROLLBACK TO s")
			}
		}
		if !run("COMMIT") {
			t.Errorf("a transaction that nobody met was refused, after\n%s", strings.Join(done, ";\n"))
			run("ROLLBACK")
		}
	}
	return done
}

func randomDefinition(r *rand.Rand) string {
	table, id, u := fmt.Sprint("t", r.IntN(3)), r.IntN(8), r.IntN(6)
	switch r.IntN(32) {
	case 0:
		return fmt.Sprintf("CREATE TABLE %s (id int PRIMARY KEY, u int) WITH (partitions = %d)", table, 1+r.IntN(2))
	case 1:
		return fmt.Sprintf("CREATE TABLE %s (id int PRIMARY KEY, u int UNIQUE, v text DEFAULT 'x')", table)
	case 2:
		return fmt.Sprintf("CREATE TABLE %s (id int, u int)", table)
	case 3:
		return fmt.Sprintf("DROP TABLE %s%s", table, []string{"", " CASCADE"}[r.IntN(2)])
	case 4, 5:
		return fmt.Sprintf("ALTER TABLE %s ADD COLUMN c%d int DEFAULT %d", table, r.IntN(3), u)
	case 6:
		return fmt.Sprintf("CREATE %sINDEX ON %s (u)", []string{"", "UNIQUE "}[r.IntN(2)], table)
	case 7, 8:
		return randomView(r, fmt.Sprint("m", r.IntN(5)))
	case 9:
		return fmt.Sprintf("DROP MATERIALIZED VIEW m%d", r.IntN(5))
	case 10:
		return fmt.Sprintf("ALTER TABLE %s ALTER COLUMN u SET DEFAULT %d", table, u)
	case 11:
		return fmt.Sprintf("TRUNCATE %s", table)
	case 12, 13, 14:
		return fmt.Sprintf("DELETE FROM %s WHERE id = %d", table, id)
	case 15, 16, 17, 18, 19:
		return fmt.Sprintf("UPDATE %s SET u = %d, id = id + %d WHERE id = %d", table, u, r.IntN(2), id)
	case 20:
		return fmt.Sprintf("INSERT INTO %s (id) VALUES (%d)", table, id)
	case 21:
		return fmt.Sprintf("UPDATE %s SET u = u + 1", table)
	}
	return fmt.Sprintf("INSERT INTO %s (id, u) VALUES (%d, %d), (%d, NULL)", table, id, u, id+1)
}

// randomView makes a view of another class, or other operators, over tables and views.
func randomView(r *rand.Rand, name string) string {
	of := func() string { return []string{"t0", "t1", "t2", "m0", "m1", "t0", "t1"}[r.IntN(7)] }
	a, b := of(), of()
	query := []string{
		"SELECT id % 3 AS id, count(*)::int AS u, min(u) AS lo, max(u) AS hi, count(DISTINCT u) AS d FROM " + a + " GROUP BY 1",
		"SELECT id, row_number() OVER (ORDER BY id, u)::int AS u FROM " + a,
		"SELECT id, u FROM " + a + " WHERE u > 2",
		"SELECT a.id, b.u FROM " + a + " a LEFT JOIN " + b + " b ON a.u = b.id",
		"SELECT a.id, b.u FROM " + a + " a FULL JOIN " + b + " b ON a.u = b.u AND a.id < b.id",
		"SELECT id, u FROM " + a + " a WHERE NOT EXISTS (SELECT 1 FROM " + b + " b WHERE b.u = a.u)",
		"SELECT DISTINCT u AS id, u FROM " + a,
		"SELECT id, u FROM " + a + " EXCEPT ALL SELECT id, u FROM " + b,
		"SELECT id, u FROM " + a + " ORDER BY u DESC NULLS LAST, id LIMIT 3",
		"SELECT 0 AS id, sum(u)::int AS u, string_agg(id::text, ',' ORDER BY id, u) AS ids FROM " + a,
		"SELECT id, (SELECT max(b.u) FROM " + b + " b WHERE b.id = a.id) AS u FROM " + a + " a",
	}[r.IntN(11)]
	return fmt.Sprintf("CREATE %sMATERIALIZED VIEW %s AS %s", []string{"", "OR REPLACE "}[r.IntN(2)], name, query)
}

func randomProduced(r *rand.Rand) *kgo.Record {
	rec := &kgo.Record{Topic: fmt.Sprint("t", r.IntN(3)), Value: fmt.Appendf(nil, `{"id":%d,"u":%d}`, r.IntN(8), r.IntN(6))}
	switch r.IntN(6) {
	case 0:
		rec.Key, rec.Value = fmt.Append(nil, r.IntN(8)), nil
	case 1:
		rec.Value = fmt.Appendf(nil, `{"id":%d,"c0":%d,"u":null}`, r.IntN(8), r.IntN(6))
	case 2:
		rec.Value = []byte(`{"u":"no"}`)
	}
	return rec
}

// defined is every relation with its rows, found in several ways, and fails where a view is not its query.
func defined(t *testing.T, c *pgx.Conn) string {
	t.Helper()
	nodetest.Exec(t, c, "SET miracledb.read = 'latest'")
	all := ""
	for _, name := range strings.Fields(nodetest.Text(t, c, "SELECT relname FROM pg_class WHERE relkind IN ('r', 'm') AND relnamespace = 'public'::regnamespace ORDER BY 1")) {
		rows := fixture.SortLines(nodetest.Text(t, c, "SELECT * FROM "+name))
		all += name + "\n" + rows + "\n"
		nodetest.Exec(t, c, "SET miracledb.route = 'analytic'")
		if got := fixture.SortLines(nodetest.Text(t, c, "SELECT * FROM "+name)); got != rows {
			t.Errorf("%s in columns has\n%s\nwant\n%s", name, got, rows)
		}
		nodetest.Exec(t, c, "RESET miracledb.route")
		if name[0] == 't' && len(name) == 2 {
			for u := range 6 {
				all += fmt.Sprintf("u = %d: %s\n", u, fixture.SortLines(nodetest.Text(t, c, fmt.Sprintf("SELECT id FROM %s WHERE u = %d", name, u))))
			}
		}
	}
	for _, name := range strings.Fields(nodetest.Text(t, c, "SELECT matviewname FROM pg_matviews")) {
		query := nodetest.Text(t, c, "SELECT definition FROM pg_matviews WHERE matviewname = '"+name+"'")
		if got, want := fixture.SortLines(nodetest.Text(t, c, "SELECT * FROM "+name)), fixture.SortLines(nodetest.Text(t, c, query)); got != want {
			t.Errorf("view %s, %s, is\n%s\nwant\n%s", name, query, got, want)
		}
	}
	return all
}
