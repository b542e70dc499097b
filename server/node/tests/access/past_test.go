package access_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// asOf returns the outcome of a query at a Position.
func asOf(t *testing.T, c *pgx.Conn, at log.Position, query string) string {
	t.Helper()
	nodetest.Exec(t, c, fmt.Sprintf("SET miracledb.as_of = '%v'", at))
	defer nodetest.Exec(t, c, "RESET miracledb.as_of")
	return fixture.Outcome(t, c, query)
}

func wantAsOf(t *testing.T, c *pgx.Conn, at log.Position, query, want string) {
	t.Helper()
	if got := asOf(t, c, at, query); got != want {
		t.Errorf("%s at %v: %q, want %q", query, at, got, want)
	}
}

// consumes reports whether a user gets a record of a topic through Kafka, or is refused.
func consumes(t *testing.T, s *nodetest.Server, user, topic string) bool {
	t.Helper()
	c := fixture.NewKafkaClient(t, s.Kafka, kgo.SASL(scram.Auth{User: user, Pass: "secret"}.AsSha256Mechanism()), kgo.ConsumeTopics(topic))
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := c.PollFetches(ctx).Err()
	if err != nil && !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Fatal(err)
	}
	return err == nil
}

func wantTopic(t *testing.T, s *nodetest.Server, user, topic string, want bool) {
	t.Helper()
	status, answer := fixture.Request(t, s, user, "GET", "/v1/topics/"+topic+"/records", "")
	if status != map[bool]int{true: http.StatusOK, false: http.StatusForbidden}[want] {
		t.Errorf("%s reads %s over HTTP: %d %s", user, topic, status, answer)
	}
	if got := consumes(t, s, user, topic); got != want {
		t.Errorf("%s consumes %s: %v", user, topic, got)
	}
}

// resumeAnswer returns what a subscriber is sent until it has caught up or is refused.
func resumeAnswer(t *testing.T, s *nodetest.Server, user, query, from string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, _ := http.NewRequestWithContext(ctx, "GET", "http://"+s.HTTP+"/v1/subscribe?"+url.Values{"query": {query}, "from": {from}}.Encode(), nil)
	r.SetBasicAuth(user, "secret")
	resp, err := http.DefaultClient.Do(r)
	fixture.MustSucceed(t, err)
	defer func() { _ = resp.Body.Close() }()
	var answer string
	for piece := make([]byte, 4096); err == nil && !strings.Contains(answer, "caught_up"); {
		var n int
		n, err = resp.Body.Read(piece)
		answer += string(piece[:n])
	}
	return answer
}

func allowRead(t *testing.T, s *nodetest.Server, user, topic string) {
	t.Helper()
	fixture.MustSucceed(t, access.NewStore(s.Log).AddACLs(t.Context(), []access.ACL{{
		Target:    access.Target{Resource: access.Topic, Pattern: access.Literal, Name: topic},
		Principal: string(access.User(user)), Host: "*", Operation: access.Read, Permission: access.Allow,
	}}))
}

