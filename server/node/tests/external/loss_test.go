package external_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// compact has the broker compact a topic until no record with a key is left but the last. It produces filler records under the key 99.
func (s *overKafka) compact(topic, key string) {
	s.t.Helper()
	s.kafka.Set(topic, "cleanup.policy=compact", "segment.ms=50", "min.cleanable.dirty.ratio=0.001")
	s.kafka.Until(func(context.Context) error {
		time.Sleep(100 * time.Millisecond)
		s.kafka.Produce(topic, "99", `{"id":99}`)
		if s.CatchUp(s.t); len(slices.DeleteFunc(s.kafka.Read(topic), func(r *kgo.Record) bool { return string(r.Key) != key })) > 1 {
			return errors.New("topic " + topic + " is not compacted")
		}
		return nil
	})
}

// After compaction a new directory has the same rows, or is refused with the names of the relations that would not. A restored one catches up.
func TestNewDirectoryAfterCompaction(t *testing.T) {
	t.Parallel()
	s, repo := startOverKafka(t), fixture.NewRepo(t)
	for _, name := range []string{"plain", "foreign_keys_only", "replaced", "respelled", "opaque", "repartitioned", "looked_up"} {
		s.exec("CREATE TABLE " + name + " (id int PRIMARY KEY, v int)")
	}
	s.exec("CREATE TABLE constrained (id int PRIMARY KEY, v int UNIQUE)", "CREATE TABLE events (id int, v int) WITH (append_only)",
		"CREATE MATERIALIZED VIEW total AS SELECT sum(v) FROM plain", "INSERT INTO plain VALUES (1, 0)", "INSERT INTO respelled VALUES (1, 0)",
		"CREATE TABLE visits (id int) WITH (append_only)", "CREATE MATERIALIZED VIEW seen AS SELECT sum(v) FROM visits JOIN lookup(looked_up) USING (id)",
		"ALTER TABLE repartitioned SET (partitioner = 'crc32')")
	produce := func(topic, key, last string) {
		s.kafka.Produce(topic, key, `{"id":1,"v":1}`)
		s.kafka.Produce(topic, key, last)
		s.CatchUp(t)
		s.compact(topic, key)
	}
	const second = `{"id":1,"v":2}`
	produce("plain", "1", second)
	produce("foreign_keys_only", `{"id":1}`, second)
	s.Stop(t)
	s.newDirectory()
	s.start()
	s.expect("SELECT * FROM total", "2")
	s.awaitHealth("compaction", false)

	produce("replaced", "1", `{"v":"no number"}`)
	produce("respelled", `{"id":1}`, second)
	produce("opaque", "shard-a", `{"id":2,"v":2}`)
	produce("repartitioned", "1", second)
	produce("constrained", "1", second)
	produce("looked_up", "1", second)
	produce("events", "1", second)
	fixture.BackUp(t, s.Server, repo)
	s.exec("INSERT INTO replaced VALUES (5, 5)")
	s.ExemptFromReplay("replaced", "opaque", "events")
	s.Stop(t)
	s.kafka.Produce("events", "6", `{"id":6,"v":6}`)

	s.newDirectory()
	for range 2 { // the first try leaves stores behind
		why := s.refusal()
		for name, want := range map[string]bool{"plain": false, "foreign_keys_only": false, "replaced": true, "respelled": true, "opaque": true,
			"repartitioned": true, "constrained": true, "events": true, "looked_up": true} {
			if strings.Contains(why, `"`+name+`"`) != want {
				t.Fatalf("%s is named: %v, in %q", name, !want, why)
			}
		}
	}
	const query = "SELECT (SELECT sum(v) FROM replaced), (SELECT sum(v) FROM opaque), sum(v) FROM events"
	s.config.Cluster.AcceptLoss = true
	s.start()
	s.ExemptFromReplay("events") // Kafka goes on compacting the records that made it begin.
	s.expect(query, "5|2|8")
	s.Stop(t)
	if s.config.Cluster.AcceptLoss = false; s.refusal() != "" {
		t.Error("the loss was accepted, and the next start is refused")
	}

	s.config.Data = fixture.MustRestore(t, repo, time.Time{})
	s.start("INSERT INTO events VALUES (7, 10)")
	s.ExemptFromReplay("replaced", "opaque", "events")
	s.expect(query, "6|3|19")
	s.awaitHealth("lacks", false)
}

