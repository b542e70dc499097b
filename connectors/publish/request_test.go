package publish_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// service is a webhook that describes each request that it accepts as "Authorization|Content-Type|X-Tag|body".
type service struct {
	*httptest.Server
	isDown   atomic.Bool
	accepted chan string
}

func newService(t *testing.T) *service {
	s := &service{accepted: make(chan string, 100)}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mac := hmac.New(sha256.New, []byte("key"))
		fmt.Fprintf(mac, "%s.%s.%s", r.Header.Get("webhook-id"), r.Header.Get("webhook-timestamp"), body)
		if r.Header.Get("webhook-signature") != "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)) || strings.Contains(fmt.Sprint(r.Header), "Miracledb.") {
			t.Errorf("a request has %q and %q", r.Header, body)
		}
		if s.isDown.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		s.accepted <- fmt.Sprintf("%s|%s|%s|%s", r.Header.Get("Authorization"), r.Header.Get("Content-Type"), strings.Join(r.Header.Values("X-Tag"), "+"), body)
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *service) expect(t *testing.T, requests ...string) {
	t.Helper()
	for _, want := range requests {
		select {
		case got := <-s.accepted:
			if got != want {
				t.Fatalf("the service gets %q, want %q", got, want)
			}
		case <-time.After(time.Minute):
			t.Fatalf("the service does not get %q", want)
		}
	}
}

func TestWebhookCallsAService(t *testing.T) {
	e := newService(t)
	s := nodetest.StartWith(t, node.Config{WebhookHosts: []string{"127.0.0.1"}})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE ROLE starts_the_audit LOGIN PASSWORD 'x'", "CREATE TABLE t (id int PRIMARY KEY, h jsonb, doc jsonb, note text, raw bytea)")
	nodetest.Exec(t, s.Connect(t), "CREATE PUBLICATION p FOR TABLE t WITH (webhook = '"+e.URL+
		"', secret = 'key', authorization = 'Bearer hush', headers_column = 'h', value_column = 'doc', max_attempts = 1)")
	nodetest.Exec(t, c, `INSERT INTO t VALUES (1, '{"x-tag": ["a", "é"], "miracledb.body": "x"}', '{"text": "hi"}'), (2, '{"X-Tag": null}', 'null')`, "DELETE FROM t WHERE id = 2")
	e.expect(t, `Bearer hush|application/json|a+é|{"text": "hi"}`, "Bearer hush|application/json||null")

	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (value_column = 'note')", "UPDATE t SET note = ''", `UPDATE t SET note = 'a=1', h = '{"content-type": "text/csv"}'`)
	e.expect(t, "Bearer hush|text/plain; charset=utf-8|a+é|", "Bearer hush|text/csv||a=1")

	// A dead letter keeps its body and headers, whatever the options have become.
	e.isDown.Store(true)
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (value_column = 'raw')", `UPDATE t SET raw = '\x00ff', h = '{"X-Tag": 7}'`)
	nodetest.Eventually(t, c, "SELECT dead_letters FROM miracledb_publications", "1")
	e.isDown.Store(false)
	nodetest.Refused(t, c, "ALTER PUBLICATION p SET (batch_size = 5)", "42804")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (value_column = 'doc', batch_size = 5)", "SELECT replay_dead_letters('p')")
	e.expect(t, "Bearer hush|application/octet-stream|7|\x00\xff")
	nodetest.Exec(t, c, `INSERT INTO t VALUES (3, NULL, '3'), (4, '{}', '4'), (5, '{"X-Tag": "b"}', '5')`)
	e.expect(t, "Bearer hush|application/json||[3,4]", "Bearer hush|application/json|b|[5]")

	nodetest.Exec(t, c, `INSERT INTO t VALUES (6, '{"X-Tag": "a\r\nHost: b"}', '6'), (7, '{"Host": "b"}', '7'), (8, NULL, NULL), (9, NULL, '9')`)
	nodetest.Eventually(t, c, "SELECT state, error LIKE '%column \"h\"%line break%' FROM miracledb_publications", "failing|t")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (on_fault = 'skip')")
	e.expect(t, "Bearer hush|application/json||[9]")
	nodetest.Eventually(t, c, "SELECT skipped FROM miracledb_publications", "3")

	nodetest.Refused(t, c, "ALTER PUBLICATION p SET (webhook = 'http://127.0.0.1:1')", "22023")
	nodetest.Refused(t, c, `ALTER PUBLICATION p SET (authorization = E'hush\n')`, "22023")
	nodetest.Refused(t, c, "CREATE PUBLICATION q FOR TABLE t WITH (topic = 'q', authorization = 'hush')", "22023")
	nodetest.Eventually(t, c, "SELECT count(*) FROM __audit WHERE _value LIKE '%CREATE PUBLICATION p %'", "1")
	showsNoSecret(t, s, c)
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (authorization = '')", "INSERT INTO t VALUES (10, NULL, '10')")
	e.expect(t, "|application/json||[10]")
}