// In each case, before runs ahead of a deletion, and after gives the role its access. # is a name of the case's own.
func TestAGrantOpensNoDeletedRow(t *testing.T) {
	const user, grant = "CREATE USER # PASSWORD 'secret';", "GRANT SELECT, INSERT, UPDATE, DELETE ON s#.t TO "
	cases := map[string]struct{ before, after string }{
		"direct":    {user, grant + "#"},
		"again":     {user + grant + "#; REVOKE ALL ON s#.t FROM #", grant + "#"},
		"columns":   {user, "GRANT SELECT (id, name) ON s#.t TO #"},
		"everybody": {grant + "PUBLIC", user},
		"member":    {user + "CREATE ROLE g#;" + grant + "g#", "GRANT g# TO #"},
		"chain":     {user + "CREATE ROLE g#; CREATE ROLE h# ROLE #;" + grant + "g#", "GRANT g# TO h#"},
		"inherit":   {user + "ALTER ROLE # NOINHERIT; CREATE ROLE g# ROLE #;" + grant + "g#", "ALTER ROLE # INHERIT"},
		"assumed":   {"CREATE ROLE g#;" + grant + "g#", user + "ALTER ROLE # NOINHERIT; GRANT g# TO #; ALTER ROLE # SET role = g#"},
		"alldata":   {user, "GRANT pg_read_all_data TO #"},
		"usage":     {user + grant + "#; REVOKE USAGE ON SCHEMA s# FROM PUBLIC", "GRANT USAGE ON SCHEMA s# TO #"},
		"moved":     {user + grant + "#; CREATE SCHEMA x#", "ALTER TABLE s#.t SET SCHEMA x#; ALTER TABLE x#.t SET SCHEMA s#"},
		"policy":    {user + grant + "#; ALTER TABLE s#.t ENABLE ROW LEVEL SECURITY", "ALTER TABLE s#.t DISABLE ROW LEVEL SECURITY"},
		"bypass":    {user + grant + "#; ALTER TABLE s#.t ENABLE ROW LEVEL SECURITY", "ALTER ROLE # BYPASSRLS"},
	}
	s := nodetest.Start(t)
	admin := s.Connect(t)
	var checks []func()
	for name, c := range cases {
		for name, between := range map[string]string{name: "COMMIT; BEGIN;", name + "_at_once": ""} {
			own := strings.NewReplacer("#", name).Replace
			nodetest.Exec(t, admin, own("CREATE SCHEMA s#; GRANT USAGE ON SCHEMA s# TO PUBLIC; CREATE TABLE s#.t (id int PRIMARY KEY, name text)"),
				own(c.before), own("INSERT INTO s#.t VALUES (1, 'kept'), (2, 'classified')"))
			before := s.Log.End()
			nodetest.Exec(t, admin, own("BEGIN; DELETE FROM s#.t WHERE id = 2;"+between+c.after+"; COMMIT"))
			granted := s.Log.End()
			nodetest.Exec(t, admin, own("UPDATE s#.t SET name = 'new'; GRANT TRIGGER ON s#.t TO #"))
			checks = append(checks, func() { checkPastBegins(t, s, name, before, granted) })
		}
	}
	for range 2 {
		for _, check := range checks {
			check()
		}
		s.Stop(t)
		s = nodetest.StartOn(t, s.Data)
	}
}

func checkPastBegins(t *testing.T, s *nodetest.Server, user string, before, granted log.Position) {
	t.Helper()
	c, table := fixture.ConnectAs(t, s, user), "s"+user+".t"
	defer func() { _ = c.Close(t.Context()) }()
	query := "SELECT name FROM " + table
	wantAsOf(t, c, before, query, "42501")
	wantAsOf(t, c, granted, query, "kept")
	changes := "SELECT name FROM changes('" + table + "', since => '%v', follow => false)"
	fixture.WantOutcomes(t, c, query, "new", fmt.Sprintf(changes, before), "42501", fmt.Sprintf(changes, "0/0"), "42501", fmt.Sprintf(changes, granted), "new",
		"TABLE "+table+"__rejected", "42501", fmt.Sprintf("SELECT undo_table('%s', '%v')", table, before), "42501")
	if status, answer := fixture.Request(t, s, user, "GET", "/v1/topics/"+table+"/records", ""); status != http.StatusForbidden {
		t.Errorf("%s reads the topic: %d %s", user, status, answer)
	}
	if answer := resumeAnswer(t, s, user, query, before.String()); !strings.Contains(answer, "must_resnapshot") || strings.Contains(answer, confidential) {
		t.Errorf("%s resumes before its grant: %s", user, answer)
	}
	if answer := resumeAnswer(t, s, user, query, "0/0"); strings.Contains(answer, confidential) {
		t.Errorf("%s begins without rows: %s", user, answer)
	}
}

