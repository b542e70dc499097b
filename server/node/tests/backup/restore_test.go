package backup_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/server/runner"
)

// mark returns a time between what has happened and what follows.
func mark(now *clock.Manual) time.Time {
	now.Advance(time.Second)
	defer now.Advance(time.Second)
	return now.Now()
}

func startOfTopic(s *nodetest.Server, name string) int64 {
	topic, _ := s.Log.Topic(name)
	b, _ := s.Log.Bounds(log.Partition{Topic: topic.ID})
	return b.Start
}

func TestRestoreRefusesWhatTheRepositoryLacks(t *testing.T) {
	t.Parallel()
	now, repo := clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	s, c := fixture.StartAt(t, "", now)
	nodetest.Exec(t, c, "CREATE TABLE kept (id int PRIMARY KEY)", "INSERT INTO kept VALUES (1)")
	early := mark(now)
	nodetest.Exec(t, c, "CREATE TABLE gone (id int PRIMARY KEY)", "INSERT INTO gone VALUES (1)")
	during := mark(now)
	nodetest.Exec(t, c, "DROP TABLE gone", "INSERT INTO kept VALUES (2)")
	after := mark(now)
	s = fixture.Purge(t, s, now)
	fixture.BackUp(t, s, repo)
	_, err := fixture.RestoreTo(t, repo, during)
	if !errs.Is(err, errs.NotFound) || !strings.Contains(err.Error(), "records of gone") || !strings.Contains(err.Error(), "can restore 2") {
		t.Errorf("a restore to before the drop: %v", err)
	}
	for at, want := range map[time.Time]string{early: "1", after: "2"} {
		_, c = fixture.StartAt(t, fixture.MustRestore(t, repo, at), now)
		fixture.WantRows(t, c, "SELECT count(*) FROM kept", want)
	}
	o := backup.RestoreOptions{Store: repo, Data: t.TempDir(), Target: backup.Target{Time: during}, AllowIncomplete: true}
	if r, err := node.Restore(t.Context(), o); err != nil || !r.Incomplete || len(r.Warnings) == 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	_, c = fixture.StartAt(t, o.Data, now)
	fixture.WantRows(t, c, "SELECT count(*), (SELECT count(*) FROM gone) FROM kept", "1|0")
}

func TestTimelines(t *testing.T) {
	t.Parallel()
	now, repo := clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	rows := func(at time.Time, want string) {
		t.Helper()
		s, c := fixture.StartAt(t, fixture.MustRestore(t, repo, at), now)
		fixture.WantRows(t, c, "SELECT string_agg(v, ' ' ORDER BY v) FROM t", want)
		s.Stop(t)
	}
	original, c := fixture.StartAt(t, "", now)
	nodetest.Exec(t, c, "CREATE TABLE t (v text)", "INSERT INTO t VALUES ('a')")
	early := mark(now)
	nodetest.Exec(t, c, "INSERT INTO t VALUES ('b')")
	late := mark(now)
	fixture.BackUp(t, original, repo)
	unknown := mark(now)
	second, d := fixture.StartAt(t, fixture.MustRestore(t, repo, early), now)
	nodetest.Exec(t, d, "INSERT INTO t VALUES ('copy')")
	beside := mark(now)
	fixture.BackUp(t, second, repo)
	rows(time.Time{}, "a copy") // nothing says that the original lives
	rows(late, "a b")
	if _, err := fixture.RestoreTo(t, repo, unknown); !errs.Is(err, errs.NotFound) {
		t.Errorf("a time that no backup has: %v", err)
	}
	mark(now)
	fixture.BackUp(t, original, repo)
	rows(time.Time{}, "a b")
	rows(beside, "a b")
	mark(now)
	fixture.BackUp(t, second, repo)
	for _, at := range []time.Time{{}, beside} {
		if _, err := fixture.RestoreTo(t, repo, at); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "the original") {
			t.Errorf("two servers side by side, at %v: %v", at, err)
		}
	}
	rows(early, "a")
}

