package views_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// The finer tiers lose their old buckets, and the coarsest stays exact, also for rows that come after their bucket has expired.
func TestTiersExpire(t *testing.T) {
	t.Parallel()
	dir, now := t.TempDir(), clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, dir, now)
	nodetest.Exec(t, c, "CREATE TABLE r (id int PRIMARY KEY, k int, ts timestamptz, v int)", "CREATE TABLE ever (LIKE r)",
		"CREATE TABLE s (LIKE r) WITH (append_only, retention = '10 s')")
	sources := map[string]string{"r": "r", "s": "ever"}
	for raw := range sources {
		createTiers(t, c, raw)
		nodetest.Exec(t, c, "ALTER MATERIALIZED VIEW "+raw+"_1s SET (retention = '30 s')", "ALTER MATERIALIZED VIEW "+raw+"_1m SET (retention = '1 min')",
			"CREATE MATERIALIZED VIEW "+raw+"_copy AS TABLE "+raw+"_1s")
	}
	r := &readings{Rand: rand.New(rand.NewPCG(9, 10)), seconds: 200}
	for step := range 30 {
		now.Advance(time.Duration(r.IntN(20)) * time.Second)
		r.from = now.Now().Add(-150 * time.Second)
		rows := r.values()
		nodetest.Exec(t, c, r.change("r"), "INSERT INTO s "+rows, "INSERT INTO ever "+rows)
		if step == 15 {
			nodetest.Exec(t, c, "ALTER TABLE s RENAME TO renamed", "ALTER TABLE renamed RENAME TO s")
			nodetest.Exec(t, c, "DROP MATERIALIZED VIEW r_1h", "CREATE MATERIALIZED VIEW r_1h AS "+tierQuery("r_1m", "1 h", "k / 2", false))
			s.Stop(t)
			s, c = fixture.StartAt(t, dir, now)
		}
		for raw, all := range sources {
			since := func(age, width time.Duration) string {
				return all + " WHERE ts IS NULL OR ts >= " + fixture.Timestamptz(now.Now().Add(-age).Truncate(width))
			}
			wantSame(t, c, "TABLE "+raw+"_1s", tierOracle(since(30*time.Second, time.Second), "1 s", "k"))
			wantSame(t, c, "TABLE "+raw+"_copy", "TABLE "+raw+"_1s")
			wantSame(t, c, "TABLE "+raw+"_1m", tierOracle(since(time.Minute, time.Minute), "1 min", "k"))
			wantSame(t, c, "TABLE "+raw+"_1h", tierOracle(all, "1 h", "k / 2"))
		}
	}
	now.Advance(time.Hour)
	nodetest.Eventually(t, c, "SELECT (SELECT count(*) FROM s), (SELECT count(ts) FROM s_1s), (SELECT count(ts) FROM r_1m)", "0|0|0")
	nodetest.Eventually(t, c, "SELECT bool_and(state_entries = rows), count(warning) FROM miracledb_views WHERE name IN ('s_1s', 's_1m')", "t|0")
	wantSame(t, c, "TABLE s_1h", tierOracle("ever", "1 h", "k / 2"))
	wantStates(t, c, map[string]string{
		"SELECT verify_view('s_1s')": "55000",
		"CREATE OR REPLACE MATERIALIZED VIEW s_1h AS " + tierQuery("s_1m", "2 h", "k", false): "55000",
		"CREATE OR REPLACE MATERIALIZED VIEW r_1s AS " + tierQuery("r", "2 s", "k", true):     "2BP01",
		"ALTER TABLE s SET (retention = '0')":                                                 "22023",
	})
}

func TestStreamsExpireByArrival(t *testing.T) {
	t.Parallel()
	dir, now := t.TempDir(), clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, dir, now)
	nodetest.Exec(t, c, "CREATE TABLE s (minute int) WITH (append_only)", "CREATE MATERIALIZED VIEW n AS SELECT count(*) FROM s")
	for minute := range 10 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO s SELECT %d FROM generate_series(1, 1000)", minute), "TABLE n")
		if now.Advance(time.Minute); minute%4 == 3 {
			s.Stop(t)
			s, c = fixture.StartAt(t, dir, now)
		}
	}
	nodetest.Exec(t, c, "ALTER TABLE s SET (retention = '450 s')")
	if topic, _ := s.Log.Topic("s"); topic.Config["retention.ms"] != "450000" {
		t.Errorf("the topic has %v", topic.Config)
	}
	nodetest.Eventually(t, c, "SELECT min(minute), count(*) FROM s", "3|7000")
	s.Stop(t)
	now.Advance(2 * time.Minute)
	s, c = fixture.StartAt(t, dir, now)
	nodetest.Eventually(t, c, "SELECT min(minute), count(*) FROM s", "5|5000")
	topic, _ := s.Log.Topic("s")
	if err := s.Database().AlterTopic(t.Context(), topic, func(t *log.Topic) error { t.Config = map[string]string{"retention.ms": "1000"}; return nil }); err != nil {
		t.Fatal(err)
	}
	now.Advance(time.Second)
	nodetest.Eventually(t, c, "SELECT count(*), (TABLE n) FROM s", "0|10000")
	s.Stop(t)
	if files, _ := filepath.Glob(filepath.Join(dir, "columnar", "segments", "*")); len(files) > 0 {
		t.Errorf("expired rows are still on the disk: %v", files)
	}
}

