package postgres_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
)

func TestALocalWriteIsAnAlarm(t *testing.T) {
	p := newPair(t)
	written := []string{"deleted", "truncated", "produced", "paused"}
	for _, name := range append(written, "altered") {
		p.source("CREATE TABLE " + name + " (id int PRIMARY KEY, n int); INSERT INTO " + name + " VALUES (1, 1), (2, 2)")
	}
	p.subscribe()
	p.local("ALTER TABLE altered ALTER n TYPE numeric", "ALTER TABLE altered ALTER id TYPE numeric", "BEGIN", "DELETE FROM altered", "ROLLBACK",
		"DELETE FROM deleted WHERE id = 1", "TRUNCATE truncated")
	producer, err := kgo.NewClient(kgo.SeedBrokers(p.server.Kafka))
	p.must(err)
	defer producer.Close()
	p.must(producer.ProduceSync(t.Context(), &kgo.Record{Topic: "produced", Value: []byte(`{"id":3}`)}).FirstErr())
	for _, name := range written[:3] {
		p.alarmed(name, "written here")
	}

	p.local("ALTER SUBSCRIPTION s DISABLE", "UPDATE paused SET n = 0")
	p.alarmed("paused", "written here")
	p.server.Stop(p.T)
	p.start(node.Config{Data: p.server.Data})
	p.await(p.here, "SELECT table_name FROM miracledb_subscriptions WHERE table_differs", strings.Join(written, "\n"))

	// A repair covers the writes that came just before it.
	p.local("ALTER SUBSCRIPTION s ENABLE", "DELETE FROM deleted", "SELECT resync_table('deleted'), resync_table('truncated'), resync_table('produced')",
		"UPDATE paused SET n = id")
	p.verified("t")
	p.sound(append(written, "altered")...)
}

func TestAFirstCopyKeepsTheAlarmOfALocalWrite(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE PUBLICATION p FOR TABLE t")
	p.local(p.create()+"WITH (enabled = false)", "INSERT INTO t VALUES (2)", "ALTER SUBSCRIPTION s ENABLE")
	p.ready()
	p.alarmed("t", "written here")
}

func TestQueriesSeeNoPartOfAResync(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2); CREATE PUBLICATION p FOR TABLE t")
	p.local(p.create()+"WITH (copy_data = false, enabled = false)", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t", "SELECT resync_table('t')")
	p.refused("TABLE total", "55000", "has not copied all rows")
	p.local("ALTER SUBSCRIPTION s ENABLE")
	p.await(p.here, "TABLE total", "2")
}

func TestARowStaysIfItsVirtualColumnFails(t *testing.T) {
	t.Parallel()
	p := pairWith(t, testenv.PostgresOf(t, testenv.NewerPostgresBin(t), logical...).DSN(), node.Config{})
	if p.text(p.there, "SELECT current_setting('server_version_num')::int < 180000") == "t" {
		t.Skip("this test needs PostgreSQL 17 or 18, and only 18 has virtual columns")
	}
	for _, name := range []string{"copied", "streamed"} {
		p.source("CREATE TABLE " + name + " (id int PRIMARY KEY, n int, part int GENERATED ALWAYS AS (10 / n) VIRTUAL); INSERT INTO " + name + " VALUES (1, 5), (2, 2)")
	}
	p.source("UPDATE copied SET n = 0 WHERE id = 2")
	p.subscribe()
	p.sound("streamed")
	p.source("UPDATE streamed SET n = 0 WHERE id = 2")
	for _, name := range []string{"copied", "streamed"} {
		p.alarmed(name, "division by zero")
		if got := p.text(p.here, "TABLE "+name+" ORDER BY id"); got != "1|5|2\n2|0|" {
			t.Errorf("%s has %q", name, got)
		}
	}
}
