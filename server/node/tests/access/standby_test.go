package access_test

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// TestFollowerRefusals takes routes, MCP tools and functions from their registries. On a follower each names the leader, or else answers as on the leader,
// where it must write nothing. The follower never tries to write.
func TestFollowerRefusals(t *testing.T) {
	t.Parallel()
	f := fixture.StartWithRoles(t, node.Config{MCPWrites: true})
	v := fillVault(t, f.Server)
	nodetest.Exec(t, v.admin, "CREATE TABLE public.keyless AS SELECT 1 AS n")
	wantRules(t, v.routes(t), routeRules)
	calls := volatileCalls(t, v.admin)
	ask := func(only func(string) bool) map[string]string {
		answers := map[string]string{}
		askRoutes(t, f, answers, only)
		c := f.Connect(t)
		for _, text := range slices.Concat(calls, leaderStatements, followerStatements) {
			if only(text) {
				_, err := nodetest.TextErr(t.Context(), c, text)
				if answers[text] = fixture.StateOfError(err); strings.Contains(fixture.ErrorText(err), fixture.OtherLeader.Addresses.PG) {
					answers[text] = "leader " + answers[text]
				}
				nodetest.Exec(t, c, "ROLLBACK")
			}
		}
		return answers
	}
	f.Follow(t)
	before := f.Writes.Load()
	asFollower := ask(func(string) bool { return true })
	fixture.AwaitLine(t, fixture.SubscribeEvents(t, f.HTTP, "snapshot=true&query=SELECT+number+FROM+vault.cards"), "classified card")
	if n := f.Writes.Load() - before; n != 0 {
		t.Errorf("the follower has tried %d writes", n)
	}
	f.Lead(t)
	before = f.Writes.Load()
	for what, want := range ask(func(what string) bool { return !strings.HasPrefix(asFollower[what], "leader") }) {
		if asFollower[what] != want {
			t.Errorf("%s: a follower answers %q, and the leader %q", what, asFollower[what], want)
		}
	}
	if n := f.Writes.Load() - before; n != 0 {
		t.Errorf("what a follower accepts makes %d writes on the leader", n)
	}
	for what, answer := range asFollower {
		want := "leader"
		switch method, _, _ := strings.Cut(what, " "); {
		case strings.Contains(what, "SERIALIZABLE") || strings.Contains(what, "READ WRITE") || strings.Contains(what, "read_only = off"):
			want += " 0A000"
		case slices.Contains(leaderStatements, what) || slices.Contains(calls, what) && needsLeader(what):
			want += " 25006"
		case slices.Contains(followerStatements, what):
			want = ""
		case slices.Contains(calls, what) || method == "GET" || slices.Contains(followerRequests, what) || method == "tool" && what != "tool execute":
			want = strings.TrimPrefix(answer, "leader")
		}
		if answer != want {
			t.Errorf("%s on a follower: %q, want %q", what, answer, want)
		}
	}
}

// followerRequests are those that a follower serves beside GET.
var followerRequests = []string{"POST /v1/export", "POST /v1/query", "DELETE /v1/query/{id}", "POST /v1/login", "POST /v1/logout", "POST /v1/backups", "POST /v1/branches", "DELETE /v1/backups/holds",
	"POST /v1/cluster/check", "POST /v1/cluster/transfer", "DELETE /v1/cluster/members/{id}",
	"POST /registry/subjects/{subject}", "POST /registry/compatibility/subjects/{subject}/versions", "POST /registry/compatibility/subjects/{subject}/versions/{version}"}

var leaderStatements = []string{"INSERT INTO keyless VALUES (2)", "UPDATE keyless SET n = 2", "DELETE FROM keyless", "TRUNCATE keyless", "COPY keyless FROM STDIN",
	"MERGE INTO keyless USING (SELECT 1) s ON true WHEN MATCHED THEN DELETE", "WITH d AS (DELETE FROM keyless RETURNING *) TABLE d", "EXPLAIN ANALYZE DELETE FROM keyless",
	"PREPARE p AS DELETE FROM keyless; EXECUTE p", "TABLE keyless FOR SHARE", "BEGIN; DECLARE c CURSOR FOR TABLE keyless FOR UPDATE", "BEGIN; LOCK keyless",
	"SET transaction_read_only = off", "BEGIN READ WRITE", "BEGIN ISOLATION LEVEL SERIALIZABLE",
	"CREATE TABLE u (n int)", "CREATE TEMP TABLE u (n int)", "SELECT 1 INTO u", "CREATE INDEX ON keyless (n)", "ALTER TABLE keyless ADD m int", "DROP TABLE keyless",
	"CREATE MATERIALIZED VIEW u AS TABLE keyless", "REFRESH MATERIALIZED VIEW vault.live", "COMMENT ON TABLE keyless IS 'x'", "CREATE TYPE u AS ENUM ('a')",
	"CREATE ROLE u", "ALTER ROLE nobody PASSWORD 'x'", "ALTER ROLE nobody SET work_mem = 100", "GRANT SELECT ON keyless TO nobody", "GRANT reader TO nobody",
	"CREATE FUNCTION u() RETURNS int RETURN 1", "CREATE TYPE u AS (n int)", "DO 'BEGIN DELETE FROM keyless; END'",
	"CREATE DATABASE u", "ALTER SEQUENCE vault.serial RESTART", "CREATE PUBLICATION u FOR TABLE keyless", "CALL retry_rejected('vault.cards')",
	"CREATE SUBSCRIPTION u CONNECTION 'host=source.invalid' PUBLICATION p WITH (connect = false)", "LISTEN c", "NOTIFY c"}