// outlived gives a server whose tiers stand on rows that have left stream and log. The table ever has those rows.
func outlived(t *testing.T, now *clock.Manual, r *readings) *nodetest.Server {
	s, c := fixture.StartAt(t, t.TempDir(), now)
	nodetest.Exec(t, c, "CREATE TABLE ever (id int PRIMARY KEY, k int, ts timestamptz, v int)", "CREATE TABLE s (LIKE ever) WITH (append_only, retention = '1 day')")
	createTiers(t, c, "s")
	nodetest.Exec(t, c, r.insert("ever"), r.insert("ever"), "INSERT INTO s TABLE ever", "TABLE s_1h")
	s.Stop(t)
	now.Advance(48 * time.Hour)
	s, c = fixture.StartAt(t, s.Data, now)
	nodetest.Eventually(t, c, "SELECT count(*) FROM s", "0")
	topic, _ := s.Log.Topic("s")
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if b, _ := s.Log.Bounds(log.Partition{Topic: topic.ID}); b.Start == b.End {
			return s
		} else if time.Now().After(deadline) {
			t.Fatalf("the log keeps %+v", b)
		}
	}
}

func TestBackupsCarryTiers(t *testing.T) {
	t.Parallel()
	now, r := clock.NewManual(fixture.NextHour()), &readings{Rand: rand.New(rand.NewPCG(11, 12)), from: newYear, seconds: 100}
	s := fixture.Purge(t, outlived(t, now, r), now)
	more := func(s *nodetest.Server) {
		rows, c := r.values(), s.Connect(t)
		nodetest.Exec(t, c, "INSERT INTO s "+rows, "INSERT INTO ever "+rows)
		wantSame(t, c, "TABLE s_1h", tierOracle("ever", "1 h", "k / 2"))
	}
	running, stopped := t.TempDir(), t.TempDir()
	answer, err := http.Post("http://"+s.HTTP+"/v1/backups", "application/json", strings.NewReader(`{"repo": "file://`+running+`"}`))
	if err != nil {
		t.Fatal(err)
	}
	if body, _ := io.ReadAll(answer.Body); answer.Body.Close() != nil || !strings.Contains(string(body), `"backup"`) {
		t.Fatalf("%s", body)
	}
	more(s)
	s.Stop(t)
	for _, repo := range []string{running, stopped} { // the first goes on from the running server's backup
		store := backup.NewDirectory(vfs.Default, repo)
		if _, err := node.BackupStopped(t.Context(), s.Data, backup.CreateOptions{Store: store}); err != nil {
			t.Fatal(err)
		}
		if _, err := backup.Prune(t.Context(), backup.PruneOptions{Store: store, Keep: 1}); err != nil {
			t.Fatal(err)
		}
		if report, err := node.Verify(t.Context(), store, backup.Sandbox, nil); err != nil || len(report.Faults)+report.Unused > 0 {
			t.Fatal(report, err)
		}
		o := backup.RestoreOptions{Store: store, Data: t.TempDir(), Target: backup.Target{Time: now.Now().Add(-time.Hour)}}
		if _, err := node.Restore(t.Context(), o); !errs.Is(err, errs.NotFound) || !strings.Contains(err.Error(), "had expired") {
			t.Fatalf("a restore to before the snapshot: %v", err)
		}
		o.Target = backup.Target{Latest: true}
		if _, err := node.Restore(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		restored, _ := fixture.StartAt(t, o.Data, now)
		more(restored)
	}
}

func TestATierWithoutItsCheckpointKeepsItsRows(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s := outlived(t, now, &readings{Rand: rand.New(rand.NewPCG(13, 14)), from: newYear, seconds: 100})
	s.Stop(t)
	files, _ := filepath.Glob(filepath.Join(s.Data, "circuits", "*", "*.circuit"))
	for _, file := range files {
		if err := os.Truncate(file, 20); err != nil {
			t.Fatal(err)
		}
	}
	_, c := fixture.StartAt(t, s.Data, now)
	wantSame(t, c, "TABLE s_1s", tierOracle("ever", "1 s", "k"))
	wantSame(t, c, "TABLE s_1h", tierOracle("ever", "1 h", "k / 2"))
	nodetest.Eventually(t, c, "SELECT count(*) FROM miracledb_views WHERE state <> 'live'", "0")
}
