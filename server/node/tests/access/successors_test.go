package access_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestWhatIsKeptForARoleIsNotKeptForItsName(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	// The role "former" is stored as an earlier release stored it, with a saved query.
	fixture.MustSucceed(t, s.Log.ChangeProperties(t.Context(), func(*log.Properties) (map[string][]byte, error) {
		return map[string][]byte{"role/former": []byte(`{"oid":20000,"inherit":true,"login":true,"connection_limit":-1}`),
			"query/former/old": []byte(`{"name":"old","sql":"SELECT 'inherited'"}`)}, nil
	}))
	nodetest.Exec(t, admin, "CREATE TABLE t (v text); INSERT INTO t VALUES ('classified'); CREATE USER carl; GRANT SELECT ON t TO carl, former")
	ask := func(user, method, path, body string) string {
		_, answer := fixture.Ask(user+":@"+s.HTTP, method, path, body, "Idempotency-Key", "same")
		return answer
	}
	const query = `{"sql": "TABLE t -- classified"}`
	wantKept := func(user string, want bool) {
		t.Helper()
		for _, answer := range []string{ask(user, "GET", "/v1/history", ""), ask(user, "GET", "/v1/saved", ""), ask(user, "POST", "/v1/query", query)} {
			if strings.Contains(answer, "classified") != want {
				t.Errorf("%s gets %s", user, answer)
			}
		}
	}
	for _, user := range []string{"carl", "former"} {
		own := strings.NewReplacer("#", user).Replace
		ask(user, "POST", "/v1/query", query)
		ask(user, "PUT", "/v1/saved/mine", query)
		nodetest.Exec(t, admin, own("REVOKE SELECT ON t FROM #; ALTER ROLE # CREATEDB"), own("ALTER ROLE # RENAME TO #2; CREATE USER #"))
		wantKept(user+"2", true)
		if saved := ask(user+"2", "GET", "/v1/saved", ""); strings.Contains(saved, "inherited") != (user == "former") {
			t.Errorf("%s has %s", user, saved)
		}
		wantKept(user, false)
		nodetest.Exec(t, admin, own("DROP ROLE #2; CREATE USER #2"))
		wantKept(user+"2", false)
	}
	for name := range s.Log.Properties().Values {
		if strings.HasPrefix(name, "query/") {
			t.Errorf("%s has outlived its role", name)
		}
	}
}

// In each case a filter hides the row from the role until the change, which follows the row's deletion.
func TestAChangedRoleOpensNoDeletedRow(t *testing.T) {
	const secured = "ALTER TABLE t# ENABLE ROW LEVEL SECURITY; GRANT SELECT ON t# TO #;"
	const restricted = secured + "CREATE POLICY p ON t# USING (true); CREATE POLICY r ON t# AS RESTRICTIVE TO g# USING (false);"
	const byTeam = "CREATE VIEW v# AS SELECT * FROM t# WHERE pg_has_role('g#', 'member'); GRANT SELECT ON v# TO #"
	s := nodetest.Start(t)
	admin := s.Connect(t)
	for name, c := range map[string]struct{ before, change, relation, user string }{
		"leaves":    {restricted + "GRANT g# TO #", "REVOKE g# FROM #", "t#", "#"},
		"chain":     {restricted + "CREATE ROLE h# IN ROLE g# ROLE #", "REVOKE g# FROM h#", "t#", "#"},
		"dropped":   {restricted + "CREATE ROLE h# IN ROLE g# ROLE #", "DROP ROLE h#", "t#", "#"},
		"noinherit": {restricted + "GRANT g# TO #", "ALTER ROLE # NOINHERIT", "t#", "#"},
		"renamed":   {secured + "CREATE POLICY p ON t# USING (owner = current_user)", "ALTER ROLE # RENAME TO boss#", "t#", "boss#"},
		"joins":     {byTeam, "GRANT g# TO #", "v#", "#"},
	} {
		own := strings.NewReplacer("#", name).Replace
		nodetest.Exec(t, admin, own("CREATE USER # PASSWORD 'secret'; CREATE ROLE g#; CREATE TABLE t# (owner text)"), own(c.before), own("INSERT INTO t# VALUES ('boss#')"))
		before := s.Log.End()
		wantAsOf(t, fixture.ConnectAs(t, s, name), before, own("SELECT count(*) FROM "+c.relation), "0")
		nodetest.Exec(t, admin, own("BEGIN; DELETE FROM t#;"+c.change+"; COMMIT"))
		reader := fixture.ConnectAs(t, s, own(c.user))
		wantAsOf(t, reader, before, own("TABLE "+c.relation), "42501")
		wantAsOf(t, reader, s.Log.End(), own("SELECT count(*) FROM "+c.relation), "0")
	}
}

