package session_test

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// Each function and trigger records its call in calls, with the rows that it sees. A parent has one child in each table: the order of
// several would depend on the plan. Rows are stored in the order of their keys, which is therefore that of every scan.
const effectsSchema = `
CREATE TABLE calls (n serial PRIMARY KEY, what text);
CREATE TABLE src (id int PRIMARY KEY);
INSERT INTO src SELECT generate_series(1, 70);
CREATE TABLE p (id int PRIMARY KEY, v int);
CREATE TABLE c (id int PRIMARY KEY, v int, up int);
CREATE TABLE g (id int PRIMARY KEY, v int, up int);
CREATE TABLE tree (id int PRIMARY KEY, v int, up int);
CREATE SEQUENCE s;
CREATE FUNCTION note(what text) RETURNS void LANGUAGE plpgsql AS $$BEGIN
  INSERT INTO calls (what) SELECT concat_ws(' ', note.what, 'depth', pg_trigger_depth(), 'sees',
    (SELECT count(*) || '/' || sum(v) FROM p), (SELECT count(*) || '/' || sum(up) FROM c),
    (SELECT count(*) || '/' || sum(up) FROM g), (SELECT count(*) || '/' || sum(up) FROM tree));
END$$;
CREATE FUNCTION f(i int) RETURNS int LANGUAGE plpgsql AS $$BEGIN PERFORM note('f ' || i); RETURN i; END$$;
CREATE FUNCTION total() RETURNS int LANGUAGE plpgsql AS $$BEGIN RETURN (SELECT count(*) + coalesce(sum(v), 0) FROM p); END$$;
CREATE FUNCTION frozen() RETURNS int STABLE LANGUAGE plpgsql AS $$BEGIN RETURN (SELECT count(*) FROM p); END$$;
CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
  PERFORM note(concat_ws(' ', TG_NAME, TG_WHEN, TG_OP, TG_LEVEL, TG_TABLE_NAME, OLD, NEW));
  RETURN coalesce(NEW, OLD);
END$$;
CREATE FUNCTION record_table() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
  PERFORM note(concat_ws(' ', TG_NAME, TG_OP, TG_LEVEL, TG_TABLE_NAME, (SELECT array_agg(id ORDER BY id) FROM changed)));
  RETURN NULL;
END$$;
CREATE FUNCTION adopt() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
  INSERT INTO p SELECT NEW.up + i, 0 FROM generate_series(0, TG_ARGV[0]::int) i WHERE NEW.up IS NOT NULL ON CONFLICT DO NOTHING;
  RETURN NULL;
END$$;
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN UPDATE c SET v = v + 1 WHERE id = OLD.id + 1; RETURN NULL; END$$;
INSERT INTO p SELECT i, i FROM generate_series(1, 6) i;
INSERT INTO c SELECT i, i, i FROM generate_series(1, 5) i;
INSERT INTO g SELECT i, i, i FROM generate_series(1, 4) i;
INSERT INTO tree SELECT i, i, nullif(i + 1, 6) FROM generate_series(1, 5) i`

func randomForeignKeys(r *rand.Rand) (list []string) {
	action := func() string {
		return oneOf(r, "CASCADE", "CASCADE", "CASCADE", "CASCADE", "SET NULL", "NO ACTION", "RESTRICT")
	}
	for _, pair := range [][2]string{{"c", "p"}, {"g", oneOf(r, "c", "c", "p")}, {"tree", "tree"}} {
		list = append(list, fmt.Sprintf("ALTER TABLE %s ADD FOREIGN KEY (up) REFERENCES %s ON DELETE %s ON UPDATE %s", pair[0], pair[1], action(), action()))
	}
	return list
}

