package recovery_test

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(70 * time.Second); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited in vain until %s", what)
		}
	}
}

func flushStores(s *nodetest.Server) error {
	return errors.Join(s.Tables.Flush(), s.Views.Flush(), s.Columnar.Flush())
}

// loadBig writes 8 MiB that do not compress.
const loadBig = `INSERT INTO big SELECT i, (SELECT string_agg(encode(gen_random_bytes(1024), 'hex'), '') FROM generate_series(1, 16) WHERE i > 0)
	FROM generate_series(1, 256) i`

func TestFullDiskAllowsDropAndTruncate(t *testing.T) {
	for _, tc := range []struct {
		statement string
		left      limit.Bytes
	}{{"DROP TABLE big CASCADE", 0}, {"TRUNCATE big, child", 0}, {"TRUNCATE big CASCADE", 12 * limit.MiB}} {
		t.Run(tc.statement, func(t *testing.T) {
			t.Parallel() // each waits for a checkpoint
			disk := fixture.MountSmallDisk(t)
			s := nodetest.StartWith(t, disk.Config())
			c := s.Connect(t)
			nodetest.Exec(t, c, `CREATE TABLE big (id int PRIMARY KEY, v text); CREATE TABLE child (id int PRIMARY KEY REFERENCES big); CREATE TABLE small (id int);
				CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM big; CREATE ROLE reader; GRANT SELECT ON big TO reader`, loadBig, "INSERT INTO child VALUES (1)",
				"ALTER TABLE big SET (keep_topic = false)", "ALTER TABLE child SET (keep_topic = false)", "CREATE TABLE kept AS SELECT 1 AS id")
			fixture.AwaitBallast(t, s.Data)
			// Purge moves the rows out of level 0, as those of a large table are. Pebble leaves the files of that level to its next compaction.
			if err := errors.Join(flushStores(s), s.Tables.Purge(t.Context())); err != nil {
				t.Fatal(err)
			}
			disk.KeepFull(t, tc.left)
			fixture.WantOutcomes(t, c, "INSERT INTO small VALUES (1)", "53100", "CREATE TABLE more (id int)", "53100", "TRUNCATE kept", "53100", tc.statement, "")
			fixture.WantAnswer(t, s, "", "GET /v1/health", "", 200, `"ready":true`)
			until(t, "the table's space is free", func() bool { return bytesBelow(s.Data, "tables", "columnar", "log/partitions") < limit.MiB })
			until(t, "writes go on", func() bool { return fixture.Outcome(t, c, "INSERT INTO small VALUES (1)") == "" })
			if strings.HasPrefix(tc.statement, "DROP") {
				return
			}
			fixture.WantOutcomes(t, c, "TABLE counted", "0", "INSERT INTO child VALUES (1)", "23503", "INSERT INTO big VALUES (1, 'new')", "", "INSERT INTO child VALUES (1)", "",
				"SELECT has_table_privilege('reader', 'big', 'SELECT')", "t")
			fixture.WantAnswer(t, s, "", "POST /v1/append", `{"records": [{"topic": "big", "value": {"id": 2, "v": "produced"}}]}`, 200, `"position"`)
			fixture.ProduceValues(t, s.Kafka, "big", "bad")
			s.Stop(t)
			fixture.WantOutcomes(t, nodetest.StartWith(t, disk.Config()).Connect(t), "SELECT v FROM big ORDER BY id", "new\nproduced", "TABLE counted", "2",
				"SELECT count(*) FROM big__rejected", "1")
		})
	}
}

// bytesBelow leaves out Pebble's manifests, which hold no rows, and which Purge pads to a megabyte.
func bytesBelow(data string, folders ...string) (n limit.Bytes) {
	for _, folder := range folders {
		_ = filepath.Walk(filepath.Join(data, folder), func(_ string, info fs.FileInfo, err error) error {
			if err == nil && !strings.HasPrefix(info.Name(), "MANIFEST-") {
				n += limit.Bytes(info.Size())
			}
			return nil
		})
	}
	return n
}

