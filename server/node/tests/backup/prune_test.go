package backup_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/views/catalog"
)

// Earlier versions of existing relations have used the objects that are named "needed". Streams keep their records, so a replay must
// still judge them as before.
func TestDroppedDefinitionsLeaveTheCatalog(t *testing.T) {
	t.Parallel()
	s := startArchiving(t, "", "", fixture.WithBriefHistory, fixture.WithBriefLog)
	c := s.Connect(t)
	nodetest.Exec(t, c, fixture.ReadsLatest, "CREATE SCHEMA needed_schema",
		`CREATE FUNCTION needed_schema."Needed inner"(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT $1'`,
		"CREATE FUNCTION needed_outer(int) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN\nneeded_schema.\"Needed inner\"($1) > 0; END'",
		"CREATE TYPE needed_enum AS ENUM ('a')",
		"CREATE TABLE s (n int CONSTRAINT positive CHECK (needed_outer(n)), e needed_enum[]) WITH (append_only)",
		"CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM s WHERE n::text <> 'unneeded'")
	fixture.ProduceValues(t, s.Kafka, "s", `{"n": 1, "e": ["a"]}`, `{"n": -1}`, `{"n": 2, "e": ["b"]}`)
	nodetest.Exec(t, c, "ALTER TABLE s DROP CONSTRAINT positive", "ALTER TABLE s DROP COLUMN e", "DROP TYPE needed_enum", "DROP FUNCTION needed_outer",
		"DROP SCHEMA needed_schema CASCADE", "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT count(*), sum(n) FROM s",
		"CREATE TABLE again (unneeded serial PRIMARY KEY)", "INSERT INTO again DEFAULT VALUES", "CREATE PUBLICATION unneeded FOR TABLE again",
		"DROP PUBLICATION unneeded", "DROP TABLE again", "CREATE TABLE again (id int PRIMARY KEY)")
	describe := func(s *nodetest.Server) string {
		again, _ := s.Catalog.Current().Lookup("public", "again")
		v, _ := s.Catalog.Current().Lookup("public", "v")
		return fmt.Sprint(s.Catalog.Redefined([]*catalog.Relation{again}, nil, nil), s.Catalog.Vacated(v), s.Catalog.Reshaped(v))
	}
	before := describe(s)
	fixture.AwaitCompacted(t, s, "unneeded")
	nodetest.Exec(t, c, "CREATE VIEW unneeded AS SELECT 1", "DROP VIEW unneeded")
	fixture.AwaitCompacted(t, s, "unneeded") // A second prune replaces the first.
	next := s.Catalog.Current().NextID()
	check := func(s *nodetest.Server) {
		t.Helper()
		fixture.WantRows(t, s.Connect(t), "SELECT *, (SELECT count(*) FROM s__rejected) FROM v", "1|1|2")
		if got := s.Catalog.Current().NextID(); got != next || describe(s) != before {
			t.Errorf("the next id is %d, and the names changed at %s; want %d and %s", got, describe(s), next, before)
		}
		s.Stop(t)
	}
	repo := fixture.NewRepo(t)
	fixture.BackUp(t, s, repo)
	check(s)
	check(nodetest.StartOn(t, s.Data))
	check(restoreTarget(t, repo, backup.Target{Latest: true}))
	for _, lost := range []string{"circuits", "tables", "[ctv]*"} {
		check(nodetest.StartOn(t, fixture.CopyWithout(t, s.Data, lost)))
	}
}

func TestRestoreHasWhatWasPrunedLater(t *testing.T) {
	t.Parallel()
	live := func(t *testing.T, s *nodetest.Server) backup.Target {
		nodetest.Exec(t, s.Connect(t), "CREATE VIEW gone AS SELECT 7", "SELECT create_restore_point('alive')", "DROP VIEW gone")
		return backup.Target{Point: "alive"}
	}
	t.Run("from a first backup of a whole log", func(t *testing.T) {
		s, repo := startArchiving(t, "", "", fixture.WithBriefHistory), fixture.NewRepo(t)
		target := live(t, s)
		fixture.AwaitPruned(t, s, "gone")
		fixture.BackUp(t, s, repo)
		fixture.WantRows(t, restoreTarget(t, repo, target).Connect(t), "TABLE gone", "7")
	})
	t.Run("not from a first backup of a cut log", func(t *testing.T) {
		s, repo := startArchiving(t, "", "", fixture.WithBriefHistory, fixture.WithBriefLog), fixture.NewRepo(t)
		c := s.Connect(t)
		nodetest.Exec(t, c, "CREATE VIEW gone AS SELECT 7")
		target := backup.Target{Time: time.Now()} // A restore point would be cut too.
		nodetest.Exec(t, c, "DROP VIEW gone")
		fixture.AwaitCompacted(t, s, "gone")
		fixture.BackUp(t, s, repo)
		_, err := node.Restore(t.Context(), backup.RestoreOptions{Store: repo, Data: t.TempDir(), Target: target})
		if !strings.Contains(fixture.ErrorText(err), "records of __catalog") {
			t.Errorf("a restore to a time whose definitions are gone: %v", err)
		}
	})
	t.Run("from an archive", func(t *testing.T) {
		url := filepath.Join(t.TempDir(), "repo")
		s := startArchiving(t, "", url, fixture.WithBriefHistory, fixture.WithBriefLog, func(c *node.Config) { c.Archive.SnapshotEvery = 300 * time.Millisecond })
		target := live(t, s)
		fixture.AwaitCompacted(t, s, "gone")
		s.Stop(t)
		fixture.WantRows(t, restoreTarget(t, openRepo(t, url, nil), target).Connect(t), "TABLE gone", "7")
	})
}