func TestAPausedCopyIsNotPreferredAndSendsNothing(t *testing.T) {
	t.Parallel()
	now, repo := clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	s, c := fixture.StartAt(t, "", now)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'sent')")
	first := fixture.BackUp(t, s, repo)
	o := backup.RestoreOptions{Store: repo, Data: t.TempDir(), Target: backup.Target{Latest: true}, Rehearsal: true}
	if _, err := node.Restore(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	mark(now)
	paused, d := fixture.StartAt(t, o.Data, now)
	nodetest.Exec(t, d, "INSERT INTO t VALUES (1)")
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)")
	nodetest.Eventually(t, c, "SELECT count(*) FROM sent", "1")
	fixture.WantRows(t, d, "SELECT count(*) FROM sent", "0")
	nodetest.Refused(t, d, "CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1 port=1' PUBLICATION p", "55000")
	nodetest.Exec(t, d, "CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1 port=1' PUBLICATION p WITH (connect = false)", "ALTER SUBSCRIPTION s ENABLE")
	for _, connects := range []string{"DROP SUBSCRIPTION s", "ALTER SUBSCRIPTION s REFRESH PUBLICATION", "ALTER SUBSCRIPTION s SET PUBLICATION q"} {
		nodetest.Refused(t, d, connects, "55000")
	}
	nodetest.Exec(t, d, "ALTER SUBSCRIPTION s DISABLE", "ALTER SUBSCRIPTION s SET (slot_name = NONE)", "DROP SUBSCRIPTION s")
	nodetest.Exec(t, d, "SET statement_timeout = '20s'")
	nodetest.Refused(t, d, "ALTER TABLE t ALTER id TYPE text", "55000") // it does not wait for the publication
	fixture.BackUp(t, paused, repo)
	o.Data, o.DryRun = t.TempDir(), true
	if r, err := node.Restore(t.Context(), o); err != nil || r.Backup != first.ID {
		t.Errorf("%+v, %v", r, err)
	}
}

// A copy whose operator has said nothing may be the real server, so a restore must not pass over its backups.
func TestACopyIsPausedUntilItTakesOver(t *testing.T) {
	t.Parallel()
	now, repo := clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	s, c := fixture.StartAt(t, "", now)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'sent')")
	fixture.BackUp(t, s, repo)
	s.Stop(t)
	o := backup.RestoreOptions{Store: repo, Data: t.TempDir(), Target: backup.Target{Latest: true}}
	if _, err := node.Restore(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	mark(now)
	paused, c := fixture.StartAt(t, o.Data, now)
	nodetest.Exec(t, c, "INSERT INTO t VALUES (1)")
	awaitAlarm(t, paused.HTTP, "is paused", true)
	nodetest.Refused(t, c, "CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1 port=1' PUBLICATION p", "55000")
	fixture.BackUp(t, paused, repo)
	fixture.WantRows(t, c, "SELECT count(*) FROM sent", "0")
	paused.Stop(t)

	_, c = fixture.StartAt(t, fixture.MustRestore(t, repo, time.Time{}), now)
	nodetest.Eventually(t, c, "SELECT _key FROM sent", "1")
}

func TestARestoreToThePastExpiresNothing(t *testing.T) {
	t.Parallel()
	now, repo := clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	s, c := fixture.StartAt(t, "", now)
	const all = "SELECT count(*), (SELECT count(*) FROM tier) FROM s"
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz) WITH (append_only, retention = '1 day')",
		"CREATE MATERIALIZED VIEW tier WITH (retention = '1 day') AS SELECT time_bucket('1 min', ts), count(*) FROM s GROUP BY 1")
	fixture.BackUp(t, s, repo)
	nodetest.Exec(t, c, "INSERT INTO s VALUES ("+fixture.Timestamptz(now.Now())+")")
	past := mark(now)
	now.Advance(72 * time.Hour)
	nodetest.Eventually(t, c, all, "0|0")
	fixture.BackUp(t, s, repo)
	s, _ = fixture.StartAt(t, fixture.MustRestore(t, repo, past), now)
	now.Advance(23 * time.Hour)
	s = fixture.Purge(t, s, now)
	c = s.Connect(t)
	if fixture.WantRows(t, c, all, "1|1"); startOfTopic(s, "s") != 0 {
		t.Error("the topic has lost its record")
	}
	now.Advance(2 * time.Hour)
	nodetest.Eventually(t, c, all, "0|0")
}

