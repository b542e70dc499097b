package recovery_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestFullDiskTakesWhatFreesSpace(t *testing.T) {
	t.Parallel()
	disk := fixture.MountSmallDisk(t)
	s := nodetest.StartWith(t, disk.Config())
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (id int) WITH (append_only)", "CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE, v int, w int)",
		"CREATE MATERIALIZED VIEW copied AS TABLE s", "CREATE MATERIALIZED VIEW sums AS SELECT v, sum(u) FROM t GROUP BY v", "CREATE INDEX by_sum ON sums (sum)",
		"CREATE PUBLICATION p FOR TABLE s, t WITH (topic = 'out.{table}', enabled = false)", "CREATE DATABASE other",
		"INSERT INTO t VALUES (1, 1, 1, 1)", "INSERT INTO s VALUES (1)", "CREATE TABLE unpublished (id int PRIMARY KEY, w int)", "INSERT INTO unpublished VALUES (1, 1)")
	nodetest.Exec(t, c, "CREATE TABLE kept (id int) WITH (append_only, keep_topic)", "INSERT INTO kept VALUES (1)", "DROP TABLE kept")
	disk.KeepFull(t, 12*limit.MiB)
	fixture.WantOutcomes(t, c, "CREATE TABLE kept (id int) WITH (append_only, retention = '1 day')", "53100")
	fixture.WantOutcomes(t, c, "ALTER TABLE t ALTER w TYPE text", "55000") // It would discard what the publication has not sent.
	for _, needsSpace := range []string{"INSERT INTO s VALUES (2)", "CREATE TABLE more (id int)", "CREATE INDEX ON t (v)", "COMMENT ON TABLE t IS 'x'",
		"CREATE OR REPLACE MATERIALIZED VIEW sums AS SELECT v, sum(u + 1) FROM t GROUP BY v", "ALTER TABLE unpublished ALTER w TYPE text",
		"DROP INDEX by_sum; CREATE INDEX ON t (v)", "DROP PUBLICATION p; INSERT INTO s VALUES (2)"} {
		fixture.WantOutcomes(t, c, needsSpace, "53100")
	}
	for _, frees := range []string{"ALTER TABLE s SET (retention = '1 day')", "ALTER TABLE s SET (retention = '1 hour')",
		"ALTER MATERIALIZED VIEW copied SET (retention = '1 hour')", "ALTER PUBLICATION p DROP TABLE s", "DROP PUBLICATION p",
		"ALTER TABLE t SET (keep_topic = false)", "ALTER TABLE t DROP CONSTRAINT t_u_key", "ALTER TABLE t DROP COLUMN w", "DROP INDEX by_sum", "DROP DATABASE other", "DROP MATERIALIZED VIEW sums"} {
		if got := fixture.Outcome(t, c, frees); got != "" {
			t.Errorf("%s: %s", frees, got)
		}
	}
}

func TestFullDiskHealsByRetention(t *testing.T) {
	t.Parallel()
	disk := fixture.MountSmallDisk(t)
	s := nodetest.StartWith(t, disk.Config())
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE big (id int, v text) WITH (append_only, retention = '1 day')", loadBig)
	fixture.ProduceValues(t, s.Kafka, "big", "not JSON")
	fixture.MustSucceed(t, s.Runner.Checkpoint(t.Context()))
	disk.KeepFull(t, 12*limit.MiB)

	fixture.WantAnswer(t, s, "", "POST /v1/append", `{"records": [{"topic": "big", "value": {"id": 0}}]}`, 503, `"code":"53100"`)
	admin := kadm.NewClient(fixture.NewKafkaClient(t, s.Kafka))
	var offsets kadm.Offsets
	offsets.AddOffset("big", 0, 1, -1)
	if err := admin.CommitAllOffsets(t.Context(), "readers", offsets); !errors.Is(err, kerr.KafkaStorageError) {
		t.Errorf("a consumer's commit: %v", err)
	}
	created, _ := admin.CreateTopic(t.Context(), 1, 1, nil, "more")
	if !strings.Contains(created.ErrMessage, "the disk is full") {
		t.Errorf("a new topic: %+v", created)
	}

	fixture.WantOutcomes(t, c, "ALTER TABLE big SET (retention = '3 seconds')", "")
	nodetest.Eventually(t, c, "SELECT (SELECT count(*) FROM big), (SELECT count(*) FROM big__rejected)", "0|0")
	fixture.MustSucceed(t, s.Runner.Checkpoint(t.Context()))
	until(t, "the rows have left the column store", func() bool { return bytesBelow(s.Data, "columnar") < limit.MiB })
	until(t, "writes go on", func() bool { return fixture.Outcome(t, c, "INSERT INTO big VALUES (1)") == "" })
}

// The expired records are all that can be freed, and they stay until a checkpoint, which needs space itself.
func TestRetentionHealsADiskWithoutAnySpace(t *testing.T) {
	t.Parallel()
	disk := fixture.MountSmallDisk(t)
	s := nodetest.StartWith(t, disk.Config())
	c := s.Connect(t)
	fixture.AwaitBallast(t, s.Data)
	nodetest.Exec(t, c, "CREATE TABLE s (v text) WITH (append_only, retention = '4 seconds')", "CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM s",
		"INSERT INTO s SELECT encode(gen_random_bytes(1024), 'hex') FROM generate_series(1, 256)")
	hasRecords := func() bool { return bytesBelow(s.Data, "log/partitions") > 128*limit.KiB }
	until(t, "the records are in a segment", hasRecords)
	defer disk.Fill(t, 0)()
	until(t, "the records have left the log", func() bool { return !hasRecords() })
	nodetest.Expect(t, c, "TABLE counted", "256")
}

func TestFullDiskRefusesTemporaryRows(t *testing.T) {
	t.Parallel()
	disk := fixture.MountSmallDisk(t)
	s := nodetest.StartWith(t, disk.Config())
	c := s.Connect(t)
	empty := disk.Fill(t, 0)
	fixture.WantOutcomes(t, c, "CREATE TEMP TABLE t (id int)", "53100")
	empty()
	fixture.WantOutcomes(t, c, "CREATE TEMP TABLE t (id int)", "", "INSERT INTO t VALUES (1), (2)", "")
	defer disk.Fill(t, 0)()
	fixture.WantOutcomes(t, c, "INSERT INTO t VALUES (3)", "53100", "UPDATE t SET id = 0", "53100", "CREATE INDEX ON t (id)", "53100")
	nodetest.Expect(t, c, "SELECT sum(id) FROM t", "3")
	fixture.WantOutcomes(t, c, "TRUNCATE t", "", "DROP TABLE t", "")
}

// Only roles that monitor the server may learn its paths.
func TestRefusalOfAFullDiskHasNoPath(t *testing.T) {
	t.Parallel()
	disk := fixture.MountSmallDisk(t)
	s := nodetest.StartWith(t, disk.Config())
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int)", "CREATE USER ann", "GRANT INSERT ON t TO ann")
	disk.KeepFull(t, 12*limit.MiB)
	status, answer := fixture.Request(t, s, "ann", "POST", "/v1/query", `{"sql": "INSERT INTO t VALUES (1)"}`)
	if !strings.Contains(answer, "53100") || strings.Contains(answer, string(disk)) {
		t.Errorf("%d: %s", status, answer)
	}
}