// randomTrigger has a name that sorts before or after those of PostgreSQL's own triggers for foreign keys.
func randomTrigger(r *rand.Rand, n int) string {
	head := fmt.Sprintf(`CREATE TRIGGER "%s%d"`, oneOf(r, "A", "a", "z"), n)
	table, level := oneOf(r, "p", "p", "c", "c", "g", "tree"), oneOf(r, "ROW", "ROW", "STATEMENT")
	switch r.IntN(10) {
	case 0:
		return fmt.Sprintf("%s AFTER INSERT ON c FOR EACH ROW EXECUTE FUNCTION adopt(%d)", head, r.IntN(2))
	case 1:
		return head + " AFTER DELETE ON p FOR EACH ROW EXECUTE FUNCTION touch()"
	case 2, 3:
		event := oneOf(r, "DELETE ON %s REFERENCING OLD", "UPDATE ON %s REFERENCING NEW", "INSERT ON %s REFERENCING NEW")
		return fmt.Sprintf("%s AFTER %s TABLE AS changed FOR EACH %s EXECUTE FUNCTION record_table()", head, fmt.Sprintf(event, table), level)
	}
	return fmt.Sprintf("%s %s INSERT OR UPDATE OR DELETE ON %s FOR EACH %s %s EXECUTE FUNCTION record()", head, oneOf(r, "BEFORE", "AFTER", "AFTER"),
		table, level, oneOf(r, "", "", "", "WHEN (pg_trigger_depth() = 0)", "WHEN (pg_trigger_depth() = 1)"))
}

// randomEffectsQuery returns a query of one integer column x.
func randomEffectsQuery(r *rand.Rand, depth int) string {
	if depth == 0 {
		return oneOf(r, "SELECT f(id) x FROM src", "SELECT id x FROM src WHERE f(id) % 3 = 0", "SELECT f(i) x FROM generate_series(1, 9) i",
			"SELECT x FROM (VALUES (f(1)), (f(2)), (f(3)), (f(4))) v(x)", "SELECT f(generate_series(1, 7)) x", "SELECT generate_series(f(id), id + 1) x FROM src",
			"SELECT x FROM generate_series(1, 5) i, LATERAL (SELECT f(10 * i + j) x FROM generate_series(1, i) j) l",
			"SELECT x FROM generate_series(1, 8) i, LATERAL f(i) x", "SELECT f(id) x FROM src ORDER BY -id", "SELECT nextval('s')::int x FROM src",
			"SELECT (SELECT f(id)) x FROM src", "SELECT id x FROM src WHERE EXISTS (SELECT FROM generate_series(1, 5) i WHERE f(i) > 1)",
			"WITH RECURSIVE w(x) AS (SELECT f(1) UNION ALL SELECT f(x + 1) FROM w WHERE x < 9) SELECT x FROM w")
	}
	in := randomEffectsQuery(r, depth-1)
	return fmt.Sprintf(oneOf(r, "SELECT x FROM (%s) q LIMIT 3", "SELECT x FROM (%s) q OFFSET 2 LIMIT 2", "SELECT f(x + 100) x FROM (%s) q",
		"SELECT x FROM (%s OFFSET 0) q WHERE f(x + 200) %% 2 = 0", "WITH m AS MATERIALIZED (%s) SELECT x FROM m",
		"WITH m AS (%s) (SELECT x FROM m LIMIT 2) UNION ALL (SELECT x + 1 FROM m LIMIT 3)", "(%s) UNION ALL SELECT f(300)",
		"WITH m AS (%s) SELECT (SELECT x FROM m LIMIT 1) + i x FROM generate_series(1, 2) i"), "SELECT x FROM ("+in+") i")
}

// randomRead uses some or all rows of a query.
func randomEffectsRead(r *rand.Rand) []string {
	q := randomEffectsQuery(r, r.IntN(3))
	loop := fmt.Sprintf("DECLARE x_ int; n int := 0; BEGIN FOR x_ IN %s LOOP PERFORM note('loop ' || x_); n := n + 1; EXIT WHEN n = %d; END LOOP; END", q, 1+r.IntN(13))
	switch r.IntN(8) {
	case 0:
		return []string{"BEGIN", "DECLARE k NO SCROLL CURSOR FOR " + q, "SELECT f(-1)", "FETCH 1 k", "SELECT f(-2)", "MOVE 2 k", "FETCH 2 k", "COMMIT"}
	case 1:
		return []string{fmt.Sprintf("DO $$DECLARE x_ int; BEGIN SELECT x INTO x_ FROM (%s) q; PERFORM note('into ' || x_); END$$", q)}
	case 2:
		return []string{fmt.Sprintf("CREATE FUNCTION first_x() RETURNS int LANGUAGE sql AS $$%s$$", q), "SELECT first_x()"}
	case 3:
		return []string{"DO $$" + strings.Replace(loop, "n := n + 1;", oneOf(r, "n := n + 1;", "n := n + 1; IF n = 2 THEN COMMIT; END IF;"), 1) + "$$"}
	case 4:
		return []string{"CREATE FUNCTION looping() RETURNS void LANGUAGE plpgsql AS $$" + loop + "$$", "SELECT looping()"}
	case 5:
		return []string{fmt.Sprintf("INSERT INTO p SELECT 1000 + nextval('s'), total() %% 7 + x FROM (%s LIMIT 5) q RETURNING f(v)", "SELECT x FROM ("+q+") i")}
	}
	return []string{"SELECT x FROM (" + q + ") q LIMIT 4"}
}