func TestViewsAsOfOnARestoredCopy(t *testing.T) {
	t.Parallel()
	repo, s := fixture.NewRepo(t), nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (n int)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t")
	var after []log.Position
	for range 130 {
		nodetest.Exec(t, c, "INSERT INTO t VALUES (1)")
		after = append(after, s.Log.End())
	}
	target := time.Now()
	nodetest.Exec(t, c, "DELETE FROM t")
	fixture.BackUp(t, s, repo)
	c = nodetest.StartOn(t, fixture.MustRestore(t, repo, target)).Connect(t)
	right := 0
	for i, at := range after {
		got, err := nodetest.TextErr(t.Context(), c, fmt.Sprintf("SET miracledb.as_of = '%v'; TABLE v", at))
		if err == nil && got == fmt.Sprint(i+1) {
			right++
		} else if err == nil || !strings.Contains(err.Error(), "72000") {
			t.Errorf("as of %v: %q, %v; want %d", at, got, err, i+1)
		}
	}
	if right < 100 {
		t.Errorf("only %d positions can be read", right)
	}
}

func TestTheSigningKeyIsRestored(t *testing.T) {
	t.Parallel()
	now, repo := clock.NewManual(fixture.NextHour()), fixture.NewRepo(t)
	s, c := fixture.StartAt(t, "", now)
	nodetest.Exec(t, c, "CREATE TABLE t (n int)", "INSERT INTO t VALUES (1)")
	fixture.BackUp(t, s, repo)
	key := filepath.Join("features", "zk", "key.pem")
	if err := errors.Join(os.MkdirAll(filepath.Join(s.Data, "features", "zk"), 0o700), os.WriteFile(filepath.Join(s.Data, key), []byte("key"), 0o600)); err != nil {
		t.Fatal(err)
	}
	between := mark(now)
	nodetest.Exec(t, c, "INSERT INTO t VALUES (2)")
	fixture.BackUp(t, s, repo)
	for _, at := range []time.Time{between, {}} {
		if got, err := os.ReadFile(filepath.Join(fixture.MustRestore(t, repo, at), key)); string(got) != "key" {
			t.Errorf("at %v: %q, %v", at, got, err)
		}
	}
}

func TestBackupsShareUnchangedFiles(t *testing.T) {
	t.Parallel()
	repo, s := fixture.NewRepo(t), nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE big (id int PRIMARY KEY, v text)", "CREATE TABLE small (n int)",
		"INSERT INTO big SELECT i, md5(i::text) FROM generate_series(1, 20000) i")
	first := fixture.BackUp(t, s, repo)
	least := first.NewBytes
	for range 2 { // one of them may find the heap's file compacted
		nodetest.Exec(t, c, "INSERT INTO small VALUES (1)")
		least = min(least, fixture.BackUp(t, s, repo).NewBytes)
	}
	if least*20 > first.NewBytes {
		t.Errorf("a later backup wrote %d bytes, the first %d", least, first.NewBytes)
	}
	nodetest.Exec(t, c, "UPDATE big SET v = 'changed' WHERE id = 7") // a remembered digest must not survive this
	fixture.BackUp(t, s, repo)
	if r, err := node.Verify(t.Context(), repo, backup.Sandbox, nil); err != nil || len(r.Faults) > 0 || r.Compared != 4 {
		t.Errorf("%+v, %v", r, err)
	}
	blocks, _ := repo.List(t.Context(), "blocks/")
	for _, b := range blocks {
		_ = repo.Delete(t.Context(), b.Name)
		if _, err := s.Backup(t.Context(), backup.CreateOptions{Store: repo}); errs.Is(err, errs.Corrupt) {
			return
		}
	}
	t.Error("backups succeed although their blocks are missing")
}

