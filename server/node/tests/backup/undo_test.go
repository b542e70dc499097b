package backup_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func lastTransaction(t *testing.T, c *pgx.Conn, table string) string {
	t.Helper()
	return nodetest.Text(t, c, "SELECT table_transactions('"+table+"')->0->>'position'")
}

// Random transactions over related tables are undone, the newest first. Each undo must give the state before its transaction.
func TestUndoWalksBack(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]node.Config{"in memory": {}, "spilled": {Spill: node.Spill{Transaction: limit.KiB, Tick: 5}}} {
		t.Run(name, func(t *testing.T) {
			c := nodetest.StartWith(t, config).Connect(t)
			nodetest.Exec(t, c, `CREATE TABLE p (id int PRIMARY KEY, code int UNIQUE DEFERRABLE, f float8, twice int GENERATED ALWAYS AS (code * 2) STORED);
				CREATE TABLE kids (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, p int REFERENCES p ON DELETE CASCADE ON UPDATE CASCADE, u int UNIQUE);
				CREATE TABLE bag (n numeric); CREATE MATERIALIZED VIEW v AS SELECT code % 3 AS k, count(*) FROM p JOIN kids ON kids.p = p.id GROUP BY 1`)
			state := func() string {
				return nodetest.Text(t, c, "SELECT p::text FROM p UNION ALL SELECT kids::text FROM kids UNION ALL SELECT bag::text FROM bag UNION ALL SELECT v::text FROM v ORDER BY 1")
			}
			rng := rand.New(rand.NewPCG(5, 5))
			var states, positions []string
			for i := range 40 {
				statements := []string{"INSERT INTO bag VALUES (1.0), (1.00), (NULL)"}
				for range 3 {
					statements = append(statements, strings.NewReplacer("$i", fmt.Sprint(i), "$r", fmt.Sprint(rng.IntN(4))).Replace([]string{
						"INSERT INTO p SELECT g, g, 'NaN' FROM generate_series(100000 * ($i + 1), 100000 * ($i + 1) + 9) g WHERE NOT EXISTS (SELECT FROM p WHERE abs(id) = g OR abs(code) = g)",
						"INSERT INTO kids (p) SELECT id FROM p WHERE abs(id) % 4 = $r", "DELETE FROM p WHERE abs(id) % 9 = $r", "UPDATE p SET id = -id WHERE abs(id) % 4 = $r",
						"UPDATE p SET code = -code, f = '-0'", "UPDATE kids SET u = NULL; UPDATE kids SET u = (id + $i) % 100000", "DELETE FROM bag WHERE n IS NULL", "TRUNCATE kids",
					}[rng.IntN(8)]))
				}
				states = append(states, state())
				nodetest.Exec(t, c, strings.Join(statements, ";"))
				positions = append(positions, lastTransaction(t, c, "bag"))
			}
			for i := len(positions) - 1; i >= 0; i-- {
				_, err := nodetest.TextErr(t.Context(), c, "SELECT undo_transaction('"+positions[i]+"')")
				if err != nil && name == "spilled" && strings.Contains(err.Error(), "72000") { // a large TRUNCATE replaces its table
					if i == len(positions)-1 {
						t.Fatalf("nothing was undone: %v", err)
					}
					return
				}
				if got := state(); err != nil || got != states[i] {
					t.Fatalf("transaction %d: %v\n%s\nwant\n%s", i, err, got, states[i])
				}
			}
		})
	}
}

func TestAnUndoIsWholeOrRefused(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id serial PRIMARY KEY)", "CREATE TABLE e (n int) WITH (append_only)")
	for _, other := range []string{"INSERT INTO e VALUES (1)", "CREATE VIEW v AS SELECT 1"} {
		nodetest.Exec(t, c, "INSERT INTO t DEFAULT VALUES; "+other)
		nodetest.Refused(t, c, "SELECT undo_transaction('"+lastTransaction(t, c, "t")+"')", "0A000")
	}
	nodetest.Exec(t, c, "INSERT INTO t SELECT FROM generate_series(1, 5000)")
	nodetest.Exec(t, c, "SELECT undo_transaction('"+lastTransaction(t, c, "t")+"')")
	nodetest.Expect(t, c, "TABLE t", "1\n2")
}

