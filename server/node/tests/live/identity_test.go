package live

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// logIn returns the header with a new session's cookie.
func logIn(t *testing.T, address, user string) string {
	answer, err := http.Post("http://"+address+"/v1/login", "application/json", strings.NewReader(`{"user": "`+user+`", "password": "secret"}`))
	fixture.MustSucceed(t, err)
	defer answer.Body.Close()
	cookie, _, _ := strings.Cut(answer.Header.Get("Set-Cookie"), ";")
	return "Cookie: " + cookie
}

func wantStatus(t *testing.T, address, route, body, credential string, status int, part string) {
	t.Helper()
	method, path, _ := strings.Cut(route, " ")
	if got, answer := fixture.Ask(address, method, path, body, header(credential)...); got != status || !strings.Contains(answer, part) {
		t.Errorf("%s %s: %d %s, want %d %s", route, body, got, answer, status, part)
	}
}

// firstEvent returns the first server-sent event that has a whole token, or that ends the subscription.
func firstEvent(t *testing.T, address, user, query string) frame {
	t.Helper()
	for events := fixture.SubscribeEvents(t, user+":secret@"+address, query); ; {
		line, err := events.ReadString('\n')
		fixture.MustSucceed(t, err)
		var f frame
		if json.Unmarshal([]byte(strings.TrimPrefix(line, "data: ")), &f) == nil && (f.Message != "" || f.Token != "" && !strings.Contains(f.Token, ".")) {
			return f
		}
	}
}

func TestTokenOfAnotherRole(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, shop...)
	nodetest.Exec(t, c, "CREATE POLICY p ON orders USING (owner = current_user)", "INSERT INTO orders VALUES (1, 'ann'), (2, 'bob')",
		"CREATE VIEW mine AS SELECT * FROM orders WHERE owner = current_user", "CREATE SCHEMA ann AUTHORIZATION ann CREATE TABLE members ()", "GRANT SELECT ON mine, ann.members TO PUBLIC")
	for _, subject := range []string{"query=TABLE+mine", "relation=orders", "relation=members", "query=SELECT+count(*)+FROM+orders"} {
		token := firstEvent(t, s.HTTP, "ann", subject+"&snapshot=true").Token
		for user, want := range map[string]string{"ann": "progress", "bob": "must_resnapshot"} {
			if f := firstEvent(t, s.HTTP, user, subject+"&from="+token); f.Type != want {
				t.Errorf("%s resumes %s from %s: %+v", user, subject, token, f)
			}
		}
		wantStatus(t, s.HTTP, "POST /v1/query", `{"sql": "SELECT id FROM orders", "as_of": "`+token+`"}`, basic("ann"), 200, `[{"id":1}]`)
	}
}

func TestLoginsAndLogoutsSurviveAKill(t *testing.T) {
	p := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"))
	nodetest.Exec(t, p.Connect(t), shop[0])
	kept, ended := logIn(t, p.HTTP, "ann"), logIn(t, p.HTTP, "ann")
	wantStatus(t, p.HTTP, "POST /v1/logout", "", ended, 204, "")
	p = p.Restart(t).Await(t)
	wantStatus(t, p.HTTP, "GET /v1/me", "", kept, 200, `"ann"`)
	name, _, _ := strings.Cut(kept, "=")
	for _, cookie := range []string{ended, name + "=unknown", name + "=10" + kept[strings.Index(kept, "."):]} {
		wantStatus(t, p.HTTP, "GET /v1/me", "", cookie, 401, "session")
		wantStatus(t, p.HTTP, "POST /v1/logout", "", cookie, 204, "")
	}
}