func TestTheSandboxComparesDigests(t *testing.T) {
	t.Parallel()
	repo, s := fixture.NewRepo(t), nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (n int)", "INSERT INTO t VALUES (1)", "CREATE MATERIALIZED VIEW v AS TABLE t", "TABLE v")
	s.Stop(t)
	if _, err := node.BackupStopped(t.Context(), s.Data, backup.CreateOptions{Store: repo}); err != nil {
		t.Fatal(err)
	}
	if r, err := node.Verify(t.Context(), repo, backup.Sandbox, nil); err != nil || len(r.Faults) > 0 || r.Compared != 3 {
		t.Errorf("%+v, %v", r, err)
	}
	s = nodetest.StartOn(t, s.Data)
	table, _ := s.Catalog.Current().Lookup("public", "t")
	repo = fixture.NewRepo(t)
	_, err := backup.Create(t.Context(), backup.CreateOptions{Log: s.Log, Store: repo,
		Snapshot: func(ctx context.Context) (*backup.Image, error) {
			snapshot, err := s.Snapshot(ctx)
			return &snapshot.Image, err
		},
		Digest: func(_ context.Context, at log.Position) (log.Position, []backup.Digest, error) {
			return at, []backup.Digest{{ID: uint64(table.ID), Rows: 1, Hash: "another"}}, nil
		}})
	if err != nil {
		t.Fatal(err)
	}
	if r, err := node.Verify(t.Context(), repo, backup.Sandbox, nil); err != nil || len(r.Faults) != 1 || !strings.Contains(r.Faults[0].Error(), "has 1 rows") {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestStreamsKeepTheirLog(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	s, c := fixture.StartAt(t, "", now)
	for name, config := range map[string]map[string]string{"stated": {"retention.ms": "3600000"}, "raw": nil} {
		if _, err := s.Database().CreateTopic(t.Context(), name, 1, config); err != nil {
			t.Fatal(err)
		}
	}
	nodetest.Exec(t, c, "CREATE TABLE kept (n int) WITH (append_only)", "CREATE TABLE stated (n int) WITH (append_only)")
	for _, name := range []string{"kept", "stated", "raw"} {
		fixture.ProduceTo(t, s, "", func(p *kgo.Client) { fixture.Send(t, p, &kgo.Record{Topic: name, Value: []byte(`{"n": 1}`)}) })
	}
	nodetest.Eventually(t, c, "SELECT count(*) FROM stated", "1")
	now.Advance(30 * 24 * time.Hour)
	s = fixture.Purge(t, s, now)
	for name, want := range map[string]int64{"kept": 0, "stated": 1, "raw": 1} {
		if got := startOfTopic(s, name); got != want {
			t.Errorf("%s starts at %d, want %d", name, got, want)
		}
	}
}

func TestNoStoreIsRebuiltFromAnIncompleteLog(t *testing.T) {
	t.Parallel()
	produce := func(s *nodetest.Server, topic, value string) {
		fixture.ProduceTo(t, s, "", func(p *kgo.Client) { fixture.Send(t, p, &kgo.Record{Topic: topic, Value: []byte(value)}) })
	}
	const family = "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE t (n int REFERENCES parent); INSERT INTO parent VALUES (1)"
	for name, c := range map[string]struct {
		create, record, then string
		refused              []string
	}{
		"deleted":                 {"CREATE TABLE t (n int) WITH (append_only)", `{"n": 1}`, "", []string{"tables", "columnar"}},
		"deleted under a view":    {"CREATE TABLE t (n int) WITH (append_only); CREATE MATERIALIZED VIEW v AS TABLE t", `{"n": 1}`, "", []string{"columnar"}},
		"deleted under two views": {"CREATE TABLE t (n int) WITH (append_only); CREATE VIEW p AS TABLE t; CREATE MATERIALIZED VIEW v AS TABLE p", `{"n": 1}`, "", []string{"tables"}},
		"dropped parent":          {family, `{"n": 1}`, "DROP TABLE parent CASCADE", []string{"tables"}},
		"dropped parent and SQL":  {family + "; INSERT INTO t VALUES (1)", "", "DROP TABLE parent CASCADE", nil},
	} {
		t.Run(name, func(t *testing.T) {
			s, conn := fixture.StartAt(t, "", clock.System{})
			if nodetest.Exec(t, conn, c.create); c.record != "" {
				produce(s, "t", c.record)
			}
			nodetest.Eventually(t, conn, "SELECT count(*) FROM t", "1")
			if topic, _ := s.Log.Topic("t"); c.then != "" {
				nodetest.Exec(t, conn, c.then)
			} else if _, err := s.Log.(*broker.Broker).DeleteRecords(t.Context(), log.Partition{Topic: topic.ID}, -1); err != nil {
				t.Fatal(err)
			}
			s.ExemptFromReplay("t")
			s.Stop(t)
			if c.refused == nil {
				fixture.WantRows(t, nodetest.StartOn(t, fixture.CopyWithout(t, s.Data, "tables")).Connect(t), "SELECT count(*) FROM t", "1")
			}
			for _, folder := range []string{"views", "circuits"} {
				if strings.Contains(c.create, "VIEW") { // the column store has the stream's rows
					rebuilt := nodetest.StartOn(t, fixture.CopyWithout(t, s.Data, folder))
					rebuilt.ExemptFromReplay("t", "v")
					fixture.WantRows(t, rebuilt.Connect(t), "SELECT count(*) FROM v", "1")
				}
			}
			for _, folder := range c.refused {
				dir := fixture.CopyWithout(t, s.Data, folder)
				for range 2 {
					err := openError(node.Config{Data: dir})
					if e, ok := errors.AsType[*errs.Error](err); !ok || !errors.Is(err, runner.ErrIncompleteLog) || !strings.Contains(e.Hint, "restore a backup") {
						t.Fatalf("without %s: %v", folder, err)
					}
				}
				signal := filepath.Join(dir, "rebuild.signal")
				if err := os.WriteFile(signal, nil, 0o600); err != nil {
					t.Fatal(err)
				}
				for _, store := range []string{"tables", "views", "columnar", "circuits"} {
					_ = os.RemoveAll(filepath.Join(dir, store))
				}
				fixture.WantRows(t, nodetest.StartOn(t, dir).Connect(t), "SELECT count(*) FROM t", "0")
				if _, err := os.Stat(signal); err == nil {
					t.Error("the signal stays")
				}
			}
		})
	}
}

func TestFilesArePrivate(t *testing.T) {
	t.Parallel()
	syscall.Umask(0)
	root := t.TempDir()
	old := filepath.Join(root, "old")
	fixture.Unpack(t, "../upgrade/testdata/release-2026-12-21.tar.gz", old)
	repo := backup.NewDirectory(vfs.Default, filepath.Join(root, "repo"))
	s := nodetest.StartOn(t, old)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (n int)", "INSERT INTO t VALUES (1)")
	fixture.BackUp(t, s, repo)
	s.Stop(t)
	syscall.Umask(0)
	if _, err := node.Restore(t.Context(), backup.RestoreOptions{TakeOver: true, Store: repo, Data: filepath.Join(root, "copy"), Target: backup.Target{Latest: true}}); err != nil {
		t.Fatal(err)
	}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == root {
			return err
		}
		info, err := d.Info()
		if want := map[bool]fs.FileMode{true: 0o700, false: 0o600}[d.IsDir()]; err == nil && info.Mode().Perm() != want {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Without the event of a start, a replay would take the stop for silence, and drop the punctual events after it.
func TestNoFinalViewIsRebuiltWithoutTheTimeEvents(t *testing.T) {
	t.Parallel()
	s, c := fixture.StartAt(t, "", clock.System{})
	insert, point := "INSERT INTO t VALUES (now())", "SELECT create_restore_point('p')"
	loseTimeEvents := func() {
		topic, _ := s.Log.Topic(log.TimeTopic)
		_, err := s.Log.(*broker.Broker).DeleteRecords(t.Context(), log.Partition{Topic: topic.ID}, -1)
		fixture.MustSucceed(t, err)
		s.ExemptFromReplay("v")
		s = fixture.Purge(t, s, clock.System{})
		c = s.Connect(t)
	}
	loseTimeEvents()
	nodetest.Exec(t, c, "CREATE TABLE t (at timestamptz) WITH (append_only, event_time = 'at', watermark = '1 second')", "CREATE VIEW p AS TABLE t",
		"CREATE MATERIALIZED VIEW v WITH (emit = 'on_window_close') AS SELECT time_bucket('1 hour', at), count(*) FROM p GROUP BY 1", insert, point, insert)
	if err := runner.CheckRebuild(t.Context(), s.Log, time.Now()); err != nil {
		t.Fatalf("the lost events are older than the stream: %v", err)
	}
	loseTimeEvents()
	s.Stop(t)
	if err := openError(node.Config{Data: fixture.CopyWithout(t, s.Data, "views")}); !errors.Is(err, runner.ErrIncompleteLog) {
		t.Fatalf("a start without the views: %v", err)
	}
}