func randomEffectsWrite(r *rand.Rand) []string {
	value := func(i string) string {
		return oneOf(r, "total()", "frozen()", "f("+i+")", "nextval('s')", "(SELECT total() + "+i+")", i)
	}
	table := oneOf(r, "p", "p", "p", "c", "tree")
	where := oneOf(r, "true", "id > 2", "id < 4", "id = 2", "id = 5", "f(id) % 2 = 0", "total() % 3 > 0", "total() > 15", "frozen() = 6")
	returning := oneOf(r, "", "", " RETURNING id, f(id), total()")
	return []string{oneOf(r,
		fmt.Sprintf("INSERT INTO p VALUES (11, %s), (12, %s), (13, %s)%s", value("1"), value("2"), value("3"), returning),
		fmt.Sprintf("INSERT INTO p SELECT id + 10, %s FROM src WHERE id < 6 AND %s%s", value("id"), where, returning),
		fmt.Sprintf("INSERT INTO p SELECT i, %s FROM generate_series(5, 8) i ON CONFLICT (id) DO UPDATE SET v = %s%s", value("i"), value("p.v"), returning),
		fmt.Sprintf("INSERT INTO c SELECT 10 + i, %s, i FROM generate_series(6, %d) i%s", value("i"), 6+r.IntN(3), returning),
		fmt.Sprintf("WITH w AS (INSERT INTO p SELECT 10 + i, %s FROM generate_series(1, 3) i RETURNING v) SELECT sum(v) FROM w", value("i")),
		fmt.Sprintf("MERGE INTO p USING (VALUES (2)) u(i) ON id = i WHEN MATCHED THEN %s", oneOf(r, "DELETE", "UPDATE SET id = 20")),
		fmt.Sprintf("UPDATE %s SET v = %s WHERE %s%s", table, value("id"), where, returning),
		fmt.Sprintf("UPDATE %s SET id = id + 20 WHERE %s%s", table, where, returning),
		fmt.Sprintf("UPDATE %s SET id = id + 20 WHERE %s%s", table, where, returning),
		fmt.Sprintf("DELETE FROM %s WHERE %s%s", table, where, returning),
		fmt.Sprintf("DELETE FROM %s WHERE %s%s", table, where, returning),
		fmt.Sprintf("DELETE FROM %s WHERE %s%s", table, where, returning))}
}

// transcript runs statements in a new schema, and returns their results, the calls and the rows that are left.
func transcript(t *testing.T, c *pgx.Conn, setup, statements []string) (lines []string) {
	nodetest.Exec(t, c, "DROP SCHEMA IF EXISTS effects CASCADE; CREATE SCHEMA effects; SET search_path = effects", effectsSchema+";"+strings.Join(setup, ";"))
	for _, statement := range append(statements, "SELECT what FROM calls ORDER BY n", "TABLE p ORDER BY 1", "TABLE c ORDER BY 1", "TABLE g ORDER BY 1", "TABLE tree ORDER BY 1") {
		text, err := nodetest.TextErr(t.Context(), c, statement)
		if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == "23503" {
			text = e.Code
		} else if err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
		lines = append(lines, strings.Split(text, "\n")...)
	}
	return lines
}

