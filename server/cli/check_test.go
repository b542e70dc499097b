package cli

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestRestoreOfOneTable(t *testing.T) {
	s, repo := nodetest.Start(t), t.TempDir()
	c := s.Connect(t)
	nodetest.Exec(t, c, `CREATE TYPE mood AS ENUM ('ok'); CREATE SCHEMA "s'"; CREATE TABLE "s'"."T" (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, gone int,
			note text, m mood[], f float8, at timestamptz, b bytea, n numeric(5, 2)); ALTER TABLE "s'"."T" DROP gone`,
		`INSERT INTO "s'"."T" (note, m, f, at, b, n) VALUES (E'a",\n\\.\n', '{ok}', 0.1 + 0.2::float8, now(), '\x00', 1.5), ('', NULL, 'NaN', 'infinity', '', NULL), (NULL, NULL, NULL, NULL, NULL, NULL)`)
	nodetest.Exec(t, c, "CREATE TABLE large AS SELECT generate_series(1, 6000) AS n") // a server would read it with its analytical engine
	// The restore must not call this overload.
	nodetest.Exec(t, c, "CREATE FUNCTION quote_ident(name) RETURNS text STABLE RETURN 'overload'")
	want := nodetest.Text(t, c, `SELECT to_json(t) FROM "s'"."T" t ORDER BY id`)
	must(t, "backup", "create", "--server", "http://"+s.HTTP, "--repo", repo)
	nodetest.Exec(t, c, `DROP TABLE "s'"."T"`)
	restore := []string{"restore", "--repo", repo, "--to-latest", "--pg", s.PG, "--data", t.TempDir(), "--table"}
	must(t, append(restore, `"s'"."T"`, "--into", "Old")...)
	nodetest.Expect(t, c, "SELECT to_json(t) FROM old t ORDER BY id", want)
	nodetest.Refused(t, c, "INSERT INTO old (id) VALUES (1)", "23505")
	must(t, append(restore, "large", "--into", "copied")...)
	nodetest.Expect(t, c, "SELECT count(DISTINCT n) FROM copied", "6000")
	for _, wrong := range [][]string{{`"s'"."T"`, "--into", "old"}, {"large", "--into", "pg_temp.gone"}, {"missing", "--into", "other"}} {
		if code, _, _ := call(t, append(restore, wrong...)...); code == 0 {
			t.Errorf("%v succeeds", wrong)
		}
	}
	nodetest.Refused(t, c, "TABLE other", "42P01")
}

// Two servers have the same history but for some values. One gets the other's derived stores, which are then wrong but undamaged.
func TestCheckAndRepair(t *testing.T) {
	build := func(values string) string {
		s := nodetest.StartWith(t, node.Config{Data: filepath.Join(t.TempDir(), "data")})
		nodetest.Exec(t, s.Connect(t), `CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE e (at timestamptz) WITH (append_only, retention = '1 day');
			CREATE MATERIALIZED VIEW v AS SELECT n, count(*) FROM t GROUP BY n; CREATE INDEX ON v (count); CREATE MATERIALIZED VIEW over AS SELECT sum(n) FROM v;
			CREATE MATERIALIZED VIEW tier AS SELECT time_bucket('1 hour', at), count(*) FROM e GROUP BY 1`, "INSERT INTO t VALUES "+values, "TABLE over")
		s.ExemptFromReplay("t", "v", "over")
		s.Stop(t)
		return s.Data
	}
	data, other := build("(1, 10), (2, 20)"), build("(1, 10), (2, 21), (3, 30)")
	for _, store := range []string{"views", "columnar", "circuits"} {
		if err := os.RemoveAll(filepath.Join(data, store)); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("cp", "-a", filepath.Join(other, store), data).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	s := nodetest.StartOn(t, data)
	code, out, errOut := call(t, "check", "--pg", s.PG)
	for _, want := range []string{"it has 3 rows and should have 2", "it lacks 1 rows of its query, and has 2 others", "not compared", "--repair"} {
		if code == 0 || !strings.Contains(out+errOut, want) {
			t.Errorf("exit %d, no %q in\n%s%s", code, want, out, errOut)
		}
	}
	if out := must(t, "check", "--repair", "--pg", s.PG); strings.Count(out, "repaired") != 2 {
		t.Errorf("the repair says\n%s", out)
	}
	s.Stop(t)
	s = nodetest.StartOn(t, data)
	c := s.Connect(t)
	nodetest.Exec(t, c, "UPDATE t SET n = 5 WHERE id = 1", "SET miracledb.route = analytic")
	nodetest.Expect(t, c, "SELECT sum(n) FROM t", "25")
	nodetest.Exec(t, c, "RESET miracledb.route")
	nodetest.Expect(t, c, "TABLE over", "25")
	nodetest.Exec(t, c, "CREATE AGGREGATE json_agg(text) (SFUNC = textcat, STYPE = text)") // which the command must not call
	must(t, "check", "--pg", s.PG)

	position := strings.Fields(strings.Split(must(t, "undo", "--table", "t", "--pg", s.PG), "\n")[2])[0]
	must(t, "undo", "--transaction", position, "--dry-run", "--pg", s.PG)
	nodetest.Expect(t, c, "SELECT sum(n) FROM t", "25")
	must(t, "undo", "--transaction", position, "--pg", s.PG)
	nodetest.Expect(t, c, "SELECT sum(n) FROM t", "30")
}

func TestDamagedRowsNameTheRemedy(t *testing.T) {
	cmd := newCheck()
	cmd.SetOut(new(strings.Builder))
	damaged := finding{Relation: "v"}
	damaged.Part = "rows"
	err := reportFindings(cmd, []finding{damaged}, 1, true)
	if e, ok := errors.AsType[*errs.Error](err); !ok || !strings.Contains(e.Hint, "remove the folder") {
		t.Errorf("no remedy in %v", err)
	}
}

func TestRestoreOfOneTableErasesAgain(t *testing.T) {
	s, repo := nodetest.Start(t), t.TempDir()
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (k int PRIMARY KEY); CREATE TABLE e (k int) WITH (append_only, key = 'k'); CREATE MATERIALIZED VIEW v AS TABLE e",
		"INSERT INTO t VALUES (1), (2); INSERT INTO e TABLE t", "SELECT create_restore_point('before')")
	backUp := []string{"backup", "create", "--server", "http://" + s.HTTP, "--repo", repo}
	must(t, backUp...)
	nodetest.Exec(t, c, "SELECT erase_key('t', 1), erase_key('e', 1)")
	must(t, backUp...)
	for _, name := range []string{"t", "e", "v"} {
		must(t, "restore", "--repo", repo, "--to-point", "before", "--pg", s.PG, "--data", t.TempDir(), "--table", name, "--into", "old_"+name)
		nodetest.Expect(t, c, "TABLE old_"+name, "2")
	}
}
