package publish_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// endpoint is a webhook whose answers the test gives one by one.
type endpoint struct {
	*httptest.Server
	requests chan request
}

type request struct {
	id, rows string
	at       time.Time
	status   chan int
}

var rowID = regexp.MustCompile(`"id":\d+`)

func newEndpoint(t *testing.T) *endpoint {
	e := &endpoint{requests: make(chan request, 100)}
	e.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		q := request{r.Header.Get("webhook-id"), strings.ReplaceAll(strings.Join(rowID.FindAllString(string(body), -1), " "), `"id":`, ""), time.Now(), make(chan int, 1)}
		mac := hmac.New(sha256.New, []byte("hush-key"))
		fmt.Fprintf(mac, "%s.%s.%s", q.id, r.Header.Get("webhook-timestamp"), body)
		if r.Header.Get("webhook-signature") != "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)) || r.URL.Path != "/hush-path" {
			t.Errorf("a request to %s with %v", r.URL, r.Header)
		}
		e.requests <- q
		select {
		case status := <-q.status:
			w.WriteHeader(status)
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(e.Close)
	return e
}

func (e *endpoint) publication(options string) string {
	return "CREATE PUBLICATION p FOR TABLE t WITH (webhook = '" + e.URL + "/hush-path', secret = 'hush-key', timeout = '5 min', " + options + ")"
}

func TestTheQueueKeepsWhatIsNotDelivered(t *testing.T) {
	e := newEndpoint(t)
	config := node.Config{WebhookHosts: []string{e.Listener.Addr().String()}}
	s := nodetest.StartWith(t, config)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY)", e.publication("enabled"), "INSERT INTO t VALUES (1)")
	e.answer(t, "1", 410)
	nodetest.Exec(t, s.Connect(t), "ALTER PUBLICATION p SET (enabled = false)")
	s.Stop(t)
	config.Data, config.Log = s.Data, broker.Options{Clock: nodetest.Ahead(8 * 24 * time.Hour), CleanInterval: 20 * time.Millisecond}
	s = nodetest.StartWith(t, config)
	c := s.Connect(t)
	time.Sleep(time.Second) // The cleaner has had many rounds.
	nodetest.Expect(t, c, `SELECT count(*) FROM "p.changes"`, "1")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled)")
	e.answer(t, "1", 200)
	nodetest.Eventually(t, c, "SELECT delivered FROM miracledb_publications", "1")
	s.Stop(t)
	nodetest.Eventually(t, nodetest.StartWith(t, config).Connect(t), `SELECT count(*) FROM "p.changes"`, "0")
}

// answer checks the rows of the next request. Status 0 leaves it unanswered.
func (e *endpoint) answer(t *testing.T, rows string, status int) (q request) {
	t.Helper()
	select {
	case q = <-e.requests:
	case <-time.After(2 * time.Minute):
	}
	if q.rows != rows {
		t.Fatalf("the webhook gets rows %q, want %q", q.rows, rows)
	}
	if status != 0 {
		q.status <- status
	}
	return q
}

// showsNoSecret fails if the views or any topic have the word "hush".
func showsNoSecret(t *testing.T, s *nodetest.Server, c *pgx.Conn) {
	t.Helper()
	shown := nodetest.Text(t, c, "SELECT * FROM miracledb_publications; SELECT query FROM pg_stat_activity")
	for _, topic := range s.Log.Topics() {
		data, err := s.Log.Read(t.Context(), log.Partition{Topic: topic.ID}, 0, log.ReadLimit{})
		if err != nil {
			t.Fatal(err)
		}
		shown += string(data)
	}
	if i := strings.Index(shown, "hush"); i >= 0 {
		t.Errorf("a secret shows: %.200q", shown[max(0, i-100):])
	}
}

func TestWebhookRetriesInOrder(t *testing.T) {
	e := newEndpoint(t)
	s := nodetest.StartWith(t, node.Config{WebhookHosts: []string{e.Listener.Addr().String()}})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE ROLE starts_the_audit LOGIN PASSWORD 'x'", "CREATE TABLE t (id int PRIMARY KEY)")
	nodetest.Exec(t, s.Connect(t), e.publication("max_attempts = 3, backoff = '100 ms'"))
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1), (2), (3)", "DELETE FROM t WHERE id = 1")
	first, second, third := e.answer(t, "1", 500), e.answer(t, "1", 429), e.answer(t, "1", 200)
	if first.id != third.id || second.at.Sub(first.at) < 80*time.Millisecond || third.at.Sub(second.at) < 160*time.Millisecond {
		t.Errorf("attempts: %v, %v, %v", first, second, third)
	}
	for range 3 {
		e.answer(t, "2", 400)
	}
	nodetest.Eventually(t, c, "SELECT state, error, dead_letters FROM miracledb_publications", "failing|the webhook answered 400 Bad Request|1")
	if e.answer(t, "3", 204).id == e.answer(t, "1", 200).id {
		t.Error("two messages have one id")
	}
	nodetest.Eventually(t, c, "SELECT state, webhook, delivered, dead_letters, pending FROM miracledb_publications", "streaming|"+e.URL+"|3|1|0")
	nodetest.Expect(t, c, `SELECT _value::json->>'after', _headers->>'miracledb.error' FROM "p.dead"`, `{"id":2}|the webhook answered 400 Bad Request`)

	nodetest.Eventually(t, c, "SELECT count(*) FROM __audit WHERE _value LIKE '%PUBLICATION%'", "1")
	showsNoSecret(t, s, c)
}