// Volatile functions, triggers and foreign keys act as often as in PostgreSQL, in its order, and see the same rows.
// MIRACLEDB_EFFECTS_SEEDS sets the number of cases.
func TestEffectsEqualPostgres(t *testing.T) {
	t.Parallel()
	theirs, err := pgx.Connect(t.Context(), testenv.Postgres(t))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = theirs.Close(t.Context()) }()
	servers := []*pgx.Conn{nodetest.Start(t).Connect(t), nodetest.StartWith(t, node.Config{Spill: node.Spill{Transaction: 2000}}).Connect(t)}
	seeds, _ := strconv.Atoi(os.Getenv("MIRACLEDB_EFFECTS_SEEDS"))
	for seed := range cmp.Or(seeds, 40) {
		r := rand.New(rand.NewPCG(uint64(seed), 8))
		setup := randomForeignKeys(r)
		for n := range r.IntN(7) {
			setup = append(setup, randomTrigger(r, n))
		}
		statements := randomEffectsWrite(r)
		if r.IntN(3) == 0 {
			statements = randomEffectsRead(r)
		}
		got, want := transcript(t, servers[seed%4/3], setup, statements), transcript(t, theirs, setup, statements)
		for i := range max(len(got), len(want)) {
			if i >= min(len(got), len(want)) || got[i] != want[i] {
				t.Errorf("seed %d, line %d:\n%s\n got %q\nwant %q", seed, i, strings.Join(append(setup, statements...), ";\n"), got[i:min(i+3, len(got))], want[i:min(i+3, len(want))])
				break
			}
		}
	}
}

// An UPDATE with FROM starts again after it has waited for a changed row. What its triggers did in the first attempt is gone.
func TestRestartedStatementLeavesNoEffects(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	holder, waiter := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, holder, "CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)",
		`CREATE FUNCTION count_row() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
			PERFORM set_config('app.rows', (current_setting('app.rows')::int + 1)::text, false), pg_advisory_lock(NEW.id);
			RETURN NEW;
		END$$`,
		"CREATE TRIGGER counting BEFORE UPDATE OF id ON t FOR EACH ROW EXECUTE FUNCTION count_row()", "BEGIN", "UPDATE t SET n = 31 WHERE id = 3")
	nodetest.Exec(t, waiter, "SET app.rows = 0")
	done := make(chan error)
	go func() {
		_, err := waiter.Exec(t.Context(), "UPDATE t SET id = id, n = n + step FROM (SELECT 1 AS step) s")
		done <- err
	}()
	nodetest.Eventually(t, s.Connect(t), "SELECT count(*) FROM pg_locks WHERE NOT granted", "1")
	nodetest.Exec(t, holder, "COMMIT")
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	nodetest.Expect(t, waiter, "SELECT current_setting('app.rows'), pg_advisory_unlock(1), pg_advisory_unlock(1)", "3|t|f")
}

// The savepoint of a statement must not leave its locks to a later savepoint of the client.
func TestAdvisoryLockOfAnUpdateOutlastsALaterSavepoint(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t VALUES (1, 1)",
		"BEGIN", "UPDATE t SET n = 2 WHERE pg_try_advisory_xact_lock(id)", "SAVEPOINT later", "ROLLBACK TO later")
	nodetest.Expect(t, s.Connect(t), "SELECT pg_try_advisory_lock(1)", "f")
}

func TestCopyIntoAViewWithATrigger(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, s text)", "CREATE VIEW v AS SELECT * FROM t", "CREATE VIEW plain AS SELECT * FROM t",
		`CREATE FUNCTION store() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
			IF TG_LEVEL = 'STATEMENT' THEN INSERT INTO t SELECT 100 + count(*), TG_WHEN FROM t; RETURN NULL; END IF;
			IF NEW.id < 0 THEN RETURN NULL; END IF;
			INSERT INTO t VALUES (NEW.id, upper(NEW.s));
			RETURN NEW;
		END$$`,
		"CREATE TRIGGER rows INSTEAD OF INSERT ON v FOR EACH ROW EXECUTE FUNCTION store()",
		"CREATE TRIGGER first BEFORE INSERT ON v EXECUTE FUNCTION store()", "CREATE TRIGGER last AFTER INSERT ON v EXECUTE FUNCTION store()")
	tag, err := c.PgConn().CopyFrom(t.Context(), strings.NewReader("a\t1\nb\t-1\n\\N\t2\n"), "COPY v (s, id) FROM STDIN")
	if err != nil || tag.String() != "COPY 2" {
		t.Fatalf("%s, %v", tag, err)
	}
	for statement, state := range map[string]string{"COPY v FROM STDIN": "23505", "COPY plain FROM STDIN": "42809"} {
		if _, err := c.PgConn().CopyFrom(t.Context(), strings.NewReader("7\tx\n1\tx\n"), statement); code(err) != state {
			t.Errorf("%s: %v, want %s", statement, err, state)
		}
	}
	nodetest.Expect(t, c, "TABLE t ORDER BY id", "1|A\n2|\n100|BEFORE\n103|AFTER")
}