// Stores that have a row are refused once compaction may have removed its delete. Empty ones never see the row.
func TestDeleteIsCompactedAway(t *testing.T) {
	t.Parallel()
	s, repo := startOverKafka(t, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)"), fixture.NewRepo(t)
	fixture.BackUp(t, s.Server, repo)
	s.exec("DELETE FROM t")
	s.kafka.Set("t", "delete.retention.ms=200")
	for len(s.kafka.Read("t")) == 0 || string(s.kafka.Read("t")[0].Key) == "1" {
		s.compact("t", "1")
	}
	s.Stop(t)
	s.config.Data = fixture.MustRestore(t, repo, time.Time{})
	if why := s.refusal(); !strings.Contains(why, `table "t" may lack deletes`) {
		t.Errorf("a snapshot with the deleted row: %q", why)
	}
	s.newDirectory()
	s.start()
	s.expect("SELECT id FROM t", "99")
}

// A restored directory follows the cluster only if that has everything since the snapshot, and if it has not gone its own way.
func TestRestoredDirectoryOverKafka(t *testing.T) {
	t.Parallel()
	s, repo := startOverKafka(t, "CREATE TABLE events (n int) WITH (append_only)", "CREATE TABLE healthy (id int PRIMARY KEY)"), fixture.NewRepo(t)
	var early time.Time
	for i := range 4 {
		s.exec(fmt.Sprintf("INSERT INTO events VALUES (%d)", i), fmt.Sprintf("INSERT INTO healthy VALUES (%d)", i))
		if i == 2 {
			early = time.Now()
		}
	}
	s.kafka.Cut("events", 0, -1)
	s.Stop(t)
	s.start()
	fixture.BackUp(t, s.Server, repo)
	if _, err := fixture.RestoreTo(t, repo, early); !strings.Contains(fmt.Sprint(err), "records of events had") {
		t.Errorf("a restore across the gap: %v", err)
	}
	s.exec("INSERT INTO events VALUES (10)")
	s.Stop(t)

	s.config.Data = fixture.MustRestore(t, repo, time.Time{})
	s.start()
	s.expect("SELECT count(*), sum(n) FROM events", "5|16")
	s.Stop(t)

	s.config.Data = fixture.MustRestore(t, repo, time.Time{})
	alone := nodetest.StartOn(t, s.config.Data)
	alone.ExemptFromReplay("events")
	alone.Stop(t)
	if why := s.refusal(); !strings.Contains(why, "follows another log") {
		t.Errorf("a copy that has run by itself: %q", why)
	}

	s.kafka.Cut("events", 0, -1)
	s.config.Data = fixture.MustRestore(t, repo, time.Time{})
	if why := s.refusal(); !strings.Contains(why, `stream "events" lacks records`) || strings.Contains(why, "healthy") {
		t.Errorf("records since the snapshot are gone: %q", why)
	}
}

// A snapshot cannot catch up across the DROP of a table whose produced delete has cascaded since.
func TestRestoredDirectoryMissesADroppedParent(t *testing.T) {
	t.Parallel()
	s, repo := startOverKafka(t, "CREATE TABLE shops (id int PRIMARY KEY)", "INSERT INTO shops VALUES (1)", "CREATE TABLE other (id int PRIMARY KEY)",
		"CREATE TABLE sales (id int PRIMARY KEY, shop int REFERENCES shops ON DELETE CASCADE)", "INSERT INTO sales VALUES (1, 1)"), fixture.NewRepo(t)
	fixture.BackUp(t, s.Server, repo)
	s.kafka.Produce("shops", "1", "")
	s.kafka.Produce("other", "1", "{}")
	s.expect("SELECT count(*) FROM sales", "0")
	s.exec("DROP TABLE shops CASCADE")
	s.ExemptFromReplay("sales")
	s.Stop(t)
	s.config.Data = fixture.MustRestore(t, repo, time.Time{})
	if why := s.refusal(); !strings.Contains(why, `"sales" has records that were checked without the dropped table "shops"`) || strings.Contains(why, "other") {
		t.Errorf("the refusal: %q", why)
	}
}

