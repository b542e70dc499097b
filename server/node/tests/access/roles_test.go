package access_test

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestRoleDefaultsOverHTTP(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{MCPWrites: true})
	admin := s.Connect(t)
	nodetest.Exec(t, admin, `CREATE ROLE staff; CREATE USER ann PASSWORD 'secret' NOINHERIT IN ROLE staff; CREATE SCHEMA shop AUTHORIZATION staff;
		CREATE TABLE items (v text PRIMARY KEY, at timestamptz); INSERT INTO items VALUES ('of public'); GRANT ALL ON items TO staff;
		CREATE TABLE shop.items (v text PRIMARY KEY, at timestamptz); INSERT INTO shop.items VALUES ('of shop'); GRANT ALL ON shop.items TO staff;
		ALTER ROLE ann SET role = staff; ALTER ROLE ann SET timezone = 'Asia/Tokyo'; ALTER ROLE ann SET search_path = public;
		ALTER ROLE ann IN DATABASE miracledb SET search_path = shop, public`, "CREATE DATABASE other", "ALTER ROLE ann IN DATABASE other SET timezone = 'UTC'")
	fixture.WantOutcomes(t, admin, "SELECT count(*), count(DISTINCT setdatabase) FROM pg_db_role_setting", "3|3")
	fixture.WantOutcomes(t, fixture.ConnectAs(t, s, "ann"), "SELECT v, current_user, current_setting('timezone') FROM items", "of shop|staff|Asia/Tokyo")
	const appended, registered = `{"records": [{"topic": "shop.items", "value": {"v": "appended"}}]}`, `{"schema": "\"int\""}`
	fixture.WantAnswer(t, s, "ann", "POST /v1/query", `{"sql": "SELECT v || current_user AS v FROM items"}`, 200, "of shopstaff")
	fixture.WantAnswer(t, s, "ann", "POST /v1/query", `{"sql": "SELECT $1::timestamptz::text AS v", "params": ["2026-01-02 05:00"]}`, 200, "05:00:00+09")
	fixture.WantAnswer(t, s, "ann", "POST /v1/import?table=items", "v,at\nimported,2026-01-02 05:00:00\n", 200, `"shop.items"`)
	fixture.WantOutcomes(t, admin, "SELECT at AT TIME ZONE 'UTC' FROM shop.items WHERE v = 'imported'", "2026-01-01 20:00:00")
	fixture.WantAnswer(t, s, "ann", "POST /v1/append", appended, 200, "")
	fixture.WantAnswer(t, s, "ann", "POST /registry/subjects/shop.items-value/versions", registered, 200, "")
	if answer, _ := callTool(t, s, "ann", "sample_rows", `{"name": "items"}`); !strings.Contains(answer, "of shop") {
		t.Errorf("sample_rows: %s", answer)
	}
	for _, query := range []string{"relation=items", "query=" + url.QueryEscape("SELECT v FROM items")} {
		if events := firstEvents(t, s, "ann", query); !strings.Contains(events, "of shop") {
			t.Errorf("a subscription with %s begins with %s", query, events)
		}
	}

	nodetest.Exec(t, admin, "ALTER ROLE ann SET default_transaction_read_only = on; CREATE SEQUENCE shop.n; GRANT ALL ON shop.n TO staff")
	for _, statement := range []string{"DELETE FROM items", "MERGE INTO items USING (SELECT) s ON true WHEN MATCHED THEN DELETE", "SELECT setval('n', 7)"} {
		fixture.WantAnswer(t, s, "ann", "POST /v1/query", `{"sql": "`+statement+`"}`, 400, "25006")
	}
	fixture.WantAnswer(t, s, "ann", "POST /v1/import?table=items", "v,at\nrefused,\n", 400, "25006")
	fixture.WantAnswer(t, s, "ann", "POST /v1/append", appended, 400, "25006")
	fixture.WantAnswer(t, s, "ann", "POST /registry/subjects/shop.items-key/versions", registered, 403, "read-only")
	fixture.WantAnswer(t, s, "ann", "GET /v1/topics/shop.items/records", "", 200, "appended")
	if answer, _ := callTool(t, s, "ann", "execute", `{"sql": "DELETE FROM items", "dry_run": false}`); !strings.Contains(answer, "25006") {
		t.Errorf("execute: %s", answer)
	}
	nodetest.Eventually(t, admin, "SELECT count(*) FROM shop.items", "3")
}

// firstEvents returns a subscription's events up to the first row of items.
func firstEvents(t *testing.T, s *nodetest.Server, user, query string) (events string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+user+":secret@"+s.HTTP+"/v1/subscribe?snapshot=true&"+query, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	for b := make([]byte, 4096); err == nil && !strings.Contains(events, "of "); {
		var n int
		n, err = resp.Body.Read(b)
		events += string(b[:n])
	}
	return events
}