func TestThePastThroughViewsAndFunctions(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, `CREATE USER ann PASSWORD 'secret'; CREATE TABLE t (id int PRIMARY KEY, name text); CREATE TABLE other (id int);
		CREATE VIEW plain AS SELECT name FROM t; CREATE VIEW widened AS SELECT name FROM t WHERE id = 1; GRANT SELECT ON widened, other TO ann;
		CREATE MATERIALIZED VIEW stored AS SELECT name FROM t;
		CREATE FUNCTION invoked() RETURNS SETOF text STABLE LANGUAGE sql AS 'SELECT name FROM t';
		CREATE FUNCTION looped() RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT min(name) FROM t); END'`,
		"INSERT INTO t VALUES (1, 'kept'), (2, 'classified')", "TABLE stored")
	before := s.Log.End()
	nodetest.Exec(t, admin, "DELETE FROM t WHERE id = 2", "TABLE stored", `CREATE OR REPLACE VIEW widened AS SELECT name FROM t;
		CREATE FUNCTION defined() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT min(name) FROM t'; GRANT SELECT ON t, plain, stored TO ann`, "TABLE stored")
	granted := s.Log.End()
	nodetest.Exec(t, admin, "UPDATE t SET name = 'new'")
	ann := fixture.ConnectAs(t, s, "ann")
	nodetest.Exec(t, ann, "PREPARE p AS SELECT name FROM t", "CREATE TEMP VIEW own AS SELECT name FROM t")
	for _, query := range []string{"TABLE plain", "TABLE widened", "TABLE stored", "TABLE own", "SELECT * FROM invoked()", "SELECT looped()", "SELECT defined()",
		"EXECUTE p", "SELECT name FROM t WHERE id IN (1, 2)", "SELECT (SELECT min(name) FROM t)", "BEGIN; DECLARE c CURSOR FOR SELECT name FROM t; FETCH c; COMMIT"} {
		nodetest.Exec(t, ann, fmt.Sprintf("SET miracledb.as_of = '%v'", before))
		fixture.WantOutcomes(t, ann, query, "42501")
		nodetest.Exec(t, ann, "ROLLBACK")
		wantAsOf(t, ann, granted, query, "kept")
	}
	wantAsOf(t, ann, before, "EXPLAIN ANALYZE SELECT FROM t WHERE name = 'classified'", "42501")
	wantAsOf(t, ann, before, "EXPLAIN ANALYZE EXECUTE p", "42501")
	wantAsOf(t, ann, before, "SELECT count(*) FROM other", "0")
	wantAsOf(t, admin, before, "SELECT defined()", "classified")
	if answer := resumeAnswer(t, s, "ann", "TABLE plain", granted.String()); !strings.Contains(answer, `"new"`) {
		t.Errorf("a resume after the grant: %s", answer)
	}
	nodetest.Exec(t, admin, "ALTER TABLE t OWNER TO ann")
	wantAsOf(t, ann, before, "SELECT min(name) FROM t", "classified")
}

