package node_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/runner"
)

// copyWithout copies a data directory but for the files that match a pattern.
func copyWithout(t *testing.T, data, pattern string) string {
	dir := filepath.Join(t.TempDir(), "data")
	err := os.CopyFS(dir, os.DirFS(data))
	names, _ := filepath.Glob(filepath.Join(dir, pattern))
	for _, name := range names {
		err = errors.Join(err, os.RemoveAll(name))
	}
	if err != nil || len(names) == 0 {
		t.Fatalf("removing %s: %v, %v", pattern, names, err)
	}
	return dir
}

func openError(config node.Config) error {
	config.PG, config.HTTP = anyPort, anyPort
	n, err := node.Open(config, slog.New(slog.DiscardHandler))
	if err == nil {
		return n.Close()
	}
	return err
}

// Whichever store is missing, views keep what has expired from their stream, and the stream does not get it back.
func TestMissingStoreAfterExpiry(t *testing.T) {
	now := clock.NewManual(nextHour())
	s, c := startAt(t, "", now)
	nodetest.Exec(t, c, "CREATE TABLE r (ts timestamptz, v int) WITH (append_only, retention = '1 minute')",
		"CREATE MATERIALIZED VIEW tier AS SELECT time_bucket('1 hour', ts), sum(v) FROM r GROUP BY 1", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM r")
	backUp(t, s, newRepo(t)) // its hold keeps the records
	nodetest.Exec(t, c, "INSERT INTO r SELECT "+literal(now.Now())+", generate_series(1, 2)")
	now.Advance(10 * time.Minute)
	const query, want = "SELECT (SELECT count(*) FROM r), (SELECT sum FROM tier), (TABLE total), (SELECT count(*) FROM miracledb_views WHERE state = 'live')", "0|3|2|2"
	nodetest.Eventually(t, c, query, want)
	s.Stop(t)
	for _, folder := range []string{"tables", "views", "columnar", "circuits"} {
		t.Run(folder, func(t *testing.T) {
			_, c := startAt(t, copyWithout(t, s.Data, folder), now)
			nodetest.Eventually(t, c, query, want)
		})
	}
}

func TestStoreWithoutAFileNamesTheRemedy(t *testing.T) {
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t AS SELECT 1")
	s.Stop(t)
	for _, pattern := range []string{"tables/*.sst", "views/MANIFEST-*"} {
		err := openError(node.Config{Data: copyWithout(t, s.Data, pattern)})
		if e, ok := errors.AsType[*errs.Error](err); !ok || !strings.Contains(e.Hint, "remove the folder") {
			t.Errorf("without %s: %v", pattern, err)
		}
	}
}

func TestNoStoreIsRebuiltFromACutKafkaTopic(t *testing.T) {
	brokers, dir := kafkatest.Borrow(t).Brokers[0], filepath.Join(t.TempDir(), "data")
	p := nodetest.StartProcess(t, dir, brokers)
	if _, err := p.Connect(t).Exec(t.Context(), "CREATE TABLE y (id int PRIMARY KEY) WITH (topic = '_schemas.other')"); err == nil {
		t.Error("a table has taken the registry's topic of another database")
	}
	nodetest.Exec(t, p.Connect(t), "CREATE TABLE cut (n int) WITH (append_only)", "INSERT INTO cut VALUES (1), (2)", "INSERT INTO cut VALUES (3)")
	p.Kill()
	k, err := kgo.NewClient(kgo.SeedBrokers(brokers))
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	var to kadm.Offsets
	to.AddOffset("cut", 0, 2, -1)
	if r, err := kadm.NewClient(k).DeleteRecords(t.Context(), to); err != nil || r.Error() != nil {
		t.Fatal(r, err)
	}
	if err := openError(node.Config{Data: filepath.Join(t.TempDir(), "new"), Brokers: []string{brokers}}); !errors.Is(err, runner.ErrIncompleteLog) {
		t.Errorf("a new data directory: %v", err)
	}
}
