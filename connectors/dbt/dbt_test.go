package dbt_test

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// project is a copy of a dbt project in testdata, with a server of its own.
type project struct {
	t            *testing.T
	c            *pgx.Conn
	program, dir string
	env          []string
}

func newProject(t *testing.T, name string) *project {
	if !testenv.Conformance() {
		t.Skip("in the long suite: MIRACLEDB_CONFORMANCE=1")
	}
	program := filepath.Join(filepath.Dir(testenv.PythonVenv(t, "dbt-core==1.11.17", "dbt-postgres==1.11.0")), "dbt")
	s, macros := nodetest.Start(t), t.TempDir()
	p := &project{t: t, c: s.Connect(t), program: program, dir: t.TempDir()}
	for dir, from := range map[string]string{p.dir: filepath.Join("testdata", name), macros: "."} {
		if err := os.CopyFS(dir, os.DirFS(from)); err != nil {
			t.Fatal(err)
		}
	}
	_, port, _ := net.SplitHostPort(s.PG)
	p.env = append(os.Environ(), "PGPORT="+port, "PACKAGE="+macros, "DBT_PROFILES_DIR="+filepath.Join(macros, "testdata", "shop"), "DBT_SEND_ANONYMOUS_USAGE_STATS=false")
	nodetest.Exec(t, p.c, "SET miracledb.read = latest")
	p.succeeds("Installed", "deps")
	return p
}