var followerStatements = []string{"TABLE vault.live", "SELECT count(*) FROM vault.payments", "TABLE vault.serial", "TABLE pg_sequences", "TABLE miracledb_subscriptions",
	"TABLE miracledb_publications", "EXPLAIN DELETE FROM keyless", "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; LOCK keyless IN ACCESS SHARE MODE; TABLE keyless; COMMIT",
	"BEGIN; DECLARE c CURSOR FOR TABLE keyless; FETCH c; COMMIT", "UNLISTEN *", "DISCARD ALL", "SELECT * FROM changes('vault.cards', snapshot => true, follow => false)",
	"DO 'BEGIN PERFORM FROM keyless; END'", "BEGIN; SET LOCAL miracledb.read = latest; TABLE keyless; COMMIT", "SELECT verify_view('vault.live')"}

func needsLeader(call string) bool {
	return slices.ContainsFunc([]string{"nextval", "setval", "pg_notify", "txid_current(", "pg_current_xact_id(", "advisory_lock", "advisory_xact_lock", "log_root()", "log_consistency(",
		"resync_table", "verify_subscription", "create_restore_point", "repair_relation", "erase_key", "remove_events", "reprocess", "undo_table", "undo_tables", "undo_transaction",
		"_replication_slot("},
		func(name string) bool { return strings.Contains(call, name) })
}

// volatileCalls calls each function that is not immutable with harmless arguments.
func volatileCalls(t *testing.T, c *pgx.Conn) (calls []string) {
	values := map[string]string{"regclass": "'vault.serial'", "regclass[]": "'{vault.serial}'", "text": "'x'", "name": "'x'", "boolean": "true", "bigint": "1", "integer": "0", "double precision": "0", "oid": "1"}
	for line := range strings.Lines(nodetest.Text(t, c, "SELECT proname, array_to_string(ARRAY(SELECT format_type(a, NULL) FROM unnest(proargtypes::oid[]) a), ', ') FROM pg_proc WHERE provolatile <> 'i' AND prokind = 'f' ORDER BY 1, 2")) {
		name, types, _ := strings.Cut(strings.TrimSpace(line), "|")
		var args []string
		for typ := range strings.SplitSeq(types, ", ") {
			if value, ok := values[typ]; ok {
				args = append(args, value+"::"+typ)
			} else if typ != "" {
				args = append(args, "NULL")
			}
		}
		if name != "pg_is_wal_replay_paused" && !strings.HasPrefix(name, "pg_current_wal_") { // errors in one role alone, as in PostgreSQL
			calls = append(calls, `SELECT `+name+"("+strings.Join(args, ", ")+")")
		}
	}
	if len(calls) < 100 {
		t.Fatalf("only %d functions", len(calls))
	}
	return calls
}

// askRoutes notes "leader" for a redirect to the same request at the leader, and the status otherwise.
func askRoutes(t *testing.T, f *fixture.FakeRoles, answers map[string]string, only func(string) bool) {
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	send := func(what, method, path, body, accept string) {
		if !only(what) {
			return
		}
		r, _ := http.NewRequestWithContext(t.Context(), method, "http://"+f.HTTP+path, strings.NewReader(body))
		r.Header = http.Header{"Content-Type": {"application/json"}, "Accept": {accept}}
		resp, err := client.Do(r)
		if err != nil {
			t.Fatal(what, err)
		}
		defer func() { _ = resp.Body.Close() }()
		answers[what] = resp.Status
		if path == "/mcp" {
			text, _ := io.ReadAll(resp.Body)
			answers[what] += strings.Repeat(" error", strings.Count(string(text), `"isError":true`))
		}
		if resp.StatusCode == http.StatusTemporaryRedirect && resp.Header.Get("Location") == "http://"+fixture.OtherLeader.Addresses.HTTP+path {
			answers[what] = "leader"
		}
	}
	values := strings.NewReplacer("{topic}", "payroll", "{key}", "k", "{name}", "q", "{id}", "1", "{subject}", "payroll-value", "{version}", "1", "{$}", "")
	for _, route := range slices.Sorted(maps.Keys(routeRules)) {
		method, path, _ := strings.Cut(values.Replace(route)+"?"+routeRules[route].query, " ")
		send(route, method, path, routeRules[route].body, "*/*")
	}
	for _, accept := range []string{"application/json", "application/x-ndjson"} {
		send("write as "+accept, "POST", "/v1/query", `{"sql": "BEGIN; DELETE FROM keyless; COMMIT"}`, accept)
		send("trial as "+accept, "POST", "/v1/query", `{"sql": "DELETE FROM keyless", "dry_run": true}`, accept)
	}
	var list struct{ Tools []struct{ Name string } }
	if err := json.Unmarshal([]byte(callMCP(t, f.Server, "", "tools/list", "{}")), &list); err != nil {
		t.Fatal(err)
	}
	for _, tool := range list.Tools {
		send("tool "+tool.Name, "POST", "/mcp", `{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "`+tool.Name+`", "arguments": `+toolRules[tool.Name].body+`}}`,
			"application/json, text/event-stream")
	}
}

func TestSetRoleAsksTheLeader(t *testing.T) {
	t.Parallel()
	f := fixture.StartWithRoles(t, node.Config{})
	nodetest.Exec(t, f.Connect(t), "CREATE ROLE admins")
	f.Follow(t)
	c := f.Connect(t)
	nodetest.Exec(t, c, "SET statement_timeout = '200ms'")
	f.CutOff.Store(true)
	defer f.CutOff.Store(false)
	fixture.WantOutcomes(t, c, "SET ROLE admins", "57014", "SELECT set_config('role', 'admins', false)", "57014", "SET SESSION AUTHORIZATION admins", "57014",
		"RESET ROLE", "", "SELECT set_config('application_name', 'a', false)", "a")
}