func TestWebhookOverRestarts(t *testing.T) {
	e := newEndpoint(t)
	allowed := node.Config{WebhookHosts: []string{e.Listener.Addr().String()}}
	s := nodetest.StartWith(t, allowed)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t SELECT generate_series(1, 5)", e.publication("batch_size = 3, max_attempts = 1"))
	e.answer(t, "1 2 3", 200)
	unanswered := e.answer(t, "4 5", 0)
	nodetest.Exec(t, c, "INSERT INTO t VALUES (6)")
	s.Stop(t)

	s = nodetest.StartOn(t, s.Data) // no host is allowed by default
	c = s.Connect(t)
	nodetest.Eventually(t, c, "SELECT state, error LIKE '%--webhook-hosts', pending, dead_letters FROM miracledb_publications", "failing|t|3|0")
	nodetest.Refused(t, c, "DROP PUBLICATION p; "+e.publication("enabled"), "42501")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled = false)")
	s.Stop(t)

	allowed.Data = s.Data
	s = nodetest.StartWith(t, allowed)
	c = s.Connect(t)
	nodetest.Exec(t, c, "BEGIN; ALTER PUBLICATION p SET (secret = 'other'); ROLLBACK", "ALTER PUBLICATION p SET (enabled)")
	if again := e.answer(t, "4 5", 200); again.id != unanswered.id {
		t.Errorf("message %s comes again as %s", unanswered.id, again.id)
	}
	e.answer(t, "6", 200)
	nodetest.Exec(t, c, "DROP PUBLICATION p")
	for until := time.Now().Add(time.Minute); strings.Contains(fmt.Sprintf("%s", s.Log.Properties().Values), "hush"); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(until) {
			t.Fatal("the endpoint outlives its publication")
		}
	}
}

// The statement of the manual sends a request that the manual's Python accepts.
func TestWebhookOfTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/publications.md")
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile("(?s)(CREATE PUBLICATION notify.*?')https://[^']*(', secret = '(.*?)'.*?;).*?```python(.*?)```").FindStringSubmatch(string(page))
	python, err := exec.LookPath("python3")
	testenv.Need(t, "Python", err)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		args := []string{"-c", found[4] + "import sys\nassert verify(sys.argv[1], dict(a.split(' ') for a in sys.argv[2:]), sys.stdin.buffer.read())", found[3]}
		for _, name := range []string{"webhook-id", "webhook-timestamp", "webhook-signature"} {
			args = append(args, name+" "+r.Header.Get(name))
		}
		cmd := exec.Command(python, args...)
		cmd.Stdin = r.Body
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	}))
	defer receiver.Close()
	c := nodetest.StartWith(t, node.Config{WebhookHosts: []string{receiver.Listener.Addr().String()}}).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE orders AS SELECT 1 id", found[1]+receiver.URL+found[2])
	nodetest.Eventually(t, c, "SELECT delivered FROM miracledb_publications", "1")
}

// startWebhook starts a server whose publication p sends the table t to a new endpoint.
func startWebhook(t *testing.T, options string) (*endpoint, *nodetest.Server, *pgx.Conn) {
	t.Helper()
	e := newEndpoint(t)
	s := nodetest.StartWith(t, node.Config{WebhookHosts: []string{e.Listener.Addr().String()}})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", e.publication(options))
	return e, s, c
}

func TestDeleteRecordsLeavesWhatIsNotDelivered(t *testing.T) {
	e, s, c := startWebhook(t, "enabled")
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1), (2)")
	e.answer(t, "1", 200)
	waiting := e.answer(t, "2", 0)
	deleteBefore := func(offset int64) error { return deleteRecords(t, s, "p.changes", offset) }
	for offset, want := range map[int64]error{1: nil, 2: kerr.PolicyViolation, -1: kerr.PolicyViolation} {
		if err := deleteBefore(offset); !errors.Is(err, want) {
			t.Errorf("before offset %d: %v, want %v", offset, err, want)
		}
	}
	waiting.status <- 200
	nodetest.Until(t, "the delivered changes can be deleted", func() bool { return deleteBefore(-1) == nil })
}

func TestAWebhookKeepsItsTopicsWhileChangesWait(t *testing.T) {
	e, s, c := startWebhook(t, "max_attempts = 1")
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)")
	e.answer(t, "1", 410)
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled = false)")
	nodetest.Refused(t, c, "ALTER PUBLICATION p SET (topic = 'other')", "55006")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled)")
	e.answer(t, "1", 500)
	nodetest.Eventually(t, c, "SELECT dead_letters FROM miracledb_publications", "1")
	nodetest.Refused(t, c, "ALTER PUBLICATION p SET (topic = 'other')", "55006")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled = false)")
	nodetest.Refused(t, c, "ALTER PUBLICATION p SET (dead_letter_topic = 'other')", "55006")
	if err := deleteRecords(t, s, "p.dead", -1); !errors.Is(err, kerr.PolicyViolation) {
		t.Errorf("deleting a dead letter: %v", err)
	}
	nodetest.Exec(t, c, "SELECT discard_dead_letters('p')")
	fixture.MustSucceed(t, deleteRecords(t, s, "p.dead", -1))
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (topic = 'other', dead_letter_topic = 'another')")
}

func deleteRecords(t *testing.T, s *nodetest.Server, topic string, before int64) error {
	var below kadm.Offsets
	below.AddOffset(topic, 0, before, -1)
	deleted, err := kadm.NewClient(fixture.NewKafkaClient(t, s.Kafka)).DeleteRecords(t.Context(), below)
	return errors.Join(err, deleted.Error())
}