func (p *project) run(args ...string) (string, error) {
	cmd := exec.CommandContext(p.t.Context(), p.program, args...)
	cmd.Dir, cmd.Env = p.dir, p.env
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (p *project) succeeds(want string, args ...string) {
	p.t.Helper()
	if out, err := p.run(args...); err != nil || !strings.Contains(out, want) {
		p.t.Fatalf("dbt %v: %v\n%s", args, err, out)
	}
}

// fails runs a command line, and expects it to fail with all the messages.
func (p *project) fails(command string, messages ...string) {
	p.t.Helper()
	out, err := p.run(strings.Fields(command)...)
	for _, want := range messages {
		if err == nil || !strings.Contains(out, want) {
			p.t.Fatalf("dbt %s: %v, want a failure with %q\n%s", command, err, want, out)
		}
	}
}

func (p *project) write(path, text string) {
	p.t.Helper()
	if err := os.WriteFile(filepath.Join(p.dir, path), []byte(text), 0o644); err != nil {
		p.t.Fatal(err)
	}
}

// The first view prices each order as of its arrival, so its rows would change if it were ever built again.
func TestAChainKeepsItsHistoryAndPublication(t *testing.T) {
	p := newProject(t, "shop")
	c, dbt := p.c, p.succeeds
	const passed, topic = "PASS=6 WARN=0 ERROR=0 SKIP=0", "SELECT _key, _value FROM out ORDER BY _key, _offset"
	nodetest.Exec(t, c, "CREATE ROLE reader", "CREATE TABLE prices (item text PRIMARY KEY, price int)",
		"INSERT INTO prices VALUES ('tea', 10), ('gum', 1)", "CREATE TABLE orders (item text, n int) WITH (append_only)", "INSERT INTO orders VALUES ('tea', 1), ('gum', 2)")
	dbt(passed, "build")
	nodetest.Exec(t, c, "CREATE PUBLICATION p FOR TABLE shop.totals WITH (topic = 'out')", "UPDATE prices SET price = price * 100")
	const sent = `gum|{"item":"gum","total":2}` + "\n%" + `tea|{"item":"tea","total":10}`
	nodetest.Eventually(t, c, topic, strings.Replace(sent, "%", "", 1))

	dbt(passed, "build", "--full-refresh", "--vars", "least: 1")
	nodetest.Expect(t, c, "SELECT * FROM shop.company", "12|2")
	dbt(passed, "build", "--vars", "least: 5")
	nodetest.Expect(t, c, "SELECT * FROM shop.company", "10|1")
	nodetest.Eventually(t, c, topic, strings.Replace(sent, "%", "gum|\n", 1))
	nodetest.Expect(t, c, `SELECT state, (SELECT count(*) FROM pg_indexes WHERE tablename = 'priced'), has_table_privilege('reader', 'shop.totals', 'SELECT'),
		obj_description('shop.totals'::regclass) FROM miracledb_publications`, "streaming|1|t|Sales by item")

	p.write("models/plain.sql", "{{ config(materialized='view') }} select * from {{ ref('totals') }}")
	p.write("models/above.sql", "select * from {{ ref('plain') }}")
	p.fails("run --select plain+", "A live_view cannot read plain (view)")
}

// startStock builds a project with a live view over a snapshot, and another over an incremental model.
func startStock(t *testing.T) *project {
	p := newProject(t, "stock")
	nodetest.Exec(t, p.c, "CREATE TABLE items (id int PRIMARY KEY, name varchar(10), note varchar(10))", "INSERT INTO items VALUES (1, 'tea', 'green'), (2, 'gum', NULL)")
	p.succeeds("ERROR=0", "build")
	nodetest.Exec(t, p.c, "CREATE MATERIALIZED VIEW outside AS SELECT name FROM shop.current_names UNION ALL SELECT name FROM shop.loaded_names")
	return p
}

func (p *project) expectLiveViews() {
	p.t.Helper()
	nodetest.Expect(p.t, p.c, "SELECT string_agg(name, ' ' ORDER BY name) FROM outside", "gum gum tea tea")
}

func TestSchemaChangesKeepLiveViews(t *testing.T) {
	p := startStock(t)
	p.write("models/notes.sql", "{{ config(materialized='view') }} select * from {{ ref('loaded') }}")
	p.write("models/ids.sql", "{{ config(materialized='view') }} select id from {{ ref('loaded') }}")
	p.succeeds("PASS=2", "run", "--select", "notes", "ids")
	nodetest.Exec(t, p.c, "ALTER TABLE items ALTER note TYPE varchar(40)", "UPDATE items SET note = repeat('x', 40)")
	p.succeeds("ERROR=0", "build", "--exclude", "ids")
	nodetest.Expect(t, p.c, "SELECT max(length(note)), (SELECT count(*) FROM shop.ids) FROM shop.notes", "40|2")
	p.expectLiveViews()
	nodetest.Expect(t, p.c, "SELECT (SELECT max(length(note)) FROM shop.history), (SELECT max(length(note)) FROM shop.loaded)", "40|40")

	nodetest.Exec(t, p.c, "ALTER TABLE items ALTER name TYPE varchar(40)")
	p.fails("build", "cannot alter type of a column used by a view", "ERROR=2")
	p.expectLiveViews()

	nodetest.Exec(t, p.c, "ALTER TABLE items ALTER name TYPE varchar(10)", "ALTER TABLE items ALTER id TYPE bigint")
	p.fails("run --select loaded", "cannot alter type of a column used by a view")
	p.expectLiveViews()
}

func TestRebuildsKeepLiveViews(t *testing.T) {
	p := startStock(t)
	kinds := []string{"table", "view", "materialized_view"}
	for _, kind := range kinds {
		p.write("models/a_"+kind+".sql", "{{ config(materialized='"+kind+"') }} select id from {{ source('raw', 'items') }}")
	}
	p.write("models/a_reader.sql", "{{ config(materialized='materialized_view') }} select id from {{ ref('a_table') }}")
	const models = "run --full-refresh --select a_*"
	for range 2 { // the second run drops dbt's own materialized view with its table
		p.succeeds("PASS=4", strings.Fields(models)...)
	}
	for _, kind := range kinds {
		nodetest.Exec(t, p.c, "CREATE MATERIALIZED VIEW over_"+kind+" AS SELECT id FROM shop.a_"+kind)
	}
	p.write("models/loaded.sql", "{{ config(materialized='table') }} select * from {{ source('raw', 'items') }}")
	p.fails(models+" loaded", "ERROR=4", "public.over_table", "public.over_view", "public.over_materialized_view", "public.outside, shop.loaded_names")
	p.expectLiveViews()
	nodetest.Exec(t, p.c, "INSERT INTO shop.a_table VALUES (3)")
	nodetest.Expect(t, p.c, "SELECT count(*) FROM over_table", "3")

	p.write("dbt_project.yml", "name: shop\nprofile: shop\nmodels: {shop: {+materialized: live_view}}\n")
	p.fails("run --select current_names", "only if dbt_project.yml has a dispatch")
}

func TestEmptyRunsKeepLiveViews(t *testing.T) {
	p := startStock(t)
	p.write("models/fresh.sql", "select id from {{ source('raw', 'items') }}")
	p.succeeds("ERROR=0", "build", "--empty")
	p.expectLiveViews()

	p.write("models/fresh.sql", "select id, name from {{ source('raw', 'items') }}")
	p.write("models/loaded_names.sql", "select missing from {{ ref('loaded') }}")
	p.fails("run --empty --select fresh loaded_names", `column "missing" does not exist`, "PASS=1")
	nodetest.Expect(t, p.c, "SELECT count(name) FROM shop.fresh", "0")
	p.succeeds("ERROR=0", "run", "--select", "fresh")
	nodetest.Expect(t, p.c, "SELECT count(name) FROM shop.fresh", "2")
}

func TestEmptyRunsCheckAChangeOfSeveralModels(t *testing.T) {
	p := newProject(t, "stock")
	nodetest.Exec(t, p.c, "CREATE TABLE items (id int, n int, at timestamptz) WITH (append_only, event_time = 'at', watermark = '0 seconds')",
		"INSERT INTO items VALUES (1, 5, '2026-01-01 00:30Z'), (2, 6, '2026-01-01 01:30Z')")
	const hours = "select window_start, count(*) from tumble({{ source('raw', 'items') }}, at, '1 hour') group by 1"
	p.write("models/a_hours.sql", hours)
	p.write("models/a_closed.sql", "{{ config(options={'emit': 'on_window_close'}) }} "+hours)
	chain := func(columns string) {
		p.write("models/a_up.sql", "select "+columns+" from {{ source('raw', 'items') }} -- a comment")
		p.write("models/a_middle.sql", "select "+columns+" from {{ ref('a_up') }}")
		p.write("models/a_down.sql", "select "+columns+" from {{ ref('a_middle') }}")
	}
	const counts = "SELECT (SELECT count(*) FROM shop.a_hours), (SELECT count(*) FROM shop.a_closed), (SELECT count(*) FROM shop.a_down)"
	chain("id")
	p.succeeds("PASS=5", "run", "--empty", "--select", "a_*")
	nodetest.Expect(t, p.c, counts, "0|0|0")
	p.succeeds("PASS=5", "run", "--select", "a_*")
	nodetest.Expect(t, p.c, counts, "2|1|2")

	chain("id, n")
	p.write("models/a_new.sql", "select n from {{ ref('a_down') }}")
	p.succeeds("PASS=6", "run", "--empty", "--select", "a_*")
	nodetest.Expect(t, p.c, counts, "2|1|2")
	nodetest.Expect(t, p.c, "SELECT * FROM shop.a_down ORDER BY 1", "1\n2")
	p.succeeds("PASS=6", "run", "--select", "a_*")
	nodetest.Expect(t, p.c, "SELECT sum(n) FROM shop.a_new", "11")
}

func TestClonesKeepLiveViews(t *testing.T) {
	p := newProject(t, "stock")
	nodetest.Exec(t, p.c, "CREATE TABLE items (id int PRIMARY KEY)")
	p.write("models/a_live.sql", "{{ config(alias=var('alias', 'a_live')) }} select id from {{ source('raw', 'items') }}")
	p.succeeds("PASS=1", "run", "--select", "a_live", "--vars", "alias: a_production", "--target-path", "production")
	p.succeeds("PASS=1", "run", "--select", "a_live")
	p.fails("clone --full-refresh --state production --select a_live", "dbt would drop the live view")
	nodetest.Expect(t, p.c, "SELECT matviewname FROM pg_matviews ORDER BY 1", "a_live\na_production")
}

func TestEmptyRunsKeepIncrementalModels(t *testing.T) {
	p := newProject(t, "stock")
	nodetest.Exec(t, p.c, "CREATE TABLE items (id int PRIMARY KEY)", "INSERT INTO items VALUES (1), (2)")
	for name, options := range map[string]string{"appended": "", "replaced": ", unique_key='id'", "merged": ", unique_key='id', incremental_strategy='merge'"} {
		p.write("models/a_"+name+".sql", "{{ config(materialized='incremental'"+options+") }} select 1 as id, count(*) as n from {{ source('raw', 'items') }}")
	}
	p.succeeds("PASS=3", "run", "--select", "a_*")
	nodetest.Exec(t, p.c, "CREATE MATERIALIZED VIEW counts AS SELECT n FROM shop.a_appended UNION ALL SELECT n FROM shop.a_replaced UNION ALL SELECT n FROM shop.a_merged")
	p.succeeds("PASS=3", "run", "--empty", "--select", "a_*")
	nodetest.Expect(t, p.c, "SELECT n FROM counts", "2\n2\n2")

	nodetest.Exec(t, p.c, "INSERT INTO items VALUES (3)")
	p.succeeds("PASS=3", "run", "--select", "a_*")
	nodetest.Expect(t, p.c, "SELECT n FROM counts ORDER BY n", "2\n3\n3\n3")
}

func TestContractsAndHeaders(t *testing.T) {
	p := newProject(t, "stock")
	nodetest.Exec(t, p.c, "CREATE TABLE items (id int PRIMARY KEY)", "CREATE TABLE orders (id int) WITH (append_only)", "CREATE SCHEMA other", "CREATE TABLE other.extra (id int)")
	contracts := "models:\n"
	for name, column := range map[string]string{"kept": "{name: id, data_type: int}", "renamed": "{name: other, data_type: int}", "retyped": "{name: id, data_type: text}",
		"constrained": "{name: id, data_type: int, constraints: [{type: not_null}]}"} {
		p.write("models/a_"+name+".sql", "select id from orders join lookup(items) i using (id)")
		contracts += "  - {name: a_" + name + ", config: {contract: {enforced: true}}, columns: [" + column + "]}\n"
	}
	p.write("models/contracts.yml", contracts)
	p.write("models/a_header.sql", "{{ config(sql_header='set local search_path = other;') }} select id from extra")
	p.fails("run --select a_*", "missing in contract", "data type mismatch", "has constraints", "ERROR=3")
	nodetest.Expect(t, p.c, "SELECT matviewname FROM pg_matviews ORDER BY 1", "a_header\na_kept")
}
