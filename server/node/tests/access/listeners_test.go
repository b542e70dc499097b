package access_test

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// socket opens a WebSocket as a user and gives the status.
func socket(t *testing.T, s *nodetest.Server, user string) int {
	t.Helper()
	header := http.Header{}
	if user != "" {
		r := http.Request{Header: header}
		r.SetBasicAuth(user, "secret")
	}
	c, resp, err := websocket.Dial(t.Context(), "ws://"+s.HTTP+"/v1/subscribe?relation=t", &websocket.DialOptions{HTTPHeader: header})
	if err == nil {
		_ = c.CloseNow()
	}
	if resp == nil {
		t.Fatal(err)
	}
	return resp.StatusCode
}

// limitedOverHTTP wants requests and WebSockets to be refused, of which one may just be within the limit.
func limitedOverHTTP(t *testing.T, s *nodetest.Server, user string) {
	t.Helper()
	over := 0
	for range 3 {
		if status, _ := fixture.Request(t, s, user, "GET", "/v1/schema", ""); status == http.StatusTooManyRequests {
			over++
		}
		if socket(t, s, user) == http.StatusTooManyRequests {
			over += 10
		}
	}
	if over%10 == 0 || over < 10 {
		t.Errorf("of three requests %d were refused, of three WebSockets %d", over%10, over/10)
	}
}

// throttled asks for the metadata many times and reports whether a client was told to wait.
func throttled(t *testing.T, s *nodetest.Server, user string) bool {
	t.Helper()
	options := []kgo.Opt{kgo.SeedBrokers(s.Kafka)}
	if user != "" {
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: "secret"}.AsSha256Mechanism()))
	}
	c, err := kgo.NewClient(options...)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for range 50 {
		a, err := kmsg.NewPtrListGroupsRequest().RequestWith(t.Context(), c)
		if err != nil { // an address over its limit is not even connected
			time.Sleep(100 * time.Millisecond)
			continue
		}
		if a.ThrottleMillis > 0 {
			return true
		}
	}
	return false
}

// refusedStatements runs a statement twenty times in one session, and gives how many were over a limit.
func refusedStatements(t *testing.T, c *pgx.Conn) (refused int) {
	t.Helper()
	for range 20 {
		var e *pgconn.PgError
		if _, err := c.Exec(t.Context(), "SELECT 1"); errors.As(err, &e) && e.Code == "53400" {
			refused++
		} else if err != nil {
			t.Fatal(err)
		}
	}
	return refused
}

func createUsers(t *testing.T, s *nodetest.Server, settings map[string]string, names ...string) {
	t.Helper()
	password, err := access.NewPassword("secret")
	if err != nil {
		t.Fatal(err)
	}
	var changes []access.RoleChange
	for _, name := range names {
		r := access.NewRole(name)
		r.Login, r.Superuser, r.Settings = true, true, settings
		changes = append(changes, access.RoleChange{Name: name, Role: r, Password: password})
	}
	if _, err := access.NewStore(s.Log).ChangeRoles(t.Context(), func(*access.Snapshot) ([]access.RoleChange, error) { return changes, nil }); err != nil {
		t.Fatal(err)
	}
}

// A user over its limit is told so at each door, in that door's own way; others go on.
func TestLimitPerUser(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{KafkaAuth: "required", SuperUsers: []access.Principal{"User:ann", "User:bob"}})
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY)")
	createUsers(t, s, map[string]string{access.StatementsPerSecond: "0.2"}, "ann")
	createUsers(t, s, nil, "bob")
	ann, bob := fixture.ConnectAs(t, s, "ann"), fixture.ConnectAs(t, s, "bob")
	if n := refusedStatements(t, ann); n < 10 {
		t.Errorf("PostgreSQL: %d of 20 statements were refused", n)
	}
	limitedOverHTTP(t, s, "ann")
	if !throttled(t, s, "ann") {
		t.Error("Kafka: nobody was throttled")
	}
	if n := refusedStatements(t, bob); n != 0 {
		t.Errorf("%d statements of another user were refused", n)
	}
	if status, answer := fixture.Request(t, s, "bob", "GET", "/v1/schema", ""); status != http.StatusOK {
		t.Errorf("another user over HTTP: %d %s", status, answer)
	}
	if socket(t, s, "bob") != http.StatusSwitchingProtocols || throttled(t, s, "bob") {
		t.Error("another user is limited")
	}
	// What has begun may end: in a transaction block nothing is refused.
	createUsers(t, s, map[string]string{access.StatementsPerSecond: "1000"}, "ann")
	for range 100 {
		if _, err := ann.Exec(t.Context(), "BEGIN"); err == nil {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	createUsers(t, s, map[string]string{access.StatementsPerSecond: "0.2"}, "ann")
	nodetest.Exec(t, ann, "INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (2)", "INSERT INTO t VALUES (3)", "COMMIT")
	if got := nodetest.Text(t, bob, "SELECT count(*) FROM t"); got != "3" {
		t.Errorf("%s rows of a transaction over the limit", got)
	}
	nodetest.Exec(t, bob, "CREATE USER carl PASSWORD 'secret'", "ALTER ROLE carl SET miracledb.statements_per_second = 100")
	carl := fixture.ConnectAs(t, s, "carl")
	for _, lift := range []string{"ALTER ROLE carl SET miracledb.statements_per_second = 0", "ALTER ROLE carl RESET miracledb.statements_per_second", "ALTER ROLE carl RESET ALL"} {
		var e *pgconn.PgError
		if _, err := carl.Exec(t.Context(), lift); !errors.As(err, &e) || e.Code != "42501" {
			t.Errorf("%s: %v", lift, err)
		}
	}
}

// An address has one limit over all doors.
func TestLimitPerIP(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{Limits: access.Limits{Address: 0.5, CountOnly: true}})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)")
	if n := refusedStatements(t, c); n != 0 {
		t.Errorf("%d statements were refused, though they are only counted", n)
	}
	if _, metrics := fixture.Request(t, s, "", "GET", "/metrics", ""); !strings.Contains(metrics, `miracledb_limited_total{by="address",counted="true",door="postgresql"}`) {
		t.Error("the metrics do not count them")
	}
	s.Limit(access.Limits{Address: 0.5})
	if n := refusedStatements(t, c); n < 5 {
		t.Errorf("PostgreSQL: %d of 20 statements were refused", n)
	}
	limitedOverHTTP(t, s, "")
	var e *pgconn.PgError
	if _, err := pgx.Connect(t.Context(), s.DSN()); !errors.As(err, &e) || e.Code != "53300" {
		t.Errorf("a new PostgreSQL connection: %v", err)
	}
	s.Limit(access.Limits{Address: 5})
	if !throttled(t, s, "") {
		t.Error("Kafka: nobody was throttled")
	}
}

