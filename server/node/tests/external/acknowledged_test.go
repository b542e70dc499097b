package external_test

import (
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Each statement races with the server's fetch of the record before it, so each is tried several times.
func TestNothingOvertakesAnAcknowledgedRecord(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE ROLE reader LOGIN", "CREATE TABLE e (n int) WITH (append_only)", "CREATE MATERIALIZED VIEW counted AS SELECT count(*)::int AS n FROM e")
	k := s.kafka.Client(kgo.ProducerLinger(0))
	for i := range 5 {
		own := strings.NewReplacer("#", fmt.Sprint(i)).Replace
		after := func(topic, value string, pairs ...string) {
			t.Helper()
			r := &kgo.Record{Topic: own(topic), Key: []byte("1"), Value: []byte(value)}
			if value == "" {
				r.Value = nil
			}
			fixture.Send(t, k, r)
			for n := 0; n < len(pairs); n += 2 {
				fixture.WantOutcomes(t, s.sql, own(pairs[n]), pairs[n+1])
			}
		}
		s.exec(own("CREATE DOMAIN d# AS int DEFAULT 1; CREATE TABLE t# (id int PRIMARY KEY, v d#); CREATE TABLE published# (id int PRIMARY KEY)"),
			own("CREATE TABLE granted# (id int PRIMARY KEY); INSERT INTO granted# VALUES (1); INSERT INTO t# VALUES (0, 0); INSERT INTO published# VALUES (0)"),
			own("CREATE PUBLICATION p# FOR TABLE published# WITH (topic = 'out#')"))
		after("t#", `{"id": 1, "v": 0}`, "CREATE UNIQUE INDEX ON t# (v)", "23505")
		after("t#", `{"id": 1, "v": 5}`, "ALTER DOMAIN d# ADD CHECK (VALUE < 5)", "23514")
		after("t#", `{"id": 1}`, "ALTER DOMAIN d# SET DEFAULT 9", "", "SELECT v FROM t# WHERE id = 1", "1")
		after("published#", `{"id": 1}`, "DROP TABLE published#", "", "SELECT count(*) FROM out#", "2")
		after("granted#", "", "GRANT SELECT ON granted# TO reader", "")
		fixture.WantAnswer(t, s.Server, "reader", own("GET /v1/topics/granted#/records"), "", 403, "42501")

		after("e", `{"n": 1}`)
		fixture.WantFirstRow(t, fixture.SubscribeEvents(t, s.HTTP, "snapshot=true&relation=counted"), fmt.Sprintf(`{"n":%d}`, 3*i+1))
		after("e", `{"n": 1}`)
		fixture.WantFirstRow(t, fixture.SubscribeEvents(t, s.HTTP, "snapshot=true&query="+url.QueryEscape("SELECT count(*)::int AS n FROM e")), fmt.Sprintf(`{"n":%d}`, 3*i+2))
		after("e", `{"n": 1}`)
		fixture.WantAnswer(t, s.Server, "", "GET /v1/topics/e", "", 200, fmt.Sprintf(`"end":%d,`, 3*i+3))
	}
}

func TestAPausedCopyLeavesItsOriginalRunning(t *testing.T) {
	t.Parallel()
	s, repo := startOverKafka(t, "CREATE TABLE t (id int PRIMARY KEY)"), fixture.NewRepo(t)
	fixture.BackUp(t, s.Server, repo)
	config := s.config
	config.Data, config.PG.HostPort, config.HTTP.HostPort = filepath.Join(t.TempDir(), "copy"), "127.0.0.1:0", "127.0.0.1:0"
	_, err := node.Restore(t.Context(), backup.RestoreOptions{Store: repo, Data: config.Data, Target: backup.Target{Latest: true}})
	fixture.MustSucceed(t, err)
	if err := fixture.OpenAndClose(config); err == nil || !strings.Contains(err.Error(), "paused copy") {
		t.Errorf("the copy's start: %v", err)
	}
	s.exec("INSERT INTO t VALUES (1)")
	nodetest.Expect(t, nodetest.StartOn(t, config.Data).Connect(t), "SELECT count(*) FROM t", "0")
}

func TestNoOptionPromisesToDeleteATopicOfTheCluster(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE TABLE own (n int) WITH (append_only, keep_topic = false)")
	_, err := kadm.NewClient(s.kafka.Client()).CreateTopic(t.Context(), 1, 1, nil, "theirs")
	fixture.MustSucceed(t, err)
	fixture.WantOutcomes(t, s.sql, "CREATE TABLE theirs (n int) WITH (append_only, keep_topic = false)", "0A000",
		"CREATE TABLE theirs (n int) WITH (append_only)", "", "ALTER TABLE theirs SET (keep_topic = false)", "0A000")
}