func TestNoWayToSuperuser(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, "CREATE USER ann PASSWORD 'secret' CREATEROLE; CREATE ROLE admins IN ROLE miracledb; CREATE USER bob IN ROLE admins; CREATE ROLE tenant")
	ann := fixture.ConnectAs(t, s, "ann")
	for _, statement := range []string{"CREATE ROLE x IN ROLE miracledb", "CREATE ROLE x IN ROLE admins", "GRANT admins TO ann", "GRANT bob TO ann",
		"ALTER GROUP admins ADD USER ann", "ALTER ROLE bob PASSWORD 'known'", "ALTER ROLE admins LOGIN", "ALTER ROLE admins RENAME TO x", "DROP ROLE admins",
		"SELECT set_config('role', 'miracledb', false)", "SELECT set_config('Session_Authorization', 'miracledb', false)", `SET "session authorization" = miracledb`} {
		fixture.WantOutcomes(t, ann, statement, "42501")
	}
	fixture.WantOutcomes(t, ann, "CREATE ROLE x IN ROLE tenant; ALTER ROLE ann SET role = miracledb; ALTER ROLE ann SET session_authorization = miracledb", "")
	fixture.WantOutcomes(t, fixture.ConnectAs(t, s, "ann"), "SELECT current_user, session_user", "ann|ann")
	fixture.WantAnswer(t, s, "ann", "POST /v1/query", `{"sql": "TABLE pg_authid"}`, 403, "42501")
	for _, option := range []string{"role=miracledb", "session_authorization=miracledb", "role=unknown", "temp_file_limit=-1"} {
		if _, err := pgx.Connect(t.Context(), "postgres://ann:secret@"+s.PG+"/miracledb?sslmode=disable&"+option); err == nil {
			t.Errorf("ann connects with %s", option)
		}
	}
	pool := s.Connect(t)
	fixture.WantOutcomes(t, pool, "SET ROLE tenant", "", "DISCARD ALL", "", "SELECT current_user", "miracledb",
		"SET SESSION AUTHORIZATION tenant", "", "DISCARD ALL", "", "SELECT session_user", "miracledb",
		"BEGIN; SET LOCAL ROLE tenant; RESET ALL; COMMIT; SELECT current_user", "miracledb", "SET ROLE tenant", "")
	fixture.WantOutcomes(t, ann, "ALTER ROLE tenant RENAME TO renamed", "")
	fixture.WantOutcomes(t, pool, "SELECT current_user", "renamed")
	fixture.WantOutcomes(t, ann, "DROP ROLE renamed", "")
	fixture.WantOutcomes(t, pool, "TABLE pg_authid", "42501")
}

func TestRelationOverForeignTopic(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	admin := s.Connect(t)
	for _, name := range []string{"payroll", "sandbox.wages"} {
		if _, err := s.Database().CreateTopic(t.Context(), name, 1, nil); err != nil {
			t.Fatal(err)
		}
	}
	nodetest.Exec(t, admin, `CREATE USER intern PASSWORD 'secret'; CREATE SCHEMA sandbox AUTHORIZATION intern; GRANT CREATE ON SCHEMA public TO intern;
		GRANT SELECT, INSERT ON payroll TO intern`)
	intern := fixture.ConnectAs(t, s, "intern")
	nodetest.Exec(t, intern, "CREATE TABLE mine (pay int); CREATE TABLE sandbox.payroll (pay int)")
	for _, statement := range []string{"CREATE TABLE sandbox.p (pay int) WITH (append_only, topic = 'payroll')", "CREATE TABLE payroll (pay int)",
		"CREATE TABLE sandbox.wages (pay int)", "CREATE TABLE payroll AS SELECT 1 AS pay", "CREATE TABLE payroll (pay int) WITH (topic = 'other')",
		"CREATE VIEW payroll AS SELECT 1", "CREATE MATERIALIZED VIEW payroll AS TABLE mine", "ALTER TABLE mine RENAME TO payroll",
		"ALTER TABLE sandbox.payroll SET SCHEMA public", "CREATE TABLE sandbox.s (v text) WITH (topic = '_schemas')"} {
		fixture.WantOutcomes(t, intern, statement, "42501")
	}
	nodetest.Exec(t, admin, "GRANT DELETE ON payroll TO intern")
	fixture.WantOutcomes(t, intern, "CREATE TABLE sandbox.p (pay int) WITH (append_only, topic = 'payroll')", "", "DROP TABLE mine; CREATE TABLE mine (pay int)", "")
}