func TestSelectOpensNoTopicThatCameBeforeItsRelation(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, "CREATE USER bob; CREATE USER auditor; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO bob")
	for name, definition := range map[string]string{"events": "(id int) WITH (append_only)", "people": "(id int PRIMARY KEY)"} {
		_, err := s.Database().CreateTopic(t.Context(), name, 1, nil)
		fixture.MustSucceed(t, err)
		fixture.ProduceValues(t, s.Kafka, name, `{"id": 1, "ssn": "classified"}`)
		nodetest.Exec(t, admin, "CREATE TABLE "+name+definition)
	}
	nodetest.Exec(t, admin, "ALTER TABLE people ALTER id TYPE text", "ALTER USER bob PASSWORD 'secret'; ALTER USER auditor PASSWORD 'secret'")
	allowRead(t, s, "auditor", "events")
	allowRead(t, s, "auditor", "people")
	for range 2 {
		for _, name := range []string{"events", "people"} {
			wantTopic(t, s, "bob", name, false)
			wantTopic(t, s, "auditor", name, true)
			fixture.WantOutcomes(t, fixture.ConnectAs(t, s, "bob"), "TABLE "+name+"__rejected", "42501", "TABLE "+name, "1",
				"SELECT count(*) FROM changes('"+name+"', snapshot => true, follow => false)", "1")
		}
		s.Stop(t)
		s = nodetest.StartOn(t, s.Data)
	}
}

func TestAGrantOpensNoErasedOrExpiredEvent(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, "CREATE USER early PASSWORD 'secret'; CREATE USER late PASSWORD 'secret'; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO early",
		"CREATE TABLE erased (k text) WITH (append_only, key = 'k'); CREATE TABLE keyed (k text) WITH (append_only, key = 'k')",
		"CREATE TABLE expired (k text) WITH (append_only, retention = '1 second'); CREATE TABLE recent (k text) WITH (append_only, retention = '1 day')")
	topics := map[string]bool{"erased": false, "expired": false, "keyed": true, "recent": true}
	for topic := range topics {
		nodetest.Exec(t, admin, "INSERT INTO "+topic+" VALUES ('a'), ('b')")
	}
	fixture.BackUp(t, s, fixture.NewRepo(t))
	nodetest.Exec(t, admin, "SELECT erase_key('erased', 'a')")
	nodetest.Eventually(t, admin, "SELECT count(*) FROM expired", "0")
	nodetest.Exec(t, admin, "GRANT SELECT ON ALL TABLES IN SCHEMA public TO late")
	for topic, isOpen := range topics {
		fixture.WantAnswer(t, s, "early", "GET /v1/topics/"+topic+"/records", "", 200, "")
		fixture.WantAnswer(t, s, "late", "GET /v1/topics/"+topic+"/records", "", map[bool]int{true: 200, false: 403}[isOpen], "")
	}
}

func TestAViewKeepsNoChangesForAnOwnerWhoWasLockedOut(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, "CREATE USER bob PASSWORD 'secret'; CREATE TABLE t (v text); GRANT SELECT ON t TO bob; GRANT CREATE ON SCHEMA public TO bob")
	bob := fixture.ConnectAs(t, s, "bob")
	nodetest.Exec(t, bob, "CREATE MATERIALIZED VIEW m AS TABLE t", "CREATE MATERIALIZED VIEW above AS TABLE m", "TABLE above")
	const changes = "SELECT count(*) FROM changes('%s', since => '%v', follow => false)"
	before := s.Log.End()
	fixture.WantOutcomes(t, bob, fmt.Sprintf(changes, "m", before), "0")
	nodetest.Exec(t, admin, "REVOKE SELECT ON t FROM bob", "INSERT INTO t VALUES ('classified')", "DELETE FROM t", "GRANT SELECT ON t TO bob")
	fixture.WantOutcomes(t, bob, fmt.Sprintf(changes, "m", before), "42501", fmt.Sprintf(changes, "above", before), "42501")
}

func TestAWaitingFetchGetsNothingAfterARevocation(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, "CREATE USER bob PASSWORD 'secret'")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for name, revocation := range map[string]string{"revoked": "REVOKE SELECT ON revoked FROM bob", "secured": "ALTER TABLE secured ENABLE ROW LEVEL SECURITY"} {
		nodetest.Exec(t, admin, "CREATE TABLE "+name+" (v text); GRANT SELECT ON "+name+" TO bob", "INSERT INTO "+name+" VALUES ('open')")
		c := fixture.NewKafkaClient(t, s.Kafka, kgo.SASL(scram.Auth{User: "bob", Pass: "secret"}.AsSha256Mechanism()), kgo.ConsumeTopics(name))
		fixture.MustSucceed(t, c.PollFetches(ctx).Err())
		time.Sleep(100 * time.Millisecond) // so that the next fetch waits
		nodetest.Exec(t, admin, revocation, "INSERT INTO "+name+" VALUES ('classified')")
		if fetched := c.PollFetches(ctx); fetched.NumRecords() > 0 || !errors.Is(fetched.Err(), kerr.TopicAuthorizationFailed) {
			t.Errorf("%s: %d records, %v", name, fetched.NumRecords(), fetched.Err())
		}
	}
}
