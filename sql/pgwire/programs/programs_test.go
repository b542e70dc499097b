package programs

import (
	"bytes"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// program is one of testdata's folders: its run.sh gets the database as libpq's variables, and a copy of the folder.
type program struct {
	name   string
	python []string // packages; their python is $PYTHON
	node   []string // packages; node is $NODE, and its folder $NODE_PATH's
	// module is set if the folder is a Go module; its program is $PROGRAM.
	module bool
	// sample ones run in every test, the others in the long suite.
	sample bool
}

const psycopg = "psycopg[binary,pool]==3.3.11"

var programs = []program{
	{name: "pgbench", sample: true},
	{name: "django", python: []string{"django==6.1.4", psycopg}, sample: true},
	{name: "alembic", python: []string{"sqlalchemy==2.1.11", "alembic==1.21.0", psycopg}},
	{name: "dbt", python: []string{"dbt-core==1.11.17", "dbt-postgres==1.11.0"}},
	{name: "pg_dump"},
	{name: "pg_dump_routines"},
	{name: "graphile-worker", node: []string{"graphile-worker@0.18.1"}},
	{name: "procrastinate", python: []string{"procrastinate==3.12.0", psycopg}},
	{name: "pgqueuer", python: []string{"pgqueuer==2.5.0", psycopg}},
	{name: "river", module: true},
	{name: "dbos", python: []string{"dbos==3.9.0", psycopg}},
	{name: "eventsourcing", python: []string{"eventsourcing==9.5.11", psycopg}},
	{name: "langgraph", python: []string{"langgraph-checkpoint-postgres==3.3.1", psycopg}},
}

func TestMain(m *testing.M) { nodetest.Main(m) }

func TestPrograms(t *testing.T) {
	if testing.Short() {
		t.Skip("starts servers and installs programs")
	}
	for _, p := range programs {
		t.Run(p.name, func(t *testing.T) {
			if !p.sample && !testenv.Conformance() {
				t.Skip("in the long suite: MIRACLEDB_CONFORMANCE=1")
			}
			env := p.install(t)
			address, err := url.Parse(testenv.Postgres(t))
			if err != nil {
				t.Fatal(err)
			}
			want := p.run(t, env, address.Host, address.User.Username(), strings.TrimPrefix(address.Path, "/"))
			got := p.run(t, env, nodetest.Start(t).PG, "miracledb", "miracledb")
			if bytes.Equal(want, got) {
				return
			}
			dir := t.TempDir()
			for name, out := range map[string][]byte{"PostgreSQL": want, "MiracleDB": got} {
				if err := os.WriteFile(filepath.Join(dir, name), out, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			diff := exec.Command("diff", "-U2", "PostgreSQL", "MiracleDB")
			diff.Dir = dir
			out, _ := diff.CombinedOutput() // it exits with 1 where there are differences
			t.Errorf("%s", out)
		})
	}
}

func (p program) install(t *testing.T) (env []string) {
	bin, err := testenv.PostgresBin()
	testenv.Need(t, "PostgreSQL 15", err)
	env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
	if p.python != nil {
		env = append(env, "PYTHON="+testenv.PythonVenv(t, p.python...))
	}
	if p.module {
		dir := filepath.Join("testdata", p.name)
		testenv.GoModules(t, dir)
		env = append(env, "PROGRAM="+testenv.Build(t, dir, "github.com/miracledb/miracledb/sql/pgwire/programs/testdata/"+p.name))
	}
	if p.node != nil {
		node, dir := testenv.NodeModules(t, p.node...)
		env = append(env, "NODE="+node, "NODE_PATH="+filepath.Join(dir, "node_modules"))
	}
	return env
}

// run gives what the program prints; what it writes to standard error is shown when it fails.
func (p program) run(t *testing.T, env []string, address, user, database string) []byte {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", p.name))); err != nil {
		t.Fatal(err)
	}
	host, port, _ := strings.Cut(address, ":")
	var said bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "bash", "-eu", "run.sh")
	cmd.Dir, cmd.Stderr = dir, &said
	cmd.Env = append(slices.Clone(env), "PGHOST="+host, "PGPORT="+port, "PGUSER="+user, "PGDATABASE="+database, "HOME="+dir)
	out, err := cmd.Output()
	if err != nil {
		t.Errorf("on %s: %v\n%s", address, err, said.Bytes()[max(0, said.Len()-4000):])
	}
	return out
}