func TestNothingIsWrittenInThePast(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE SEQUENCE n")
	nodetest.Exec(t, c, "SELECT set_config('miracledb.as_of', clock_timestamp()::text, false)")
	const merge = "MERGE INTO t USING (SELECT) s ON true WHEN MATCHED THEN DELETE"
	for _, statement := range []string{merge, "EXPLAIN ANALYZE " + merge, "WITH d AS (DELETE FROM t RETURNING id) TABLE d", "SELECT nextval('n')", "SELECT setval('n', 5)",
		"DECLARE c CURSOR WITH HOLD FOR SELECT * FROM t FOR UPDATE", "COPY (SELECT * FROM t FOR UPDATE) TO STDOUT", "SELECT * INTO u FROM t", "TRUNCATE t"} {
		if got := fixture.Outcome(t, c, statement); got != "25006" && got != "0A000" {
			t.Errorf("%s: %q", statement, got)
		}
	}
	fixture.WantOutcomes(t, c, merge, "25006", "RESET miracledb.as_of", "", "TABLE t", "1", "SELECT nextval('n')", "1")
}

func TestRegistryPrivileges(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), `CREATE USER producer PASSWORD 'secret'; CREATE USER consumer PASSWORD 'secret'; CREATE USER owner PASSWORD 'secret';
		CREATE TABLE orders (id int) WITH (append_only); CREATE TABLE others (id int); ALTER TABLE orders OWNER TO owner;
		GRANT INSERT ON orders TO producer; GRANT SELECT ON orders TO consumer`)
	const body = `{"schema": "\"int\"", "compatibility": "NONE", "mode": "READONLY"}`
	for _, tc := range []struct{ route, refused, allowed string }{
		{"POST /subjects/orders-value/versions", "consumer", "producer"},
		{"POST /subjects/orders-shop.Order/versions", "consumer", "producer"},
		{"POST /subjects/shop.Order/versions", "consumer", "producer"},
		{"POST /subjects/others-value/versions", "producer", ""},
		{"POST /subjects/future-value/versions", "producer", ""},
		{"PUT /config/orders-value", "producer", "owner"},
		{"DELETE /subjects/orders-shop.Order", "producer", "owner"},
		{"DELETE /subjects/shop.Order", "owner", ""},
		{"PUT /mode/orders-value", "owner", ""},
		{"PUT /config", "owner", ""},
	} {
		route := strings.Replace(tc.route, " ", " /registry", 1)
		fixture.WantAnswer(t, s, tc.refused, route, body, 403, "40301")
		fixture.WantAnswer(t, s, tc.allowed, route, body, 200, "")
	}
	fixture.WantAnswer(t, s, "consumer", "GET /registry/schemas/ids/1", "", 200, "int")
	fixture.WantAnswer(t, s, "producer", "POST /registry/subjects/orders-value", body, 200, "int")
}

func TestMonitorSeesNoValues(t *testing.T) {
	t.Parallel()
	v := openVault(t)
	nodetest.Exec(t, v.admin, "CREATE USER monitor PASSWORD 'secret' IN ROLE pg_monitor; GRANT SELECT ON vault.stopped TO reader")
	for _, path := range []string{"/v1/health", "/v1/schema", "/v1/pipeline"} {
		if _, answer := fixture.Request(t, v.Server, "monitor", "GET", path, ""); !strings.Contains(answer, "stopped") || strings.Contains(answer, confidential) {
			t.Errorf("%s: %s", path, answer)
		}
		fixture.WantAnswer(t, v.Server, "reader", "GET "+path, "", 200, confidential)
	}
	fixture.WantAnswer(t, v.Server, "monitor", "GET /metrics", "", 200, "vault.cards")
}

func TestRoleCannotGrantItselfWithItsPassword(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE USER ann PASSWORD 'secret'", "CREATE ROLE bob")
	nodetest.Refused(t, fixture.ConnectAs(t, s, "ann"), "ALTER ROLE ann PASSWORD 'secret' USER bob", "42501")
}

func TestRevocationReachesPrivilegesThatWerePassedOn(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE ROLE a; CREATE ROLE b; CREATE ROLE c")
	for _, privilege := range []string{"SELECT", "SELECT (x)"} {
		for _, revocation := range []string{"DROP OWNED BY a", "REVOKE SELECT ON t FROM a CASCADE"} {
			grant := "GRANT " + privilege + " ON t TO "
			nodetest.Exec(t, c, "CREATE TABLE t (x int)", grant+"a WITH GRANT OPTION", "SET ROLE a", grant+"b WITH GRANT OPTION",
				"SET ROLE b", grant+"c", "RESET ROLE", "GRANT INSERT ON t TO c")
			nodetest.Refused(t, c, "REVOKE SELECT ON t FROM a", "2BP01")
			nodetest.Exec(t, c, revocation)
			nodetest.Expect(t, c, "SELECT has_column_privilege('c', 't', 'x', 'SELECT'), has_table_privilege('c', 't', 'INSERT')", "f|t")
			nodetest.Exec(t, c, "DROP TABLE t")
		}
	}
}

func TestAddedSerialBelongsToTheOwnerOfItsTable(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE ROLE ann", "CREATE TABLE t (x int)", "ALTER TABLE t OWNER TO ann", "ALTER TABLE t ADD n serial", "SET ROLE ann")
	nodetest.Expect(t, c, "INSERT INTO t VALUES (5) RETURNING n", "1")
}