func TestUndoRefusals(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, `CREATE TABLE p (id int PRIMARY KEY, n int); CREATE TABLE kids (p int REFERENCES p ON DELETE CASCADE); CREATE TABLE gone (n int);
		CREATE TABLE e (n int) WITH (append_only); CREATE ROLE ann; GRANT SELECT, UPDATE ON p TO ann`, "INSERT INTO p VALUES (1, 1), (2, 2)")
	first := lastTransaction(t, c, "p")
	nodetest.Exec(t, c, "INSERT INTO p VALUES (3, 3); INSERT INTO gone VALUES (1)")
	withDropped := lastTransaction(t, c, "p")
	nodetest.Exec(t, c, "INSERT INTO p VALUES (4, 4)")
	parent := lastTransaction(t, c, "p")
	nodetest.Exec(t, c, "INSERT INTO kids VALUES (4)", "UPDATE p SET n = 7 WHERE id = 2", "DROP TABLE gone")
	updated := lastTransaction(t, c, "p")
	for statement, state := range map[string]string{
		"SELECT undo_transaction('" + first + "')":                           "55000",
		"SELECT undo_transaction('" + withDropped + "')":                     "72000",
		"SELECT undo_transaction('" + parent + "')":                          "23503",
		"SELECT undo_table('p', '" + first + "')":                            "23503",
		"SELECT undo_transaction('1/999999')":                                "22023",
		"SELECT undo_transaction('1/0')":                                     "22023",
		"SELECT undo_transaction('yesterday')":                               "22023",
		"SELECT undo_table('e', '" + first + "')":                            "42809",
		"DELETE FROM p; SELECT undo_table('p', '" + first + "')":             "55000",
		"SET LOCAL ROLE ann; SELECT undo_transaction('" + updated + "')":     "42501",
		"SET TRANSACTION READ ONLY; SELECT undo_table('p', '" + first + "')": "25006",
	} {
		nodetest.Refused(t, c, statement, state)
	}
	nodetest.Exec(t, c, "BEGIN", "SELECT undo_transaction('"+updated+"')", "ROLLBACK")
	nodetest.Expect(t, c, "SELECT sum(n), (SELECT count(*) FROM kids) FROM p", "15|1")

	for range 10 { // the listed time of a transaction includes it
		nodetest.Exec(t, c, "UPDATE p SET n = n + 1 WHERE id = 3", "SELECT undo_table('p', table_transactions('p')->0->>'time')")
	}
	nodetest.Expect(t, c, "SELECT n FROM p WHERE id = 3", "13")

	nodetest.Exec(t, c, "DELETE FROM kids; DELETE FROM p WHERE id = 1", "ALTER TABLE p ADD later int DEFAULT 5")
	nodetest.Expect(t, c, "SELECT undo_table('p', '"+first+"')", `[{"table": "public.p", "deleted": 2, "updated": 1, "inserted": 1}]`)
	nodetest.Expect(t, c, "TABLE p", "1|1|5\n2|2|5")
	nodetest.Exec(t, c, "ALTER TABLE p ALTER n TYPE text")
	nodetest.Refused(t, c, "SELECT undo_table('p', '"+first+"')", "72000")
	nodetest.Refused(t, c, "SELECT undo_transaction('"+updated+"')", "72000")
}

func TestUndoOfTiedTables(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, `CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE kids (id int PRIMARY KEY, p int REFERENCES p ON DELETE CASCADE);
		INSERT INTO p VALUES (1); INSERT INTO kids VALUES (7, 1)`)
	good := lastTransaction(t, c, "p")
	const state = "SELECT p.id, kids.id, kids.p FROM p FULL JOIN kids ON kids.p = p.id"
	one := func(table string) string { return "SELECT undo_table('" + table + "', '" + good + "');" }
	const deferred = "BEGIN; SET CONSTRAINTS ALL DEFERRED;"
	for _, undo := range []string{"SELECT undo_tables('{p,kids,p}', '" + good + "')", "SELECT undo_tables(ARRAY['kids', 'p']::regclass[], '" + good + "')",
		deferred + one("p") + one("kids") + "COMMIT", deferred + one("kids") + one("p") + "SET CONSTRAINTS ALL IMMEDIATE; COMMIT"} {
		nodetest.Exec(t, c, "INSERT INTO p VALUES (2)", "UPDATE kids SET p = 2", "DELETE FROM p WHERE id = 1")
		for _, half := range []string{one("p"), one("kids"), deferred + one("p") + "COMMIT", deferred + one("kids") + "SET CONSTRAINTS ALL IMMEDIATE",
			deferred + one("p") + "SAVEPOINT s;" + one("kids") + "SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK TO s; COMMIT"} {
			nodetest.Refused(t, c, half, "23503")
			nodetest.Exec(t, c, "ROLLBACK")
			nodetest.Expect(t, c, state, "2|7|2")
		}
		nodetest.Exec(t, c, undo)
		nodetest.Expect(t, c, state, "1|7|1")
	}
	nodetest.Refused(t, c, "SELECT undo_tables('{p,NULL}', '"+good+"')", "22023")
	nodetest.Refused(t, c, "SELECT undo_tables('{}', '"+good+"')", "22023")
}

// An undo of an UPDATE is an UPDATE, so it is allowed wherever the same statement by hand is.
func TestUndoUpdatesARowThatANotValidKeyTolerates(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE kids (id int PRIMARY KEY, p int, u int UNIQUE)", "INSERT INTO kids VALUES (1, 9, 1), (2, NULL, 2), (3, NULL, 3)",
		"ALTER TABLE kids ADD FOREIGN KEY (p) REFERENCES p NOT VALID",
		"UPDATE kids SET u = -u; UPDATE kids SET u = 5 + u WHERE id > 1")
	nodetest.Exec(t, c, "SELECT undo_transaction('"+lastTransaction(t, c, "kids")+"')")
	nodetest.Expect(t, c, "SELECT string_agg(kids::text, ' ' ORDER BY id) FROM kids", "(1,9,1) (2,,2) (3,,3)")
}