// A read of the past applies today's definitions. In each case, the view v# hides a row until it is deleted, and after removes the filter.
func TestAChangedFilterOpensNoDeletedRow(t *testing.T) {
	const (
		hides     = "CREATE FUNCTION f#(int) RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RETURN $1 = 1; END';"
		shows     = "CREATE OR REPLACE FUNCTION f#(int) RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RETURN true; END'"
		secured   = "ALTER TABLE t# ENABLE ROW LEVEL SECURITY; GRANT SELECT ON t# TO PUBLIC;"
		byID      = secured + "CREATE POLICY p ON t# USING (id = 1);"
		invoked   = "CREATE VIEW v# WITH (security_invoker) AS TABLE t#"
		inner     = "CREATE VIEW i# AS SELECT * FROM t# WHERE id = 1;"
		widened   = "CREATE OR REPLACE VIEW i# AS TABLE t#"
		ofAnother = "CREATE ROLE o#; CREATE VIEW v# AS TABLE t#; ALTER VIEW v# OWNER TO o#"
	)
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, "CREATE USER ann PASSWORD 'secret'")
	ann := fixture.ConnectAs(t, s, "ann")
	for name, c := range map[string]struct{ before, after string }{
		"inner":    {inner + "CREATE VIEW v# AS TABLE i#", widened},
		"function": {hides + "CREATE VIEW v# AS SELECT * FROM t# WHERE f#(id)", shows},
		"nested":   {hides + "CREATE FUNCTION g#(int) RETURNS boolean LANGUAGE sql AS 'SELECT f#($1)'; CREATE VIEW v# AS SELECT * FROM t# WHERE g#(id)", shows},
		"definer":  {inner + "CREATE FUNCTION d#() RETURNS SETOF text SECURITY DEFINER LANGUAGE sql AS 'SELECT name FROM i#'; CREATE VIEW v# AS SELECT d#() AS name", widened},
		"policy":   {hides + secured + "CREATE POLICY p ON t# USING (f#(id));" + invoked, shows},
		"constant": {"CREATE VIEW i# AS SELECT 1 AS most; GRANT SELECT ON i# TO ann;" + secured + "CREATE POLICY p ON t# USING (id <= (TABLE i#));" + invoked, "CREATE OR REPLACE VIEW i# AS SELECT 2 AS most"},
		"invoker":  {byID + invoked, "ALTER VIEW v# SET (security_invoker = false)"},
		"owner":    {byID + ofAnother, "ALTER VIEW v# OWNER TO miracledb"},
		"bypass":   {byID + ofAnother, "ALTER ROLE o# BYPASSRLS"},
		"takeover": {byID + ofAnother, "ALTER TABLE t# OWNER TO o#"},
	} {
		t.Run(name, func(t *testing.T) {
			own := strings.NewReplacer("#", name).Replace
			nodetest.Exec(t, admin, own("CREATE TABLE t# (id int PRIMARY KEY, name text)"), own(c.before), own("GRANT SELECT ON v# TO ann"),
				own("INSERT INTO t# VALUES (1, 'kept'), (2, 'classified')"))
			before, query := s.Log.End(), own("SELECT min(name) FROM v#")
			nodetest.Exec(t, admin, own("DELETE FROM t# WHERE id = 2"))
			wantAsOf(t, ann, before, query, "kept")
			nodetest.Exec(t, admin, own(c.after))
			changed := s.Log.End()
			nodetest.Exec(t, admin, own("UPDATE t# SET name = 'new'"))
			wantAsOf(t, ann, before, query, "42501")
			wantAsOf(t, ann, changed, query, "kept")
		})
	}
}

func TestAccessWithoutABreakKeepsThePast(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, `CREATE USER ann PASSWORD 'secret'; CREATE ROLE readers; CREATE TABLE t (id int PRIMARY KEY); GRANT SELECT ON t TO ann;
		CREATE SCHEMA other; GRANT USAGE ON SCHEMA other TO ann`, "INSERT INTO t VALUES (1)")
	before := s.Log.End()
	nodetest.Exec(t, admin, "DELETE FROM t")
	for _, steps := range [][]string{
		{"BEGIN; REVOKE ALL ON t FROM ann; GRANT SELECT ON t TO ann; COMMIT"},
		{"GRANT USAGE ON SCHEMA public TO ann", "REVOKE USAGE ON SCHEMA public FROM PUBLIC"},
		{"GRANT CONNECT ON DATABASE miracledb TO ann", "REVOKE CONNECT ON DATABASE miracledb FROM PUBLIC"},
		{"GRANT readers TO ann", "GRANT SELECT ON t TO readers", "REVOKE SELECT ON t FROM ann"},
		{"ALTER TABLE t SET SCHEMA other", "ALTER TABLE other.t SET SCHEMA public"},
		{"ALTER SCHEMA public RENAME TO aside", "ALTER SCHEMA aside RENAME TO public"},
		{"ALTER SCHEMA public RENAME TO aside; ALTER SCHEMA aside RENAME TO last; ALTER SCHEMA last RENAME TO public"},
	} {
		nodetest.Exec(t, admin, steps...)
		wantAsOf(t, fixture.ConnectAs(t, s, "ann"), before, "TABLE t", "1")
		wantTopic(t, s, "ann", "t", true)
	}
	nodetest.Exec(t, admin, "REVOKE SELECT ON t FROM readers", "GRANT SELECT ON t TO ann")
	wantTopic(t, s, "ann", "t", false)
}