func TestStableFunctionsDoNotSeeTheRowsOfTheirCopy(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, by_default bigint, by_trigger bigint)",
		"CREATE FUNCTION n() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM t'", "ALTER TABLE t ALTER by_default SET DEFAULT n()",
		"CREATE FUNCTION note() RETURNS trigger STABLE LANGUAGE plpgsql AS $$BEGIN NEW.by_trigger := (SELECT count(*) FROM t); RETURN NEW; END$$",
		"CREATE TRIGGER note BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION note()", "BEGIN")
	for _, rows := range []string{"1\n2\n", "3\n4\n"} {
		if _, err := c.PgConn().CopyFrom(t.Context(), strings.NewReader(rows), "COPY t (id) FROM STDIN"); err != nil {
			t.Fatal(err)
		}
	}
	nodetest.Expect(t, c, "TABLE t ORDER BY id", "1|0|0\n2|0|0\n3|2|2\n4|2|2")
}

func TestValuesOfAWriteKeepToTheMemoryBudget(t *testing.T) {
	t.Parallel()
	c := nodetest.StartWith(t, node.Config{Data: t.TempDir(), Memory: 256 << 20}).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, a int[], j jsonb, n int)", "INSERT INTO t VALUES (1, '{1}', '[]')")
	for _, set := range []string{"a[1000000] = 1", "j[1000000] = '1'", "n = length(repeat('x', 30000000 * t.id))"} {
		nodetest.Refused(t, c, "UPDATE t SET "+set, "53200")
		nodetest.Refused(t, c, "INSERT INTO t VALUES (1) ON CONFLICT (id) DO UPDATE SET "+set, "53200")
		nodetest.Refused(t, c, "MERGE INTO t USING (SELECT) s ON true WHEN MATCHED THEN UPDATE SET "+set, "53200")
	}
}

func TestStatementWithLastingEffectsDoesNotStartAgain(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	holder, watcher := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, holder, "CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t VALUES (1, 1), (2, 2)",
		"CREATE FUNCTION run(id int, q text) RETURNS int LANGUAGE plpgsql AS 'BEGIN IF id = 1 THEN EXECUTE q; END IF; RETURN 0; END'")
	for effect, lasts := range map[string]bool{
		"MOVE k": true, "CLOSE k": true, "PREPARE q AS SELECT": true, "DEALLOCATE p": true,
		"DECLARE own CURSOR FOR SELECT 1; MOVE own": false,
	} {
		waiter := s.Connect(t)
		nodetest.Exec(t, holder, "BEGIN", "UPDATE t SET n = n + 1 WHERE id = 2")
		nodetest.Exec(t, waiter, "BEGIN", "PREPARE p AS SELECT", "DECLARE k CURSOR FOR TABLE t")
		done := make(chan error)
		go func() {
			_, err := waiter.Exec(t.Context(), "UPDATE t SET n = step + run(id, $1) FROM (SELECT 1 AS step) s", effect)
			done <- err
		}()
		nodetest.Eventually(t, watcher, "SELECT count(*) FROM pg_locks WHERE NOT granted", "1")
		nodetest.Exec(t, holder, "COMMIT")
		if err := <-done; (err != nil) != lasts || lasts && !strings.Contains(err.Error(), "40001") {
			t.Errorf("%s: %v", effect, err)
		}
		nodetest.Exec(t, waiter, "ROLLBACK")
	}
}