func TestAnotherProgramFillsTheDisk(t *testing.T) {
	t.Parallel()
	disk := fixture.MountSmallDisk(t)
	s := nodetest.StartWith(t, disk.Config())
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE big (id int PRIMARY KEY, v text); CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM big",
		"CREATE TABLE filled WITH (append_only) AS SELECT generate_series(1, 50000) AS n")
	fixture.AwaitBallast(t, s.Data)
	for i := range 40 { // a flush of a few rows fits where the MANIFEST's next page does not
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO big VALUES (%d, 'x')", i))
		if i%20 != 19 {
			continue
		}
		empty := disk.Fill(t, limit.Bytes(i/20)*4096)
		for range 2 {
			_ = flushStores(s)
		}
		fixture.WantOutcomes(t, c, "INSERT INTO big VALUES (-1)", "53100", "TABLE counted", fmt.Sprint(i+1), "SELECT count(*) FROM big", fmt.Sprint(i+1),
			"SELECT count(*) FROM filled", "50000")
		fixture.WantAnswer(t, s, "", "GET /v1/health", "", 200, "the disk is full")
		empty()
		until(t, "writes go on", func() bool { return fixture.Outcome(t, c, "UPDATE big SET v = 'y'") == "" })
		until(t, "a checkpoint succeeds", func() bool { return flushStores(s) == nil })
	}
	s.Stop(t)

	disk.Fill(t, 0)
	s = nodetest.StartWith(t, disk.Config()) // in the ballast's space
	fixture.WantOutcomes(t, s.Connect(t), "TABLE counted", "40")
	s.Stop(t)

	empty := disk.Fill(t, 0)
	config := disk.Config()
	config.Kafka.HostPort, config.PG.HostPort, config.HTTP.HostPort = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	if err := fixture.OpenAndClose(config); err == nil || !strings.Contains(err.Error(), "the disk is full") {
		t.Errorf("a start without any space: %v", err)
	}
	empty()
	fixture.WantOutcomes(t, nodetest.StartWith(t, disk.Config()).Connect(t), "TABLE counted", "40")
}

// flipByte damages the largest file below a folder that has the suffix.
func flipByte(t *testing.T, folder, suffix string) {
	t.Helper()
	var largest []byte
	var where string
	err := filepath.Walk(folder, func(path string, info fs.FileInfo, err error) error {
		if err == nil && strings.HasSuffix(path, suffix) && info.Size() > int64(len(largest)) {
			largest, err = os.ReadFile(path)
			where = path
		}
		return err
	})
	if err != nil || where == "" {
		t.Fatalf("no file *%s in %s: %v", suffix, folder, err)
	}
	largest[len(largest)/3] ^= 1
	if err := os.WriteFile(where, largest, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestDamagedSegmentRaisesAlarm(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY, v text)", "INSERT INTO t SELECT i, md5(i::text) FROM generate_series(1, 5000) i")
	s.Stop(t)
	flipByte(t, filepath.Join(s.Data, "log", "partitions"), ".log")
	s = nodetest.StartOn(t, s.Data)
	_, err := s.Backup(t.Context(), backup.CreateOptions{Store: fixture.NewRepo(t)})
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != errs.Corrupt || !strings.Contains(e.Hint, "miracledb check") {
		t.Errorf("a backup over the damage: %v", err)
	}
	fixture.WantAnswer(t, s, "", "GET /v1/health", "", 200, `the log is damaged in partition 0 of topic \"t\": segment `)
	fixture.WantAnswer(t, s, "", "GET /v1/health", "", 200, "miracledb log check")

	nodetest.Exec(t, s.Connect(t), "DROP TABLE t")
	if _, answer := fixture.Request(t, s, "", "GET", "/v1/health", ""); strings.Contains(answer, "damaged") {
		t.Errorf("the alarm outlives the topic: %s", answer)
	}
	if err := errors.Join(s.Runner.Checkpoint(t.Context()), s.Log.(*broker.Broker).Checkpoint(t.Context())); err != nil {
		t.Fatal(err)
	}
	fixture.BackUp(t, s, fixture.NewRepo(t))
}

func TestDamagedStoreRaisesAlarm(t *testing.T) {
	t.Parallel()
	const sums = "SELECT sum(length(v)) FROM t; SELECT sum(length(v)) FROM copied"
	for _, tc := range []struct{ folder, suffix, route string }{
		{"tables", ".sst", "row"}, {"views", ".sst", "row"}, {"columnar", ".parquet", "analytic"}, {"circuits", ".circuit", ""},
	} {
		t.Run(tc.folder, func(t *testing.T) {
			s := nodetest.Start(t)
			nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY, v text); CREATE MATERIALIZED VIEW copied AS SELECT v, count(*) FROM t GROUP BY v",
				"INSERT INTO t SELECT i, md5(i::text) FROM generate_series(1, 5000) i", "TABLE copied")
			s.Stop(t)
			flipByte(t, filepath.Join(s.Data, tc.folder), tc.suffix)
			p := nodetest.StartProcess(t, s.Data)
			if tc.route != "" {
				wantDamage(t, p.Connect(t), "SET miracledb.route = "+tc.route+"; "+sums, tc.folder)
			}
			fixture.WantAnswer(t, &nodetest.Server{HTTP: p.HTTP}, "", "GET /v1/health", "", 200, "the store "+tc.folder+" is damaged")
			p.Kill()
			if err := os.RemoveAll(filepath.Join(s.Data, tc.folder)); err != nil {
				t.Fatal(err)
			}
			s = nodetest.StartOn(t, s.Data)
			fixture.WantOutcomes(t, s.Connect(t), sums, "160000\n160000")
			fixture.WantAnswer(t, s, "", "GET /v1/health", "", 200, `"ready":true`)
		})
	}
}

