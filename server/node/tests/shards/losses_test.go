package shards_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/sql"
)

func awaitAlarm(t *testing.T, m *nodetest.Member, text string) {
	t.Helper()
	nodetest.Until(t, "the alarm "+text, func() bool {
		_, health := askNode(t, m, "GET", "/v1/health", "")
		return strings.Contains(strings.ReplaceAll(health, `\"`, `"`), text)
	})
}

// warningsOf runs a statement on the writer, and returns its warnings.
func warningsOf(t *testing.T, c *nodetest.Sharded, statement string) (warnings string) {
	config, err := pgx.ParseConfig(c.Writer(t).DSN())
	fixture.MustSucceed(t, err)
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		if n.Severity == "WARNING" {
			warnings += n.Message
		}
	}
	conn, err := pgx.ConnectConfig(t.Context(), config)
	fixture.MustSucceed(t, err)
	defer func() { _ = conn.Close(context.Background()) }()
	nodetest.Exec(t, conn, statement)
	return warnings
}

func TestNothingIsLostInSilence(t *testing.T) {
	t.Parallel()
	c := nodetest.StartSharded(t, "1/2")
	writer, worker := c.Nodes[0], c.Add(t, "2/2")
	c.Await(t)
	conn, k := latest(t, writer), c.Kafka.Client()
	const sharded = "(user_id int, url text) WITH (append_only, partitions = 4, shard_key = 'user_id'"
	nodetest.Exec(t, conn, "CREATE TABLE clicks "+sharded+")", "CREATE TABLE other "+sharded+")", "CREATE TABLE t AS SELECT 1 AS n",
		"CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM clicks", "INSERT INTO other SELECT generate_series(1, 20)")

	t.Run("declarations", func(t *testing.T) {
		nodetest.Refused(t, conn, "ALTER TABLE clicks SET (partitioner = 'fnv1a')", "0A000")
		for topic, key := range map[string]func(int) []byte{"keyed": func(i int) []byte { return fmt.Append(nil, i) }, "stray": func(int) []byte { return []byte("one") }} {
			c.Kafka.Create(topic, 4)
			for i := range 12 {
				fixture.MustSucceed(t, k.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Key: key(i), Value: fmt.Appendf(nil, `{"user_id": %d}`, i)}).FirstErr())
			}
			if got := warningsOf(t, c, "CREATE TABLE "+topic+" "+sharded+")"); strings.Contains(got, "are not in the partition") != (topic == "stray") {
				t.Errorf("the declaration over %s warns %q", topic, got)
			}
		}
		awaitAlarm(t, writer, `sharded stream "stray" has rejected`)
		awaitAlarm(t, worker, `sharded stream "stray" has rejected`)
		if got := warningsOf(t, c, "CREATE TABLE narrow (k int) WITH (append_only, shard_key = 'k')"); !strings.Contains(got, "has one partition") {
			t.Errorf("a stream with one partition warns %q", got)
		}
	})

	t.Run("row security hides the workers' counts", func(t *testing.T) {
		conn := latest(t, writer)
		nodetest.Exec(t, conn, "CREATE ROLE ann; GRANT SELECT ON other TO ann; ALTER TABLE other ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON other USING (user_id < 5)", "SET ROLE ann")
		for format, count := range map[string]string{"TEXT": "rows read", "JSON": `"Rows Sent"`} {
			if plan := nodetest.Text(t, conn, "EXPLAIN (ANALYZE, FORMAT "+format+") TABLE other"); !strings.Contains(plan, worker.Cluster) || strings.Contains(plan, count) {
				t.Error(plan)
			}
		}
	})

	t.Run("Kafka keeps records until every shard has stored them", func(t *testing.T) {
		nodetest.Exec(t, conn, "CREATE TABLE brief "+sharded+", retention = '1 second')", "CREATE MATERIALIZED VIEW ever AS SELECT count(*) FROM brief",
			"CREATE TABLE whole (n int) WITH (append_only, retention = '1 second')")
		if got := c.Kafka.Setting("brief", "retention.ms"); got != "-1" {
			t.Fatalf("retention.ms is %s", got)
		}
		c.Kafka.AwaitSetting("whole", "retention.ms", "-1")
		worker.Stop(t)
		produceUsers(t, k, "brief", 0, 50)
		c.Kafka.Produce("whole", "", `{"n": 1}`)
		nodetest.Exec(t, conn, "INSERT INTO brief SELECT generate_series(1, 10)", "CHECKPOINT")
		time.Sleep(4 * time.Second) // the writer looks at least once
		if n := len(c.Kafka.Read("brief")); n != 60 {
			t.Fatalf("while a shard is down the topic has %d records", n)
		}
		worker.Start(t)
		c.Await(t)
		nodetest.Expect(t, latest(t, worker), "TABLE ever", "60")
		nodetest.Exec(t, conn, "CHECKPOINT")
		worker.Stop(t) // which is a follower's way to a checkpoint
		worker.Start(t)
		nodetest.Until(t, "the records to be deleted", func() bool { // a read could wait for a record that is deleted meanwhile
			starts, _ := c.Kafka.Admin.ListStartOffsets(t.Context(), "brief", "whole")
			deleted := map[string]int64{}
			starts.Each(func(o kadm.ListedOffset) { deleted[o.Topic] += o.Offset })
			return deleted["brief"] >= 60 && deleted["whole"] == 1
		})
		worker.Kill()
		worker.Start(t)
		c.Await(t)
		nodetest.Expect(t, conn, "TABLE ever", "60")
	})

	t.Run("a shard's backup does not pass for the database", func(t *testing.T) {
		repo := filepath.Join(t.TempDir(), "repo")
		if status, answer := askNode(t, writer, "POST", "/v1/backups", fmt.Sprintf(`{"repo": %q}`, repo)); status != 200 || strings.Contains(answer, `"error"`) {
			t.Fatal(status, answer)
		}
		data := restoreShard(t, repo, backup.Target{Latest: true})
		for relation, whole := range map[string]bool{"other": false, "total": false, "stray__rejected": false, "t": true} {
			err := node.Query(t.Context(), data, time.Now(), "miracledb", func(ctx context.Context, s sql.Session) error { return readAll(ctx, s, "TABLE "+relation) })
			if whole != (err == nil) || !whole && !strings.Contains(err.Error(), "only shard 1/2") {
				t.Errorf("%s: %v", relation, err)
			}
		}
	})

	t.Run("a loss stops one stream", func(t *testing.T) {
		replica := c.Add(t, "2/2")
		c.Await(t)
		worker.Stop(t)
		produceUsers(t, k, "clicks", 0, 100)
		nodetest.Eventually(t, conn, "TABLE total", "100")
		nodetest.Expect(t, latest(t, replica), "TABLE total", "100")
		c.Kafka.Cut("clicks", 1, -1)
		for range 2 { // a restart does not forget it
			worker.Start(t)
			c.Await(t)
			awaitAlarm(t, worker, `stream "clicks" and the views over it cannot be read on this node`)
			awaitAlarm(t, writer, `stream "clicks" and the views over it cannot be read on member`)
			for _, m := range []*nodetest.Member{writer, worker, writer, writer} { // the whole replica answers
				nodetest.Eventually(t, latest(t, m), "SELECT count(*), (TABLE total) FROM clicks", "100|100")
			}
			worker.Stop(t)
		}
		replica.Stop(t)
		worker.Start(t)
		c.Await(t)
		produceUsers(t, k, "clicks", 100, 101) // until then the merged total, which the whole replica has supplied, is still right
		for _, m := range []*nodetest.Member{writer, worker} {
			conn := latest(t, m)
			nodetest.Eventually(t, conn, "SELECT count(*) FROM other", "20")
			nodetest.Refused(t, conn, "SELECT count(*) FROM clicks", "55000")
			nodetest.Refused(t, conn, "TABLE total", "55000")
		}
		worker.Stop(t)
		c.Variant = acceptLoss
		c.AddOn(t, "2/2", worker.Data)
		c.Await(t)
		nodetest.Eventually(t, conn, "SELECT count(*) BETWEEN 50 AND 99 FROM clicks", "t")
	})
}

func readAll(ctx context.Context, s sql.Session, query string) error {
	list, err := s.Parse(query)
	if err != nil {
		return err
	}
	p, err := s.Prepare(ctx, list[0], nil)
	if err != nil {
		return err
	}
	r, err := s.Execute(ctx, p, nil)
	if err != nil {
		return err
	}
	for err == nil {
		_, err = r.Next(ctx)
	}
	if err == io.EOF {
		err = nil
	}
	return errors.Join(err, r.Close())
}
