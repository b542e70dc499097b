package session_test

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// door is another way to a relation than SQL.
type door struct {
	name string
	read func(t *testing.T, s *nodetest.Server, role, relation string) bool
	// write is nil where nothing can be written.
	write func(t *testing.T, s *nodetest.Server, role, relation string) bool
}

// doors are walked by TestRightsAtDoors. Each lets a role in that has the password "secret".
var doors = []door{{"kafka", kafkaReads, kafkaWrites}, {"http", httpReads, httpWrites}, {"websocket", socketReads, nil}}

// TestRightsAtDoors asks every door for every relation of testdata/rights, as each role, whether it may be read and written, and compares the answer with
// what SQL says of the same grants and policies.
func TestRightsAtDoors(t *testing.T) {
	s := nodetest.Start(t)
	c, err := pgconn.Connect(t.Context(), s.DSN())
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range lines(t, "testdata/rights/setup.sql") {
		answers(t.Context(), c, line)
	}
	for _, role := range rightsRoles {
		answers(t.Context(), c, "alter role "+role+" login password 'secret'")
	}
	cells := 0
	for _, role := range rightsRoles {
		for _, relation := range []string{"parent", "t", "hidden", "numbered", "always"} {
			says := func(condition string) bool {
				got := answers(t.Context(), c, "select "+condition+" and (not relrowsecurity or (select rolsuper or rolbypassrls from pg_roles where rolname = '"+role+
					"') or pg_has_role('"+role+"', relowner, 'usage')) from pg_class where relname = '"+relation+"' and relnamespace = 'rights'::regnamespace")
				if got != "t\nSELECT 1\n" && got != "f\nSELECT 1\n" {
					t.Fatal(got)
				}
				return got[0] == 't'
			}
			reads := says("has_table_privilege('" + role + "', oid, 'select')")
			writes := says("has_table_privilege('" + role + "', oid, 'insert') and has_table_privilege('" + role + "', oid, 'update') and has_table_privilege('" +
				role + "', oid, 'delete')")
			for _, d := range doors {
				cells++
				reads := reads
				if d.name == "websocket" { // a subscription applies policies, as a query does
					reads = answers(t.Context(), c, "select has_table_privilege('"+role+"', 'rights."+relation+"', 'select')")[0] == 't'
				}
				if got := d.read(t, s, role, "rights."+relation); got != reads {
					t.Errorf("%s: %s reads %s: %v, by SQL %v", d.name, role, relation, got, reads)
				}
				if d.write == nil {
					continue
				}
				cells++
				if got := d.write(t, s, role, "rights."+relation); got != writes {
					t.Errorf("%s: %s writes %s: %v, by SQL %v", d.name, role, relation, got, writes)
				}
			}
		}
	}
	t.Logf("%d answers", cells)
}

func kafkaAs(t *testing.T, s *nodetest.Server, role string) *kgo.Client {
	c, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.DisableIdempotentWrite(), kgo.MaxVersions(kversion.V3_0_0()),
		kgo.SASL(scram.Auth{User: role, Pass: "secret"}.AsSha256Mechanism()))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func kafkaReads(t *testing.T, s *nodetest.Server, role, topic string) bool {
	c := kafkaAs(t, s, role)
	defer c.Close()
	q := kmsg.NewPtrFetchRequest()
	q.MaxBytes = 1 << 20
	p := kmsg.NewFetchRequestTopicPartition()
	p.PartitionMaxBytes = 1 << 20
	q.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	a, err := q.RequestWith(t.Context(), c.Broker(1))
	if err != nil || len(a.Topics) != 1 {
		t.Fatalf("%s fetches %s: %v %v", role, topic, a, err)
	}
	return allowed(t, kerr.ErrorForCode(a.Topics[0].Partitions[0].ErrorCode))
}

func kafkaWrites(t *testing.T, s *nodetest.Server, role, topic string) bool {
	c := kafkaAs(t, s, role)
	defer c.Close()
	return allowed(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Key: []byte("77"), Value: []byte(`{"id": 77}`)}).FirstErr())
}

