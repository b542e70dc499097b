package shards_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

var callingBack = nodetest.NewVariant("calling back", func(c *node.Config) { c.WebhookHosts = []string{"127.0.0.1"} })

func TestAWebhookThatLosesItsQueueIsAnAlarm(t *testing.T) {
	t.Parallel()
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/down" {
			w.WriteHeader(http.StatusGone)
		}
	}))
	defer hook.Close()
	w := &twins{Sharded: nodetest.NewSharded(t, kafkatest.Borrow(t))}
	w.Variant = callingBack
	w.Add(t, "1/2")
	w.Add(t, "2/2")
	w.Await(t)
	w.conn = w.Connect(t)
	nodetest.Exec(t, w.conn, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)",
		"CREATE PUBLICATION up FOR TABLE t WITH (webhook = '"+hook.URL+"/up')", "CREATE PUBLICATION down FOR TABLE t WITH (webhook = '"+hook.URL+"/down')", "DELETE FROM t WHERE id = 1")
	nodetest.Eventually(t, w.conn, "SELECT name, changes, delivered FROM miracledb_publications ORDER BY 1", "down|3|0\nup|3|3")
	dirs := backUpAndRestore(t, w, t.TempDir())
	w.stop(t)
	w.resume(t, dirs)
	isAlarm := func(publication string) bool {
		_, health := askNode(t, w.Writer(t), "GET", "/v1/health", "")
		return strings.Contains(health, `webhook of publication \"`+publication+`\" has not got`)
	}
	if !isAlarm("down") || isAlarm("up") {
		t.Errorf("alarm for the lost queue: %v, for the empty one: %v", isAlarm("down"), isAlarm("up"))
	}
	nodetest.Eventually(t, w.conn, "SELECT discard_dead_letters('down')", "0")
	nodetest.Until(t, "the alarm to end", func() bool { return !isAlarm("down") })
}
