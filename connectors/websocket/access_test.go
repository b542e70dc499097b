package websocket_test

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// subscribeAs subscribes as a user whose password is "pw".
func subscribeAs(t *testing.T, s *nodetest.Server, user, query string) *subscriber {
	t.Helper()
	header := http.Header{"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte(user+":pw"))}}
	return subscribeWith(t, s.HTTP, query, &websocket.DialOptions{HTTPHeader: header})
}

// However access ends, the subscription ends with it: before the next row, and also when no row comes.
func TestSubscriptionEndsWithAccess(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	const grant = "GRANT SELECT ON $s.t TO $u"
	for i, one := range []struct{ name, give, take string }{
		{"membership", "CREATE ROLE $u_team ROLE $u; GRANT SELECT ON $s.t TO $u_team", "REVOKE $u_team FROM $u"},
		{"inheritance", "CREATE ROLE $u_team ROLE $u; GRANT SELECT ON $s.t TO $u_team", "ALTER ROLE $u NOINHERIT"},
		{"dropped role", "GRANT SELECT ON $s.t TO PUBLIC", "DROP ROLE $u"},
		{"new role of the name", "GRANT SELECT ON $s.t TO PUBLIC", "DROP ROLE $u; CREATE USER $u"},
		{"nologin", grant, "ALTER ROLE $u NOLOGIN"},
		{"nosuperuser", "ALTER ROLE $u SUPERUSER", "ALTER ROLE $u NOSUPERUSER"},
		{"schema usage", grant, "REVOKE USAGE ON SCHEMA $s FROM PUBLIC"},
		{"ownership", "ALTER TABLE $s.t OWNER TO $u", "ALTER TABLE $s.t OWNER TO miracledb"},
		{"column", "GRANT SELECT (id, note) ON $s.t TO $u", "REVOKE SELECT (note) ON $s.t FROM $u"},
		{"policy", grant, "ALTER TABLE $s.t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON $s.t USING (id < 0)"},
		{"nobypassrls", grant + "; ALTER ROLE $u BYPASSRLS; ALTER TABLE $s.t ENABLE ROW LEVEL SECURITY", "ALTER ROLE $u NOBYPASSRLS"},
	} {
		t.Run(one.name, func(t *testing.T) {
			names := strings.NewReplacer("$s", fmt.Sprint("s", i), "$u", fmt.Sprint("u", i)).Replace
			nodetest.Exec(t, c, names("CREATE USER $u PASSWORD 'pw'; CREATE SCHEMA $s; GRANT USAGE ON SCHEMA $s TO PUBLIC"),
				names("CREATE TABLE $s.t (id int PRIMARY KEY, note text)"), names(one.give))
			sub := subscribeAs(t, s, names("$u"), "query="+url.QueryEscape(names("SELECT id, note FROM $s.t")))
			sub.next()
			nodetest.Exec(t, c, names("INSERT INTO $s.t VALUES (1, 'earlier')"))
			sub.want(`change insert null {"id":1,"note":"earlier"}`)
			nodetest.Exec(t, c, names(one.take))
			if one.name != "nologin" {
				nodetest.Exec(t, c, names("INSERT INTO $s.t VALUES (2, 'later')"))
			}
			if strings.Contains(one.give+one.take, "ROW LEVEL SECURITY") { // the user can go on with the rows that policies show
				sub.want("must_resnapshot  null null")
			}
			sub.want("error  null null")
		})
	}
}

func TestSubscriptionEndsWithItsToken(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)")
	resp, err := http.Post("http://"+s.HTTP+"/v1/tokens", "application/json", strings.NewReader(`{"expires":"1h"}`))
	if err != nil {
		t.Fatal(err)
	}
	var made struct{ ID, Token string }
	if err := errors.Join(json.NewDecoder(resp.Body).Decode(&made), resp.Body.Close()); err != nil || made.Token == "" {
		t.Fatal(resp.Status, err)
	}
	sub := subscribeWith(t, s.HTTP, "relation=t", &websocket.DialOptions{HTTPHeader: http.Header{"Authorization": {"Bearer " + made.Token}}})
	sub.next()
	revoke, _ := http.NewRequestWithContext(t.Context(), http.MethodDelete, "http://"+s.HTTP+"/v1/tokens/"+made.ID, nil)
	if resp, err = http.DefaultClient.Do(revoke); err != nil || resp.Body.Close() != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second) // how long a credential is trusted
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)")
	sub.want("error  null null")
}

func TestSubscriptionOutlastsAFullServer(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE USER kim PASSWORD 'pw'", "CREATE TABLE t (id int PRIMARY KEY)", "GRANT SELECT ON t TO kim")
	sub := subscribeAs(t, s, "kim", "relation=t")
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)")
	sub.want(`change insert null {"id":1}`)
	nodetest.Exec(t, c, "ALTER ROLE kim CONNECTION LIMIT 0", "INSERT INTO t VALUES (2)")
	sub.want(`change insert null {"id":2}`)
}
