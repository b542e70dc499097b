package events_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Each child has a row for the erased parent 1, and one for the parent 2 that is kept. They were dropped before the erasure.
func TestNoReferencingRowRefusesARepeatedErasure(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE p (id int PRIMARY KEY)", "INSERT INTO p VALUES (1), (2)", "CREATE DOMAIN required AS int NOT NULL",
		"CREATE SEQUENCE ids START 100", "CREATE FUNCTION refuse() RETURNS int LANGUAGE plpgsql AS $$BEGIN RAISE 'no default'; END$$")
	const stays = "1 2"
	children := []struct{ name, definition, want string }{
		{"restricts", "p int REFERENCES p ON DELETE RESTRICT", stays},
		{"no_action", "p int REFERENCES p DEFERRABLE INITIALLY DEFERRED", stays},
		{"not_null", "p int NOT NULL REFERENCES p ON DELETE SET NULL", stays},
		{"of_domain", "p required REFERENCES p ON DELETE SET NULL", stays},
		{"checked", "p int CHECK (p IS NOT NULL) REFERENCES p ON DELETE SET NULL", stays},
		{"generated", "p int DEFAULT 2 REFERENCES p ON DELETE SET DEFAULT, g int GENERATED ALWAYS AS (1 / (p * n - 2)) STORED", stays},
		{"failing_default", "p int DEFAULT refuse() REFERENCES p ON DELETE SET DEFAULT", stays},
		{"unset_default", "p int DEFAULT current_setting('app.parent')::int REFERENCES p ON DELETE SET DEFAULT", stays},
		{"default_of_a_session", "p int DEFAULT currval('ids') REFERENCES p ON DELETE SET DEFAULT", stays},
		{"counted_default", "p int DEFAULT nextval('ids') REFERENCES p ON DELETE SET DEFAULT", stays},
		{"missing_default", "p int DEFAULT 3 REFERENCES p ON DELETE SET DEFAULT", stays},
		{"key_taken", "p int DEFAULT 2 PRIMARY KEY REFERENCES p ON DELETE SET DEFAULT", stays},
		{"moved_and_taken", "p int DEFAULT 2 UNIQUE REFERENCES p ON DELETE SET DEFAULT, PRIMARY KEY (n, p)", stays},
		{"taken_at_the_end", "p int DEFAULT 2 UNIQUE DEFERRABLE INITIALLY DEFERRED REFERENCES p ON DELETE SET DEFAULT", stays},
		{"cleared", "p int REFERENCES p ON DELETE SET NULL", "null 2"},
		{"defaulted", "p int DEFAULT 2 REFERENCES p ON DELETE SET DEFAULT", "2 2"},
		{"cascades", "p int UNIQUE REFERENCES p ON DELETE CASCADE", "2"},
		{"cleared_twice", "p int REFERENCES p ON DELETE SET NULL, FOREIGN KEY (n) REFERENCES p ON DELETE SET NULL", "2 null"},
		{"disabled", "p int UNIQUE REFERENCES p ON DELETE CASCADE", "2"},
		{"grandchild_of_disabled", "p int REFERENCES disabled (p) ON DELETE CASCADE", stays},
		{"grandchild_restricts", "p int REFERENCES cascades (p) ON DELETE RESTRICT", stays},
		{"grandchild_cascades", "p int REFERENCES cascades (p) ON DELETE CASCADE", "2"},
	}
	var names []string
	for _, child := range children {
		nodetest.Exec(t, c, "CREATE TABLE "+child.name+" (n int, "+child.definition+")", "INSERT INTO "+child.name+" VALUES (1, 1), (2, 2)")
		names = append(names, child.name)
	}
	nodetest.Exec(t, c, "ALTER TABLE disabled DISABLE TRIGGER ALL")
	repo, before := fixture.NewRepo(t), time.Now()
	fixture.BackUp(t, s, repo)
	nodetest.Exec(t, c, "DROP TABLE "+strings.Join(names, ", "), "SELECT erase_key('p', 1)")
	fixture.BackUp(t, s, repo)

	c = nodetest.StartOn(t, fixture.MustRestore(t, repo, before)).Connect(t)
	nodetest.Expect(t, c, "TABLE p", "2")
	for _, child := range children {
		if got := nodetest.Text(t, c, "SELECT string_agg(coalesce(p::text, 'null'), ' ' ORDER BY n) FROM "+child.name); got != child.want {
			t.Errorf("%s has %q, want %q", child.name, got, child.want)
		}
	}
}

func TestRestoreToAMomentBeforeTheCommitOfAnErasure(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE people (name text PRIMARY KEY)", "INSERT INTO people VALUES ('mistaken')")
	repo := fixture.NewRepo(t)
	fixture.BackUp(t, s, repo)
	nodetest.Exec(t, c, "BEGIN")
	id := nodetest.Text(t, c, "SELECT erase_key('people', 'mistaken')")
	nodetest.Exec(t, s.Connect(t), "SELECT create_restore_point('open')")
	nodetest.Exec(t, c, "COMMIT")
	committed := time.Now()
	mistake, err := backup.ParseTime(nodetest.Text(t, c, "SELECT erasure_status("+id+")->>'time'"))
	fixture.MustSucceed(t, err)
	fixture.BackUp(t, s, repo)

	o := backup.RestoreOptions{Store: repo, Data: filepath.Join(t.TempDir(), "copy"), Target: backup.Target{Point: "open"}, DryRun: true}
	result, err := node.Restore(t.Context(), o)
	fixture.MustSucceed(t, err)
	if warnings := strings.Join(result.Warnings, "\n"); !strings.Contains(warnings, mistake.UTC().Format(time.RFC3339Nano)) {
		t.Errorf("no warning names the erasure: %q", warnings)
	}
	o.WithoutErasures, o.DryRun = []time.Time{mistake}, false
	after := o
	after.Target = backup.Target{Time: committed}
	if _, err := node.Restore(t.Context(), after); !errs.Is(err, errs.NotFound) {
		t.Errorf("a target at the commit: %v", err)
	}
	_, err = node.Restore(t.Context(), o)
	fixture.MustSucceed(t, err)
	nodetest.Expect(t, nodetest.StartOn(t, o.Data).Connect(t), "TABLE people", "mistaken")
}