func TestANarrowerDeclarationOpensNoFormerColumn(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, "CREATE USER ann PASSWORD 'secret'")
	for name, columns := range map[string]string{"narrower": "id int", "alike": "id int, pay text"} {
		own := strings.NewReplacer("#", name).Replace
		nodetest.Exec(t, admin, own("CREATE TABLE # (id int, pay text) WITH (append_only, keep_topic)"), own("INSERT INTO # VALUES (1, 'classified')"),
			own("DROP TABLE #"), own("CREATE TABLE # ("+columns+") WITH (append_only)"), own("GRANT SELECT ON # TO ann"))
		wantTopic(t, s, "ann", name, name == "alike")
	}
}

func TestRecordsNeedAGrantFromBeforeTheyWereLost(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, `CREATE USER early PASSWORD 'secret'; CREATE USER late PASSWORD 'secret'; CREATE USER auditor PASSWORD 'secret';
		ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO early; CREATE TABLE t (id int PRIMARY KEY, pay text);
		CREATE TABLE whole (id int, pay text) WITH (append_only); CREATE TABLE narrowed (id int, pay text) WITH (append_only)`,
		"INSERT INTO t VALUES (1, 'classified'); INSERT INTO whole VALUES (1, 'open'); INSERT INTO narrowed VALUES (1, 'classified')")
	before := s.Log.End()
	nodetest.Exec(t, admin, "ALTER TABLE narrowed DROP COLUMN pay", "UPDATE t SET pay = NULL", "GRANT SELECT ON ALL TABLES IN SCHEMA public TO late")
	allowRead(t, s, "auditor", "t")
	wantAsOf(t, fixture.ConnectAs(t, s, "auditor"), before, "SELECT pay FROM t", "classified")
	wantAsOf(t, fixture.ConnectAs(t, s, "late"), before, "SELECT id FROM whole", "1")
	nodetest.Exec(t, admin, "ALTER TABLE t ALTER COLUMN id TYPE text", "GRANT CREATE ON SCHEMA public TO PUBLIC")
	for range 2 {
		for _, topic := range []string{"t", "whole", "narrowed"} {
			wantTopic(t, s, "early", topic, true)
			wantTopic(t, s, "late", topic, topic == "whole")
		}
		wantTopic(t, s, "auditor", "t", true)
		const rejected = "SELECT count(*) FROM %s__rejected"
		fixture.WantOutcomes(t, fixture.ConnectAs(t, s, "early"), fmt.Sprintf(rejected, "t"), "42501", fmt.Sprintf(rejected, "narrowed"), "42501")
		fixture.WantOutcomes(t, fixture.ConnectAs(t, s, "late"), fmt.Sprintf(rejected, "whole"), "42501", fmt.Sprintf(rejected, "narrowed"), "42501")
		if answer := resumeAnswer(t, s, "late", "TABLE narrowed__rejected", "0/0"); !strings.Contains(answer, "42501") {
			t.Errorf("a subscriber of rejected records: %s", answer)
		}
		s.Stop(t)
		s = nodetest.StartOn(t, s.Data)
	}
}