// The log has given up the hold of a repository, and then the record that drops a topic of its last backup.
func TestBackupContinuesAfterADropThatWasPruned(t *testing.T) {
	t.Parallel()
	s, repo := startArchiving(t, "", "", fixture.WithBriefHistory, fixture.WithBriefLog), fixture.NewRepo(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE gone (id int PRIMARY KEY)", "INSERT INTO gone VALUES (1)", "CREATE TABLE kept AS SELECT 1")
	fixture.BackUp(t, s, repo)
	fixture.MustSucceed(t, s.Log.(releaser).Release(t.Context(), repo.URL()))
	nodetest.Exec(t, c, "DROP TABLE gone")
	fixture.AwaitCompacted(t, s, "gone")
	m := fixture.BackUp(t, s, repo)
	if !slices.ContainsFunc(m.Topics, func(topic backup.Topic) bool { return topic.Name == "gone" && topic.Dropped != nil }) {
		t.Errorf("the backup does not know of the drop: %+v", m.Topics)
	}
}

type releaser interface {
	Release(ctx context.Context, repository string) error
}

// The catalog has forgotten that the name was in use, but a reader of the old stream must not continue in the new one.
func TestTokenOfAPrunedRelationIsRefused(t *testing.T) {
	t.Parallel()
	s := startArchiving(t, "", "", fixture.WithBriefHistory)
	c := s.Connect(t)
	const create = "CREATE TABLE gone (n int) WITH (append_only); INSERT INTO gone VALUES (1)"
	nodetest.Exec(t, c, create)
	old, _ := s.Catalog.Current().Lookup("public", "gone")
	token := s.Log.End()
	subscriber := nodetest.Subscribe(t, s.HTTP, "gone")
	subscriber.Await(t, s.HTTP)
	subscriber.MoveTo(s.HTTP + "/v1/absent")
	nodetest.Exec(t, c, "DROP TABLE gone")
	fixture.AwaitPruned(t, s, "gone")
	nodetest.Exec(t, c, create)
	if !s.Catalog.Current().IsPruned(old) {
		t.Error("a plan over the old stream would pass for current")
	}
	_, err := nodetest.TextErr(t.Context(), c, fmt.Sprintf("SELECT * FROM changes('gone', '%v')", token))
	if !strings.Contains(fixture.ErrorText(err), "was dropped") {
		t.Errorf("changes since the old token: %v", err)
	}
	subscriber.MoveTo(s.HTTP)
	nodetest.Until(t, "the subscriber's second snapshot", func() bool {
		_, snapshots := subscriber.Rows()
		return snapshots == 2
	})
}

func TestRejectedRecordsOfATableLeaveWithItsLog(t *testing.T) {
	t.Parallel()
	s := startArchiving(t, "", "", fixture.WithBriefLog)
	c := s.Connect(t)
	nodetest.Exec(t, c, fixture.ReadsLatest, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE s (id int) WITH (append_only)")
	fixture.MustSucceed(t, s.Log.Pin("test", s.Log.End()))
	for _, topic := range []string{"t", "s"} {
		fixture.ProduceValues(t, s.Kafka, topic, "bad", `{"id": 1}`)
	}
	const counts = "SELECT count(*), (SELECT count(*) FROM s__rejected), (TABLE t) FROM t__rejected"
	time.Sleep(1500 * time.Millisecond) // The pin holds the log through a step of the expiry.
	fixture.WantRows(t, c, counts, "1|1|1")
	s.Log.Unpin("test")
	nodetest.Until(t, "the table's rejected record to expire", func() bool {
		nodetest.Exec(t, c, "UPDATE t SET id = 1")
		fixture.MustSucceed(t, s.Runner.Checkpoint(t.Context()))
		return nodetest.Text(t, c, counts) == "0|1|1"
	})
}
