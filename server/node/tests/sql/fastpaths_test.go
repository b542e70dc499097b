package sql_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// tableFeatures are what a generated table may have.
var tableFeatures = []string{
	"CREATE UNIQUE INDEX ON t (u)",
	"ALTER TABLE t ADD UNIQUE (n, u) DEFERRABLE INITIALLY DEFERRED",
	"CREATE INDEX ON t (n DESC, s)",
	"CREATE UNIQUE INDEX ON t (lower(s)) WHERE n > 3",
	"CREATE INDEX ON t USING gin (tags)",
	"ALTER TABLE t ADD CHECK (n <> 4)",
	"ALTER TABLE t ALTER n SET NOT NULL",
	"ALTER TABLE t ADD FOREIGN KEY (u) REFERENCES parent ON DELETE CASCADE ON UPDATE SET NULL",
	"ALTER TABLE child ADD FOREIGN KEY (a, b) REFERENCES t ON DELETE SET NULL",
	"ALTER TABLE t ADD twice int GENERATED ALWAYS AS (2 * n) STORED",
	"CREATE MATERIALIZED VIEW sums AS SELECT u, sum(n) FROM t GROUP BY u",
	"CREATE TRIGGER skip BEFORE UPDATE OR INSERT ON t FOR EACH ROW WHEN (NEW.n = 2) EXECUTE FUNCTION public.skip()",
	"CREATE TRIGGER note AFTER UPDATE ON child FOR EACH ROW EXECUTE FUNCTION public.note()",
	"ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (n IS DISTINCT FROM 1) WITH CHECK (u IS DISTINCT FROM 2)",
}

// keyedStatements have # for a small number, and ? for a small number or NULL.
var keyedStatements = []string{
	"INSERT INTO t VALUES (#, 'k', ?, ?, 'S#', ARRAY[#, #]) RETURNING *",
	"INSERT INTO t (a, b, n) VALUES (#, 'k ', 6 / #)",
	"INSERT INTO t VALUES (#, 'k', ?, #) ON CONFLICT (a, b) DO UPDATE SET n = t.n + 1 RETURNING n",
	"INSERT INTO t VALUES (#, 'k', #, #) ON CONFLICT (a, b) DO NOTHING",
	"UPDATE t SET n = ? WHERE a = ? AND b = 'k' RETURNING *",
	"UPDATE t SET u = ?, s = 's#', tags = tags || # WHERE b = 'k  ' AND a = #::int8",
	"UPDATE t SET n = 5 / n WHERE a = #.0 AND b = 'k' AND u > # RETURNING n, u",
	"UPDATE t SET n = # WHERE a = # AND b = 'k' AND 4 / u > 0",
	"UPDATE t SET n = # WHERE a = 5000000000 + # AND b = 'k'",
	"UPDATE t SET a = # WHERE a = # AND b = 'k' RETURNING a",
	"UPDATE t SET n = (SELECT count(*) FROM t) WHERE a = # AND b = 'k' RETURNING (SELECT sum(n) FROM t)",
	"UPDATE checked SET n = # WHERE a = # AND b = 'k' RETURNING *",
	"WITH x AS (UPDATE t SET n = # WHERE a = # AND b = 'k' RETURNING a) DELETE FROM t WHERE a = # AND b = 'k' RETURNING n",
	"DELETE FROM t WHERE a = # AND b = 'k' RETURNING s",
	"DELETE FROM t WHERE a = # AND b = 'k' AND n = ?",
	"INSERT INTO child VALUES (#, #, 'k') ON CONFLICT (id) DO UPDATE SET a = excluded.a, b = 'k'",
	"INSERT INTO parent VALUES (#)", "DELETE FROM parent WHERE id = #", "UPDATE parent SET id = # WHERE id = #",
	"BEGIN; SAVEPOINT s", "BEGIN; SAVEPOINT s", "BEGIN ISOLATION LEVEL REPEATABLE READ", "BEGIN ISOLATION LEVEL SERIALIZABLE", "ROLLBACK TO s", "COMMIT", "COMMIT",
}