// A directory is refused when its database was deleted and created again, however long the new log is.
func TestDirectoryOfADeletedDatabase(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
	s.Stop(t)
	old := s.config.Data
	s.kafka.Empty()
	s.newDirectory()
	s.start("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (2)", "INSERT INTO t VALUES (3)", "INSERT INTO t VALUES (4)")
	if s.config.Data = old; !strings.Contains(s.refusal(), "__commits was deleted") {
		t.Errorf("the old directory: %q", s.refusal())
	}
	s.exec("INSERT INTO t VALUES (5)") // the refused start has not fenced the server
}

// The cluster id and the signing key belong to the database.
func TestIdentityOutlastsTheDirectory(t *testing.T) {
	t.Parallel()
	s, repo := startOverKafka(t, "CREATE TABLE e (n int) WITH (append_only)", "INSERT INTO e VALUES (1)"), fixture.NewRepo(t)
	const root = "SELECT checkpoint FROM log_root('e')"
	first, signed := fixture.BackUp(t, s.Server, repo), nodetest.Text(t, s.sql, root)
	s.Stop(t)
	s.newDirectory()
	s.start()
	s.expect(root, signed)
	s.exec("INSERT INTO e VALUES (2)")
	if second := fixture.BackUp(t, s.Server, repo); second.ClusterID != first.ClusterID {
		t.Errorf("the cluster id was %s and is %s", first.ClusterID, second.ClusterID)
	}
}

// DROP deletes a topic at once, so the rows that its table has let in must not depend on a replay. Where they do, there is an alarm.
func TestDroppedParentOverKafka(t *testing.T) {
	t.Setenv(nodetest.SteadyEnv, "1")
	s := startOverKafka(t)
	s.Stop(t)
	p := nodetest.StartProcess(t, s.config.Data, s.config.Brokers...)
	for _, child := range []string{"kept", "judged"} {
		c := p.Connect(t)
		nodetest.Exec(t, c, "SET miracledb.read = latest", "CREATE TABLE shops (id int PRIMARY KEY)", "INSERT INTO shops VALUES (1)",
			"CREATE TABLE "+child+" (id int PRIMARY KEY, shop int CONSTRAINT shop REFERENCES shops)")
		s.kafka.Produce(child, "1", `{"shop":1}`)
		nodetest.Expect(t, c, "SELECT id FROM "+child, "1")
		if child == "judged" {
			nodetest.Exec(t, c, "ALTER TABLE judged DROP CONSTRAINT shop")
		}
		nodetest.Exec(t, c, "DROP TABLE shops CASCADE")
		p.Kill()
		p = nodetest.StartProcess(t, s.config.Data, s.config.Brokers...)
		health := (&overKafka{Server: &nodetest.Server{HTTP: p.HTTP}, t: t}).get("/v1/health")
		rows, alarm := nodetest.Text(t, p.Connect(t), "SELECT id FROM "+child), strings.Contains(health, child+`\" has records`)
		if alarm == (rows == "1") || child == "kept" && alarm {
			t.Errorf("%s has the rows %q, and the health is %s", child, rows, health)
		}
	}
}

// A large transaction is read again in the background, after Kafka may have removed its first records.
func TestRecordsAreRemovedWhileARelationIsBehind(t *testing.T) {
	t.Parallel()
	for kind, definition := range map[string]string{
		"table":  "CREATE TABLE r (id int PRIMARY KEY) WITH (partitions = 1)",
		"stream": "CREATE TABLE r (id int) WITH (append_only, partitions = 1)",
	} {
		s, isBehind, resume := newOverKafka(t), make(chan struct{}, 2), make(chan struct{})
		s.config.Spill.Tick = 5
		s.config.BeforeStep = func(ctx context.Context, _ delta.RelationID) {
			isBehind <- struct{}{}
			select {
			case <-resume:
			case <-ctx.Done():
			}
		}
		s.start(definition)
		s.ExemptFromReplay("r")
		topic := topicWriter{s, "r"}
		k := topic.begin("a", "0", `{"id":0}`)
		for i := 1; i < 10; i++ {
			topic.add(k, fmt.Sprint(i), fmt.Sprintf(`{"id":%d}`, i))
		}
		fixture.MustSucceed(t, k.EndTransaction(t.Context(), kgo.TryCommit))
		<-isBehind
		s.kafka.Cut("r", 0, 4)
		close(resume)
		s.expect("SELECT count(*) FROM r", "6")
		s.awaitHealth(kind+` \"r\" lacks records`, true)
	}
}