func TestUsersOfAnIdentityProvider(t *testing.T) {
	provider := fixture.NewProvider(t, "ann", "miracledb")
	keys := httptest.NewServer(http.FileServer(http.Dir(filepath.Dir(provider.Keys))))
	defer keys.Close()
	provider.Keys = keys.URL + "/keys.json"
	s := nodetest.StartWith(t, node.Config{JWT: provider.JWT})
	c := s.Connect(t)
	nodetest.Exec(t, c, shop...)
	nodetest.Exec(t, c, "CREATE POLICY p ON orders USING (team IN (SELECT team FROM members WHERE name = current_setting('miracledb.claims')::jsonb->>'sub'))",
		"GRANT INSERT ON orders TO ann", "INSERT INTO members VALUES ('u1', 1), ('u2', 2)", "INSERT INTO orders (id, team) VALUES (1, 1), (2, 2)")
	one, two := openPage(t, s.HTTP, bearer(provider.Token(t, "u1", nil))), openPage(t, s.HTTP, bearer(provider.Token(t, "u2", nil)))
	mine, other := one.subscribe("SELECT id FROM orders"), two.subscribe("SELECT id FROM orders")
	one.await(mine, `{"id":1}`)
	two.await(other, `{"id":2}`)
	if n := s.LiveQueries(); n.Queries != 1 || n.Reruns > 0 {
		t.Errorf("two users have %+v", n)
	}
	wantStatus(t, s.HTTP, "GET /v1/subscribe?query=SELECT+id+FROM+orders&from="+mine.token, "", two.credential, 200, "must_resnapshot")
	nodetest.Exec(t, c, "UPDATE members SET name = 'u2'")
	one.await(mine, "")
	two.await(other, `{"id":1} {"id":2}`)

	for statement, want := range map[string]string{
		"BEGIN; INSERT INTO orders (id, team) VALUES (3, 2); COMMIT": "INSERT 0 1", "INSERT INTO orders (id, team) VALUES (4, 9)": "row-level security",
		"SET miracledb.claims = '{}'": "cannot be changed", "SELECT set_config('miracledb.claims', '{}', true)": "cannot be changed",
		"RESET ALL; SHOW miracledb.claims": "u2", "ALTER ROLE ann PASSWORD 'mine'": "42501", "ALTER ROLE ann SET search_path = ''": "42501",
		"SET miracledb.as_of = '" + other.token + "'; TABLE orders":                             "cannot read the past",
		"SET miracledb.as_of = '" + other.token + "'; RESET miracledb.as_of; SELECT 6 * 7 AS n": `{"n":42}`,
		"LISTEN c": "42501", "COPY orders TO STDOUT": "42501", "SELECT count(*) FROM pg_stat_statements": `{"count":"0"}`,
		"SELECT 1 INTO TEMP t": "42501", "SELECT count(*) FROM pg_stat_activity": `{"count":"1"}`,
	} {
		if _, answer := fixture.Ask(s.HTTP, "POST", "/v1/query", `{"sql": "`+statement+`"}`, header(two.credential)...); !strings.Contains(answer, want) {
			t.Errorf("%s: %s, want %s", statement, answer, want)
		}
	}
	wantStatus(t, s.HTTP, "POST /v1/tokens", `{"expires": "1h"}`, two.credential, 403, "valid only")
	wantStatus(t, s.HTTP, "POST /v1/append", `{"records": [{"topic": "orders", "value": {"id": 9}}]}`, two.credential, 403, "row-level security policy")
	for i := range 100 {
		one.subscribe(fmt.Sprint("SELECT ", i))
	}
	one.awaitFailure(one.results[100], "53400")
	two.await(two.subscribe("SELECT max(n) FROM rounds"), `{"max":0}`)

	brief := openPage(t, s.HTTP, bearer(provider.Token(t, "u1", map[string]any{"exp": time.Now().Unix() + 5})))
	if f, err := brief.read(); f.Code != "28000" {
		t.Errorf("a connection whose token expires: %+v %v", f, err)
	}
	claims := strings.Split(provider.Token(t, "u1", nil), ".")[1]
	invalid := []string{fixture.NewProvider(t).Token(t, "u1", nil), base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + claims + "."}
	for _, wrong := range []map[string]any{{"exp": 1}, {"exp": nil}, {"nbf": 1 << 33}, {"iss": "other"}, {"aud": "other"}, {"role": "bob"}, {"role": "miracledb"}} {
		invalid = append(invalid, provider.Token(t, "u1", wrong))
	}
	for _, token := range invalid {
		wantStatus(t, s.HTTP, "GET /v1/me", "", bearer(token), 401, "invalid token")
	}
}