func fillIn(r *rand.Rand, pattern string) (text string) {
	for _, c := range pattern {
		switch {
		case c == '?' && r.IntN(6) == 0:
			text += "NULL"
		case c == '?' || c == '#':
			text += strconv.Itoa(r.IntN(6))
		default:
			text += string(c)
		}
	}
	return text
}

// outcome returns the rows, tags and error of statements.
func outcome(t *testing.T, c *pgx.Conn, statements string) string {
	results, err := c.PgConn().Exec(t.Context(), statements).ReadAll()
	if err != nil {
		return err.Error()
	}
	text := ""
	for _, r := range results {
		text += fmt.Sprintf("%q %s\n", r.Rows, r.CommandTag)
	}
	return text
}

// Writes by primary key and inserts of one row do the same with and without the executor. The replay at the test's end checks the replaced rows
// that their commits have carried.
func TestWritesByKeyEqualTheGeneralPath(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	admin, conns, changed := s.Connect(t), [2]*pgx.Conn{s.Connect(t), s.Connect(t)}, 0
	nodetest.Exec(t, admin, "CREATE ROLE app", "CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'",
		"CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO parent SELECT max(id) + 9 FROM parent; RETURN NULL; END'")
	nodetest.Exec(t, conns[1], "SET miracledb.route = row")
	for seed := range uint64(len(tableFeatures)) {
		r, history := rand.New(rand.NewPCG(seed, 11)), []string{}
		both := func(statement string) string {
			history = append(history, statement)
			got, want := outcome(t, conns[0], statement), outcome(t, conns[1], statement)
			if got != want {
				t.Fatalf("%s\nreturns\n%s\nand by the general path\n%s", strings.Join(history, ";\n"), got, want)
			}
			return got
		}
		for i, c := range conns {
			nodetest.Exec(t, c, fmt.Sprintf("RESET ROLE; CREATE SCHEMA s%d_%d AUTHORIZATION app; SET search_path = s%[1]d_%[2]d; SET ROLE app", seed, i),
				`CREATE TABLE t (a int, b char(3), u int, n int, s text, tags int[], PRIMARY KEY (a, b)); CREATE TABLE child (id int PRIMARY KEY, a int, b char(3));
				CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent SELECT generate_series(0, 4);
				CREATE VIEW checked AS SELECT a, b, n FROM t WHERE n < 5 WITH CHECK OPTION`, tableFeatures[seed])
		}
		for range 3 {
			both(tableFeatures[r.IntN(len(tableFeatures))])
		}
		for step := range 200 {
			switch got := both(fillIn(r, keyedStatements[r.IntN(len(keyedStatements))])); {
			case conns[0].PgConn().TxStatus() == 'E' && strings.Contains(both("ROLLBACK TO s"), "ERROR"):
				both("ROLLBACK")
			case strings.HasSuffix(got, "TE 1\n"):
				changed++
			case step == 100 && conns[0].PgConn().TxStatus() == 'I':
				both([]string{"ALTER TABLE t ADD later int DEFAULT 7", "BEGIN; TRUNCATE t, child"}[seed%2])
			}
		}
		both("COMMIT")
		both("TABLE t ORDER BY a; TABLE child ORDER BY id; TABLE parent ORDER BY id")
		nodetest.Expect(t, admin, fmt.Sprintf("SELECT check_relation('s%d_0.t')", seed), "[]")
	}
	if changed < 200 {
		t.Errorf("only %d statements have changed a row", changed)
	}
}