func allowed(t *testing.T, err error) bool {
	if err != nil && !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Fatal(err)
	}
	return err == nil
}

// ask sends a request with a role's password and gives the status and the answer.
func ask(t *testing.T, s *nodetest.Server, role, method, path, body string) (int, string) {
	q, err := http.NewRequestWithContext(t.Context(), method, "http://"+s.HTTP+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	q.SetBasicAuth(role, "secret")
	q.Header.Set("Content-Type", "application/json")
	a, err := http.DefaultClient.Do(q)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = a.Body.Close() }()
	text, err := io.ReadAll(a.Body)
	if err != nil {
		t.Fatal(err)
	}
	return a.StatusCode, string(text)
}

func permitted(t *testing.T, status int, text string) bool {
	if status != http.StatusOK && status != http.StatusForbidden {
		t.Fatal(status, text)
	}
	return status == http.StatusOK
}

func httpReads(t *testing.T, s *nodetest.Server, role, relation string) bool {
	status, text := ask(t, s, role, http.MethodGet, "/v1/topics/"+relation+"/records", "")
	return permitted(t, status, text)
}

func httpWrites(t *testing.T, s *nodetest.Server, role, relation string) bool {
	status, text := ask(t, s, role, http.MethodPost, "/v1/append", `{"records":[{"topic":"`+relation+`","key":"78","value":{"id":78}}]}`)
	// An identity that is GENERATED ALWAYS refuses the value of a role that may write.
	return strings.Contains(text, "428C9") || permitted(t, status, text)
}

func socketReads(t *testing.T, s *nodetest.Server, role, relation string) bool {
	header := http.Header{}
	q := http.Request{Header: header}
	q.SetBasicAuth(role, "secret")
	c, a, err := websocket.Dial(t.Context(), "ws://"+s.HTTP+"/v1/subscribe?relation="+relation, &websocket.DialOptions{HTTPHeader: header})
	if err == nil {
		return c.CloseNow() == nil
	}
	if a == nil || a.StatusCode != http.StatusForbidden {
		t.Fatal(a, err)
	}
	return false
}

// TestRightsOverHTTP walks the matrix of TestRights through /v1/query: what PostgreSQL refuses is refused with the same SQLSTATE.
func TestRightsOverHTTP(t *testing.T) {
	s := nodetest.Start(t)
	c, err := pgconn.Connect(t.Context(), s.DSN())
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range lines(t, "testdata/rights/setup.sql") {
		answers(t.Context(), c, line)
	}
	for _, role := range rightsRoles {
		answers(t.Context(), c, "alter role "+role+" login password 'secret'")
	}
	text, err := os.ReadFile("testdata/rights/matrix.txt")
	if err != nil {
		t.Fatal(err)
	}
	cells := 0
	for _, p := range strings.Split(strings.TrimSpace(string(text)), "\n\n") {
		statement, rest, _ := strings.Cut(p, "\n")
		if first, _, _ := strings.Cut(statement, " "); strings.Contains("copy declare set alter drop reassign", first) {
			continue // of a session, or of the role that is logged in
		}
		for _, cell := range strings.Split(rest, "\n") {
			role, right, _ := strings.Cut(strings.TrimSpace(cell), ":")
			words := strings.Fields(right)
			state := ""
			if last := words[len(words)-1]; len(last) == 5 && last[0] >= '0' && last[0] <= '9' {
				state = last
			}
			body, err := json.Marshal(map[string]string{"sql": "begin; set local search_path = rights; " + statement + "; rollback"})
			if err != nil {
				t.Fatal(err)
			}
			cells++
			status, got := ask(t, s, role, http.MethodPost, "/v1/query", string(body))
			if state == "" && status != http.StatusOK || state != "" && !strings.Contains(got, `"code":"`+state+`"`) {
				t.Errorf("%s: %s: %d %.200s, PostgreSQL %s", role, statement, status, got, right)
			}
		}
	}
	t.Logf("%d statements and roles", cells)
}