func TestPoliciesOfAMaterializedView(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, shop...)
	nodetest.Exec(t, c, "INSERT INTO orders VALUES (1, 'ann', 1, 5), (2, 'bob', 1, 7)", "CREATE POLICY p ON orders USING (owner = current_user)",
		"CREATE POLICY p ON totals USING (owner IN (SELECT owner FROM orders WHERE team > 0))")
	p := openPage(t, s.HTTP, basic("ann"))
	r := p.subscribe("SELECT n FROM totals")
	p.await(r, `{"n":5}`)
	for i, change := range []string{"ALTER TABLE orders RENAME team TO crew", "REFRESH MATERIALIZED VIEW totals", "ALTER TABLE orders RENAME TO sales; ALTER TABLE sales RENAME TO orders",
		"CREATE OR REPLACE MATERIALIZED VIEW totals AS SELECT owner, crew AS team, max(n) AS n, count(*) FROM orders GROUP BY 1, 2", "ALTER TABLE orders ALTER price TYPE text"} {
		nodetest.Exec(t, c, change, "UPDATE orders SET n = n + 1")
		p.await(r, fmt.Sprintf(`{"n":%d}`, 6+i))
	}
	wantStatus(t, s.HTTP, "POST /v1/query", `{"sql": "SELECT * FROM changes('totals')"}`, basic("ann"), 403, "42501")
	wantStatus(t, s.HTTP, "POST /v1/query", `{"sql": "SET miracledb.route = analytic; SELECT n FROM totals"}`, basic("ann"), 200, `[{"n":10}]`)
	dumped := nodetest.Text(t, c, "SELECT array_to_string(reloptions, ', ') FROM pg_class WHERE relname = 'totals'")
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW restored WITH ("+dumped+") AS TABLE orders", "GRANT SELECT ON restored TO ann")
	p.await(p.subscribe("SELECT count(*) FROM restored"), `{"count":"0"}`)
	nodetest.Exec(t, c, "DROP POLICY p ON totals")
	p.await(r, "")
	nodetest.Exec(t, c, "REVOKE SELECT ON totals FROM PUBLIC")
	p.awaitFailure(r, "42501")
}

// providerEnv passes the identity provider to the members' processes.
const providerEnv = "MIRACLEDB_TEST_PROVIDER"

var withProvider = nodetest.NewVariant("provider", func(c *node.Config) { _ = json.Unmarshal([]byte(os.Getenv(providerEnv)), &c.JWT) })

func TestWritesThroughAFollowerKeepTheirUser(t *testing.T) {
	provider := fixture.NewProvider(t, "ann")
	options, _ := json.Marshal(provider.JWT)
	t.Setenv(providerEnv, string(options))
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 1, Variant: withProvider})
	nodetest.Exec(t, cluster.Connect(t), shop[0], "CREATE TABLE t (who text)", "GRANT SELECT, INSERT ON t TO PUBLIC")
	follower := cluster.Add(t, true)
	follower.Await(t)
	const insert = `{"sql": "INSERT INTO t SELECT concat(current_user, current_setting('miracledb.claims')::jsonb->>'sub') RETURNING who"}`
	token := bearer(provider.Token(t, "-u1", nil))
	wantStatus(t, follower.HTTP, "POST /v1/query", insert, logIn(t, follower.HTTP, "bob"), 200, `"bob"`)
	wantStatus(t, follower.HTTP, "POST /v1/query", insert, token, 200, `"ann-u1"`)
	wantStatus(t, follower.HTTP, "POST /v1/query", `{"sql": "ALTER ROLE ann PASSWORD 'mine'"}`, token, 403, "identity provider")
}