// SQL and producers write the same rows at once, and produced deletions cascade into them. Indexes, columns and a view stay right only if each
// change has been applied with the row that it has really replaced.
func TestWritersAndProducersShareRows(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c, k := s.Connect(t), fixture.NewProducer(t, s.Kafka)
	defer k.Close()
	nodetest.Exec(t, c, "SET miracledb.read = latest", `CREATE TABLE free (id int PRIMARY KEY, n int); CREATE INDEX ON free (n);
		CREATE TABLE parent (id int PRIMARY KEY, n int); CREATE TABLE child (id int PRIMARY KEY, n int REFERENCES parent ON DELETE SET NULL, m int);
		CREATE MATERIALIZED VIEW sums AS SELECT count(*), sum(n) FROM (SELECT n FROM free UNION ALL SELECT n FROM child) x`)
	var writers sync.WaitGroup
	for seed := range uint64(4) {
		conn, r := s.Connect(t), rand.New(rand.NewPCG(seed, 2))
		writers.Go(func() {
			for range 150 {
				var records []*kgo.Record
				for range r.IntN(6) {
					records = append(records, &kgo.Record{Topic: []string{"free", "parent", "child"}[r.IntN(3)], Key: []byte(fillIn(r, "#"))})
					if r.IntN(3) > 0 {
						records[len(records)-1].Value = []byte(fillIn(r, `{"n": #}`))
					}
				}
				outcome(t, conn, fillIn(r, `BEGIN; UPDATE child SET m = # WHERE id = #; DELETE FROM free WHERE id = #;
					INSERT INTO free VALUES (#, ?) ON CONFLICT (id) DO UPDATE SET n = free.n + 1`)) // it may lose against the others
				if err := k.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
					t.Error(err)
				}
				outcome(t, conn, "COMMIT")
			}
		})
	}
	writers.Wait()
	nodetest.Expect(t, c, "SELECT check_relation('free'), check_relation('child'), check_relation('sums')", "[]|[]|[]")
	s.CheckReplay(t)
}

// A write builds on the records that were acknowledged before it, also while the heap lacks them.
func TestWritesSeeProducedRowsThatArePending(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c, k := s.Connect(t), fixture.NewProducer(t, s.Kafka)
	defer k.Close()
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int)")
	for round := 1; round <= 8; round++ {
		var records []*kgo.Record
		for id := range 3000 {
			records = append(records, &kgo.Record{Topic: "t", Key: fmt.Append(nil, round+id), Value: fmt.Appendf(nil, `{"n": %d}`, round)})
		}
		if err := k.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if round%2 == 0 {
			nodetest.Expect(t, c, "UPDATE t SET n = -n WHERE id = 2999 RETURNING n", strconv.Itoa(-round))
		} else if _, err := c.PgConn().CopyFrom(t.Context(), strings.NewReader(fmt.Sprint(round+2999, "\t0\n")), "COPY t FROM STDIN"); err == nil {
			t.Fatal("COPY has replaced a produced row")
		}
	}
}

// everyTypeCSV returns the columns of a relation with every storable type, and lines with their samples and NULLs.
func everyTypeCSV(t *testing.T, c *pgx.Conn, lines int) (columns, csv string) {
	var samples [][]string
	for _, d := range row.Descriptors() {
		column := fmt.Sprintf(", c%d %s", d.OID, row.T(d.OID))
		if len(d.Samples) > 0 && !row.T(d.OID).NamesObjects() && !strings.Contains(outcome(t, c, "BEGIN; CREATE TABLE trial (i int"+column+") WITH (append_only)"), "ERROR") {
			columns, samples = columns+column, append(samples, d.Samples)
		}
		nodetest.Exec(t, c, "ROLLBACK")
	}
	var text []byte
	for i := range lines {
		text = fmt.Append(text, i)
		for _, values := range samples {
			if text = append(text, ','); i%(len(values)+1) < len(values) {
				text = append(text, `"`+strings.ReplaceAll(values[i%(len(values)+1)], `"`, `""`)+`"`...)
			}
		}
		text = append(text, '\n')
	}
	return "i int CHECK (i >= 0)" + columns, string(text)
}