func wantDamage(t *testing.T, c *pgx.Conn, query, folder string) {
	t.Helper()
	_, err := nodetest.TextErr(t.Context(), c, query)
	if e := new(pgconn.PgError); !errors.As(err, &e) || e.Code != "XX001" || !strings.Contains(e.Hint, "Restore a backup") || !strings.Contains(e.Hint, folder) {
		t.Errorf("%s: %s", query, fixture.ErrorText(err))
	}
}

func TestFullDiskDuringIndexFillAndSpill(t *testing.T) {
	t.Parallel()
	disk := fixture.MountSmallDisk(t)
	config := disk.Config()
	config.Spill = node.Spill{Transaction: 64 * limit.KiB, Batch: 64 * limit.KiB}
	config.Memory = node.LeastMemory // the index must not fit into the memtables
	s := nodetest.StartWith(t, config)
	c, other := s.Connect(t), s.Connect(t)
	const load = "INSERT INTO big SELECT i, repeat(md5(i::text), 3) FROM generate_series(1, 100000) i"
	nodetest.Exec(t, c, "CREATE TABLE big (id int PRIMARY KEY, v text)", "CREATE TABLE events (n int) WITH (append_only)", load, "CHECKPOINT", "BEGIN")
	fixture.AwaitBallast(t, s.Data)
	empty := disk.Fill(t, 0)
	fixture.WantOutcomes(t, c, "UPDATE big SET v = v || '!'", "53100", "ROLLBACK", "", "BEGIN", "", "CREATE INDEX ON big (v)", "53100", "ROLLBACK", "")
	empty()
	until(t, "writes go on", func() bool { return fixture.Outcome(t, c, "UPDATE big SET v = 'y' WHERE id = 1") == "" })

	// The log's reserve leaves room for the commit, and none for the entries. Beside a new type, they are written after the commit.
	empty = disk.Fill(t, 18*limit.MiB)
	defer empty()
	outcome := make(chan error, 1)
	go func() {
		_, err := c.Exec(t.Context(), "CREATE TYPE e AS ENUM (); CREATE INDEX ON big ((v || encode(sha512(v::bytea), 'hex') || encode(sha384(v::bytea), 'hex')))")
		outcome <- err
	}()
	nodetest.Eventually(t, other, "SELECT count(*) FROM pg_stat_progress_create_index", "1")
	until(t, "the cancel request has ended the wait", func() bool {
		_ = c.PgConn().CancelRequest(t.Context())
		return len(outcome) > 0
	})
	if err := <-outcome; err == nil || !strings.Contains(err.Error(), "while the disk is full") {
		t.Errorf("the canceled CREATE INDEX: %v", err)
	}
	fixture.WantOutcomes(t, other, "SET statement_timeout = '1min'", "", "TABLE events", "", "SELECT v FROM big WHERE id = 1", "y",
		"SELECT id FROM big WHERE v || encode(sha512(v::bytea), 'hex') || encode(sha384(v::bytea), 'hex') = 'y'", "53100")
	empty()
	until(t, "writes go on", func() bool { return fixture.Outcome(t, other, "DELETE FROM big WHERE id = 1") == "" })
	nodetest.Expect(t, other, "SELECT count(*), (SELECT count(*) FROM pg_indexes WHERE tablename = 'big') FROM big", "99999|2")
}

// A backfill that finds no space fails, and leaves the other views readable.
func TestFullDiskDuringBackfill(t *testing.T) {
	t.Parallel()
	disk := fixture.MountSmallDisk(t)
	config := disk.Config()
	config.Memory = node.LeastMemory
	s := nodetest.StartWith(t, config)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t SELECT generate_series(1, 30000)",
		"CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM t", "CHECKPOINT", "SET statement_timeout = '1min'")
	fixture.AwaitBallast(t, s.Data)
	const create = "CREATE MATERIALIZED VIEW wide AS SELECT id, repeat(md5(id::text), 40) FROM t"
	empty := disk.Fill(t, 0)
	defer empty()
	fixture.WantOutcomes(t, c, create, "53100", "TABLE counted", "30000")
	empty()
	until(t, "writes go on", func() bool { return fixture.Outcome(t, c, "DELETE FROM t WHERE id > 100") == "" })
	fixture.WantOutcomes(t, c, create, "", "SELECT count(*) FROM wide", "100", "TABLE counted", "100")
}

// The index of a Kafka cluster's commits opens before the stores do, and must not be the first to meet a full disk.
func TestStartOverKafkaOnAFullDisk(t *testing.T) {
	t.Parallel()
	disk := fixture.MountSmallDisk(t)
	disk.Fill(t, 512*limit.KiB)
	silentBroker, err := net.Listen("tcp", "127.0.0.1:0")
	fixture.MustSucceed(t, err)
	defer silentBroker.Close()
	config := disk.Config()
	config.Brokers, config.PG.HostPort, config.HTTP.HostPort = []string{silentBroker.Addr().String()}, "127.0.0.1:0", "127.0.0.1:0"
	if err := fixture.OpenAndClose(config); err == nil || !strings.Contains(err.Error(), "the disk is full") {
		t.Errorf("the start: %v", err)
	}
}