// Who came in, who did not, and who changed what can be asked for by SQL.
func TestAnAnswerFollowsItsAuditEvent(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	createUsers(t, s, nil, "ann")
	ann := fixture.ConnectAs(t, s, "ann")
	var topic log.Topic
	nodetest.Until(t, "the first event has created its topic", func() (exists bool) {
		topic, exists = s.Log.Topic(node.AuditTopic)
		return exists
	})
	nodetest.Eventually(t, ann, "SELECT count(*) FROM __audit", "1")
	for i := range int64(20) {
		_, err := pgx.Connect(t.Context(), fmt.Sprintf("postgres://nobody%d:wrong@%s/miracledb?sslmode=disable", i, s.PG))
		if stored, _ := s.Log.Bounds(log.Partition{Topic: topic.ID}); err == nil || stored.End != i+2 {
			t.Fatalf("refusal %d (%v) has left %d events", i, err, stored.End)
		}
	}
}

func TestAudit(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	createUsers(t, s, nil, "ann")
	ann := fixture.ConnectAs(t, s, "ann")
	nodetest.Exec(t, ann, "CREATE TABLE t (id int)", "GRANT SELECT ON t TO public", "CREATE ROLE bob PASSWORD 'do not tell'", "ALTER ROLE bob SET timezone = 'CET'",
		"CREATE TABLE copied AS TABLE t", "ALTER ROLE bob PASSWORD 'all set now'", "ALTER/**/ROLE bob RESET timezone")
	if _, err := pgx.Connect(t.Context(), "postgres://ann:wrong@"+s.PG+"/miracledb?sslmode=disable"); err == nil {
		t.Error("came in by a wrong password")
	}
	fixture.Request(t, s, "ann", "GET", "/v1/schema", "")
	if status, answer := fixture.Request(t, s, "ann", "POST", "/v1/backups", `{"repo":"`+t.TempDir()+`"}`); status != http.StatusOK {
		t.Fatal(answer)
	}
	want := []string{"login ann postgresql", "definition ann CREATE TABLE t (id int)", "grant ann GRANT SELECT ON t TO public", "definition ann CREATE ROLE bob PASSWORD '…'",
		"setting ann ALTER ROLE bob SET timezone = 'CET'", "definition ann CREATE TABLE copied AS TABLE t", "definition ann ALTER ROLE bob PASSWORD '…'",
		"setting ann ALTER/**/ROLE bob RESET timezone", "refusal ann postgresql", "login ann http", "backup ann http"}
	query := "SELECT _value FROM __audit ORDER BY _offset"
	var got []string
	for range 200 {
		got = nil
		if text, err := nodetest.TextErr(t.Context(), ann, query); err == nil {
			for line := range strings.Lines(text) {
				var e access.Event
				if err := json.Unmarshal([]byte(line), &e); err != nil {
					t.Fatalf("%s: %v", line, err)
				}
				detail := e.Listener
				if e.Listener == "" {
					detail = e.Detail
				}
				got = append(got, e.Kind+" "+e.Role+" "+detail)
			}
		}
		if len(got) >= len(want) {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("the audit has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// HTTP speaks TLS on its usual port, to whoever begins with it.
func TestHTTPOverTLS(t *testing.T) {
	t.Parallel()
	ca := testenv.NewAuthority(t)
	cert, key := ca.Issue(pkix.Name{CommonName: "server"})
	s := nodetest.StartWith(t, node.Config{TLS: certs.Options{Cert: cert, Key: key}})
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.Pool()}}}
	for _, scheme := range []string{"http", "https", "http", "https"} {
		resp, err := client.Post(scheme+"://"+s.HTTP+"/v1/login", "application/json", strings.NewReader(`{"user":"miracledb"}`))
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("%s: %d %s %v", scheme, resp.StatusCode, b, err)
		}
		if secure := strings.Contains(resp.Header.Get("Set-Cookie"), "Secure"); secure != (scheme == "https") {
			t.Errorf("%s: cookie %s", scheme, resp.Header.Get("Set-Cookie"))
		}
	}
	client.CloseIdleConnections()
}
