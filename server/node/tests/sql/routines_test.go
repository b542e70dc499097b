package sql_test

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A definition that works otherwise than its author may expect says so.
func TestNoticesAboutRoutines(t *testing.T) {
	config, err := pgx.ParseConfig(nodetest.Start(t).DSN())
	fixture.MustSucceed(t, err)
	var notices string
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { notices += n.Message }
	c, err := pgx.ConnectConfig(t.Context(), config)
	fixture.MustSucceed(t, err)
	defer func() { _ = c.Close(t.Context()) }()
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, parent int REFERENCES t)", "SET plpgsql.extra_warnings = 'too_many_rows'",
		"CREATE TRIGGER z BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()")
	for statement, words := range map[string]string{
		"CREATE FUNCTION uuid_generate_v4() RETURNS uuid RETURN gen_random_uuid()": "",
		"CREATE FUNCTION changes(text) RETURNS int RETURN 1":                       "",
		"CREATE FUNCTION lower(int) RETURNS int RETURN 1":                          "",
		"ALTER TABLE t DISABLE TRIGGER ALL":                                        "stay in force",
		"ALTER TABLE t ENABLE ALWAYS TRIGGER z":                                    "",
		"DO 'DECLARE n int; BEGIN SELECT generate_series(1, 2) INTO n; END'":       "more than one row",
	} {
		notices = ""
		if nodetest.Exec(t, c, statement); !strings.Contains(notices, words) || words == "" && notices != "" {
			t.Errorf("%s: notices %q, want %q", statement, notices, words)
		}
	}
}

func TestMemoryOfCursorsInALoop(t *testing.T) {
	c := nodetest.StartWith(t, node.Config{Spill: node.Spill{Query: 16 * limit.MiB}}).Connect(t)
	_, err := c.Exec(t.Context(), `DO $$ DECLARE c refcursor; s text; BEGIN FOR i IN 1..300 LOOP
c := NULL; OPEN c FOR SELECT repeat('x', 10000) || n FROM generate_series(1, 100) n; FETCH c INTO s; END LOOP; END $$`)
	if err == nil || !strings.Contains(err.Error(), "the rows of open cursors") {
		t.Fatal(err)
	}
}

// A definition that is printed and run again, as by psql's \ef and \ev, keeps its built-in functions.
func TestPrintedDefinitionsKeepBuiltins(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t AS SELECT 1 AS id, 'é' AS word",
		"CREATE FUNCTION returned() RETURNS text RETURN unaccent('é')",
		"CREATE FUNCTION selected() RETURNS text BEGIN ATOMIC SELECT 1; SELECT unaccent('é'); END",
		"CREATE VIEW formatted AS SELECT format('%s', id) FROM t",
		`CREATE VIEW matched AS SELECT unaccent(w) FROM t MATCH_RECOGNIZE (ORDER BY id MEASURES first(a.word) AS w PATTERN (a)
			DEFINE a AS unaccent(word) = 'e') WHERE unaccent(w) = 'e'`,
		"CREATE FUNCTION unaccent(text) RETURNS text IMMUTABLE RETURN 'own'",
		"CREATE FUNCTION first(text) RETURNS text IMMUTABLE RETURN 'own'",
		"CREATE FUNCTION format(text, int) RETURNS text RETURN 'own'")
	for _, name := range []string{"returned", "selected"} {
		nodetest.Exec(t, c, nodetest.Text(t, c, "SELECT pg_get_functiondef('"+name+"'::regproc)"))
	}
	for _, name := range []string{"formatted", "matched"} {
		nodetest.Exec(t, c, "CREATE OR REPLACE VIEW "+name+" AS "+nodetest.Text(t, c, "SELECT pg_get_viewdef('"+name+"')"))
	}
	nodetest.Expect(t, c, "SELECT returned(), selected(), (TABLE formatted), (TABLE matched)", "e|e|1|e")
}

func TestCheckOfViewIndexCallsNoOverload(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t AS SELECT generate_series(1, 2) AS id", "CREATE MATERIALIZED VIEW v AS TABLE t",
		"CREATE AGGREGATE count(int) (SFUNC = int4pl, STYPE = int)", "CREATE UNIQUE INDEX ON v (id)")
	nodetest.Refused(t, c, "CREATE UNIQUE INDEX ON v ((id * 0))", "23505")
}