// A COPY into a stream does the same in columns as row by row, whatever else its transaction does.
func TestCopyInColumnsEqualsRows(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Transaction: 4 * limit.MiB}})
	conns := [2]*pgx.Conn{s.Connect(t), s.Connect(t)}
	columns, csv := everyTypeCSV(t, conns[0], 700)
	for i, c := range conns {
		nodetest.Exec(t, c, fmt.Sprintf("CREATE SCHEMA s%d; SET search_path = s%[1]d", i), "CREATE TABLE e ("+columns+") WITH (append_only)",
			"CREATE MATERIALIZED VIEW total AS SELECT sum(i) FROM e")
	}
	nodetest.Exec(t, conns[1], "SET miracledb.route = row")
	const digest = "SELECT count(*), md5(string_agg(e::text, '' ORDER BY e::text)) FROM e"
	for n, steps := range [][]string{
		{csv}, {"BEGIN", csv, "COMMIT"}, {"BEGIN", csv, "ROLLBACK"}, {csv + "-1" + csv[1:]}, {csv + csv + csv},
		{"BEGIN ISOLATION LEVEL SERIALIZABLE", csv, digest, "COMMIT"},
		{"BEGIN", csv, "SAVEPOINT s", csv, "ROLLBACK TO s", "INSERT INTO e VALUES (1)", "COMMIT"},
		{"BEGIN", csv, "ALTER TABLE e ADD later int DEFAULT 7", "COMMIT", digest},
	} {
		var got [2]string
		for i, c := range conns {
			for _, step := range append(steps, "SELECT count(*) FROM e; TABLE total") {
				if !strings.HasPrefix(step, csv) {
					got[i] += outcome(t, c, step)
					continue
				}
				got[i] += fmt.Sprintln(c.PgConn().CopyFrom(t.Context(), strings.NewReader(step), "COPY e FROM STDIN (FORMAT csv)"))
			}
		}
		if got[0] != got[1] || strings.Contains(got[0], "ERROR") != (n == 3) {
			t.Fatalf("case %d in columns:\n%s\nrow by row:\n%s", n, got[0], got[1])
		}
	}
	s.CheckReplay(t)
}

// A SERIALIZABLE transaction conflicts with exactly those copied rows that it would have read.
func TestCopyInColumnsMeetsSerializableReads(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	reader, loader := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, reader, "CREATE TABLE e (n int) WITH (append_only)")
	for line, conflicts := range map[string]bool{"1\n": true, "2\n": false} {
		nodetest.Exec(t, reader, "BEGIN ISOLATION LEVEL SERIALIZABLE", "SELECT FROM e WHERE n = 1", "INSERT INTO e VALUES (0)")
		_, err := loader.PgConn().CopyFrom(t.Context(), strings.NewReader(line), "COPY e FROM STDIN")
		if got := outcome(t, reader, "COMMIT"); err != nil || strings.Contains(got, "40001") != conflicts {
			t.Errorf("after a COPY of %q: %s (%v)", line, got, err)
		}
	}
}

// Copied columns wait in an open transaction while another session changes what it may, and fire statement triggers and notifications.
func TestCopyInColumnsMeetsDefinitions(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	loader, other := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, other, "CREATE TYPE mood AS ENUM ('sad'); CREATE TABLE e (m mood) WITH (append_only); CREATE TABLE seen (n int8)", "SET lock_timeout = '50ms'", "LISTEN loaded",
		"CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO seen SELECT count(*) FROM e; RETURN NULL; END'")
	load := func() {
		if _, err := loader.PgConn().CopyFrom(t.Context(), strings.NewReader("sad\n"), "COPY e FROM STDIN"); err != nil {
			t.Fatal(err)
		}
	}
	nodetest.Exec(t, loader, "BEGIN", "NOTIFY loaded")
	load()
	nodetest.Refused(t, other, "ALTER TABLE e ADD n int", "55P03")
	nodetest.Exec(t, other, "RESET lock_timeout", "COMMENT ON TABLE e IS 'new'", "ALTER TYPE mood ADD VALUE 'calm' BEFORE 'sad'", "INSERT INTO e VALUES ('calm')")
	nodetest.Exec(t, loader, "COMMIT", "CREATE TRIGGER note AFTER INSERT ON e EXECUTE FUNCTION note()")
	if _, err := other.WaitForNotification(t.Context()); err != nil {
		t.Fatal(err)
	}
	load()
	nodetest.Expect(t, loader, "TABLE e ORDER BY m; TABLE seen", "calm\nsad\nsad\n3")
}