// A subscriber that was away while a type changed has rows of the old meaning, although no relation has changed.
func TestTokenFromBeforeATypeChanged(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, shop[0], "CREATE TYPE level AS ENUM ('low', 'top')", "CREATE TYPE pair AS (a int, b int)",
		"CREATE TABLE t (id int PRIMARY KEY, label text, point text)", "INSERT INTO t VALUES (1, 'low', '(3,4)')", "GRANT SELECT ON t TO ann")
	subject := "query=" + url.QueryEscape("SELECT id, label::level < 'top' AS low, (point::pair).b FROM t")
	for _, one := range []struct{ change, want string }{
		{"ALTER TYPE level ADD VALUE 'none'; CREATE TYPE other AS ENUM (); DROP TYPE other", "progress"},
		{"ALTER TYPE level RENAME TO old; CREATE TYPE level AS ENUM ('top', 'low')", "must_resnapshot"},
		{"DROP TYPE level; ALTER TYPE old RENAME TO level", "must_resnapshot"},
		{"ALTER TYPE level RENAME VALUE 'low' TO 'bad'; ALTER TYPE level RENAME VALUE 'none' TO 'low'", "must_resnapshot"},
		{"ALTER TYPE pair RENAME ATTRIBUTE b TO z; ALTER TYPE pair RENAME ATTRIBUTE a TO b", "must_resnapshot"},
	} {
		token := firstEvent(t, s.HTTP, "ann", subject+"&snapshot=true").Token
		nodetest.Exec(t, c, one.change)
		if f := firstEvent(t, s.HTTP, "ann", subject+"&from="+token); f.Type != one.want {
			t.Errorf("after %s: %+v", one.change, f)
		}
	}
}

// A query that is followed row by row has no circuit, and must notice all the same that its text means something else.
func TestPlainQueriesFollowTheirTypes(t *testing.T) {
	for _, one := range []struct{ value, change, want string }{
		{"label::varchar(3)", "ALTER TABLE t ALTER label TYPE varchar(9)", "must_resnapshot"},
		{"label::level < 'top'", "DROP TYPE level; CREATE TYPE level AS ENUM ('top', 'low')", "must_resnapshot"},
		{"label::level < 'top'", "ALTER TYPE level RENAME VALUE 'low' TO 'bad'; ALTER TYPE level ADD VALUE 'low'", "must_resnapshot"},
		{"(point::pair).a", "ALTER TYPE pair RENAME ATTRIBUTE a TO z; ALTER TYPE pair RENAME ATTRIBUTE b TO a", "must_resnapshot"},
		{"label", "ALTER TABLE t ALTER label TYPE varchar(9)", "insert"},
		{"label::level < 'top'", "ALTER TYPE level ADD VALUE 'none'", "insert"},
	} {
		s := nodetest.Start(t)
		c := s.Connect(t)
		nodetest.Exec(t, c, "CREATE TYPE level AS ENUM ('low', 'top')", "CREATE TYPE pair AS (a int, b int)",
			"CREATE TABLE t (id int PRIMARY KEY, label varchar(3), point text)", "INSERT INTO t VALUES (1, 'low', '(3,4)')")
		events := fixture.SubscribeEvents(t, s.HTTP, "snapshot=true&query="+url.QueryEscape("SELECT id, "+one.value+" AS v FROM t"))
		await := func(kinds ...string) string {
			for {
				line, err := events.ReadString('\n')
				fixture.MustSucceed(t, err)
				for _, kind := range kinds {
					if strings.Contains(line, `:"`+kind+`"`) {
						return kind
					}
				}
			}
		}
		await("snapshot")
		nodetest.Exec(t, c, one.change, "INSERT INTO t VALUES (2, 'low', '(5,6)')")
		if got := await("insert", "must_resnapshot"); got != one.want {
			t.Errorf("a subscriber to %s gets %s after %s", one.value, got, one.change)
		}
	}
}