func TestAGrantOpensTheTopicOfATableThatHasLostNothing(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, "CREATE USER late PASSWORD 'secret'")
	n := 0
	for _, columns := range []string{"(id int PRIMARY KEY, v text)", "(id int, v text)", "(id int, v text, PRIMARY KEY (v, id)) WITH (partitions = 3)"} {
		for change, opens := range map[string]bool{
			"INSERT INTO # VALUES (3, 'c')": true, "ALTER TABLE # ADD later int": true, "UPDATE # SET v = 'x' WHERE id = 1": false, "DELETE FROM # WHERE id = 2": false,
			"TRUNCATE #; INSERT INTO # VALUES (3, 'c')": false, "ALTER TABLE # ALTER v TYPE varchar USING md5(v)": false,
		} {
			n++
			table := fmt.Sprint("t", n)
			own := strings.NewReplacer("#", table).Replace
			nodetest.Exec(t, admin, own("CREATE TABLE # "+columns), own("INSERT INTO # VALUES (1, 'a'), (2, 'b')"), own(change), own("GRANT SELECT ON # TO late"),
				own("DELETE FROM #"))
			t.Run(columns+change, func(t *testing.T) { wantTopic(t, s, "late", table, opens) })
		}
	}
	nodetest.Exec(t, admin, "CREATE TABLE fed (id int PRIMARY KEY, v text)", "INSERT INTO fed VALUES (1, 'a')")
	fixture.WantAnswer(t, s, "", "POST /v1/append", `{"records": [{"topic": "fed", "value": {"id": 1, "v": "b"}}]}`, http.StatusOK, "")
	nodetest.Exec(t, admin, "GRANT SELECT ON fed TO late")
	wantTopic(t, s, "late", "fed", false)
}

func TestACLsEndWithTheirRoleAndFollowItsName(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, "CREATE TABLE a (id int); CREATE TABLE b (id int); CREATE USER ann PASSWORD 'secret'; CREATE USER bob PASSWORD 'secret'")
	allowRead(t, s, "ann", "a")
	allowRead(t, s, "bob", "b")
	want := func(user, a, b string) {
		t.Helper()
		fixture.WantOutcomes(t, fixture.ConnectAs(t, s, user), "SELECT count(*) FROM a", a, "SELECT count(*) FROM b", b)
	}
	nodetest.Exec(t, admin, "BEGIN; DROP ROLE ann; ROLLBACK")
	want("ann", "0", "42501")
	nodetest.Exec(t, admin, "ALTER ROLE ann RENAME TO was; ALTER ROLE bob RENAME TO ann; ALTER ROLE was RENAME TO cyd; CREATE USER bob PASSWORD 'secret'")
	want("ann", "42501", "0")
	want("bob", "42501", "42501")
	want("cyd", "0", "42501")
	nodetest.Exec(t, admin, "DROP ROLE ann", "CREATE USER ann PASSWORD 'secret'", "DROP ROLE cyd; CREATE USER cyd PASSWORD 'secret'")
	want("ann", "42501", "42501")
	want("cyd", "42501", "42501")
}

func TestAnUnknownNameLogsInNowhere(t *testing.T) {
	s := nodetest.Start(t)
	_, err := pgx.Connect(t.Context(), "postgres://annn@"+s.PG+"/miracledb?sslmode=disable")
	if fixture.StateOfError(err) != "28P01" || !strings.Contains(fixture.ErrorText(err), "psql -U miracledb") {
		t.Error(fixture.ErrorText(err))
	}
	fixture.WantAnswer(t, s, "annn", "POST /v1/query", `{"sql": "SELECT 1"}`, http.StatusUnauthorized, "does not exist")
	fixture.WantAnswer(t, s, "", "POST /v1/query", `{"sql": "SELECT current_user"}`, http.StatusOK, "miracledb")
	named := fixture.NewKafkaClient(t, s.Kafka, kgo.SASL(scram.Auth{User: "annn", Pass: "secret"}.AsSha256Mechanism()))
	if err := named.Ping(t.Context()); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("Kafka with a name: %v", err)
	}
	fixture.MustSucceed(t, fixture.NewKafkaClient(t, s.Kafka).Ping(t.Context()))
}
