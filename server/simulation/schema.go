package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node"
)

const (
	// watermark is that of the stream clicks. Its events are out of order by less.
	watermark = 5 * time.Second
	// retention is that of the stream readings.
	retention = 10 * time.Minute
	// topicRetention is the default of a topic.
	topicRetention = 7 * 24 * time.Hour
	// archiveDir and backupDir are repositories.
	archiveDir, backupDir = "/shared/archive", "/shared/backups"
	archiveEvery          = time.Second
)

const createVisits = "CREATE TABLE visits (id int) WITH (append_only, keep_topic)"

// schemaOf returns the statements that create the relations of a run.
func schemaOf(setup Operation) []string {
	partitions := max(1, setup.number("partitions"))
	visible := "team IN (SELECT team FROM members)"
	if setup.has("policy-function") {
		visible = "is_member(team)"
	}
	return []string{
		"CREATE TABLE accounts (id int PRIMARY KEY, team int, balance int, note text)",
		"CREATE TABLE members (team int PRIMARY KEY, ticket int)",
		"CREATE TABLE orders (id int PRIMARY KEY, code int UNIQUE)",
		"CREATE TABLE items (id int PRIMARY KEY, parent int REFERENCES orders ON DELETE CASCADE, ts timestamptz)",
		createVisits,
		"CREATE TABLE admissions (team int, ticket int) WITH (append_only)",
		fmt.Sprintf("CREATE TABLE clicks (id int, k int, v int, ts timestamptz) WITH (append_only, partitions = %d, event_time = 'ts', watermark = '%.0f seconds')",
			partitions, watermark.Seconds()),
		fmt.Sprintf("CREATE TABLE ledger (k text, id text, amount int, note text) WITH (append_only, partitions = %d, key = 'k', event_id = 'id')", partitions),
		fmt.Sprintf("CREATE TABLE readings (id int, v int, ts timestamptz) WITH (append_only, retention = '%.0f seconds')", retention.Seconds()),
		"COMMIT", // All definitions together would not fit into a small journal file.
		"CREATE FUNCTION note_admission() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN INSERT INTO admissions VALUES (NEW.team, NEW.ticket); RETURN NULL; END$$",
		"CREATE TRIGGER admitted AFTER INSERT ON members FOR EACH ROW EXECUTE FUNCTION note_admission()",
		"CREATE FUNCTION is_member(wanted int) RETURNS boolean LANGUAGE plpgsql STABLE AS $$BEGIN RETURN EXISTS (SELECT FROM members WHERE team = wanted); END$$",
		"CREATE FUNCTION link(int, int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT (31 * $1 + $2) % 1000003'",
		"CREATE AGGREGATE chain(int) (sfunc = link, stype = int, initcond = '0')",
		nextBalance,
		"CREATE TABLE mutex (id int PRIMARY KEY)",
		"CREATE ROLE reader LOGIN",
		"CREATE VIEW team_accounts AS SELECT id, team, balance, note FROM accounts WHERE is_member(team)",
		"GRANT SELECT ON accounts, members, team_accounts TO reader",
		"ALTER TABLE accounts ENABLE ROW LEVEL SECURITY",
		"CREATE POLICY of_team ON accounts USING (" + visible + ")",
	}
}

// sizes are the options of a setup that send a few rows down the paths for large data.
var sizes = map[string]func(*node.Config){
	"small-segments": func(c *node.Config) { c.Log.SegmentSize = limit.KiB },
	"small-journal": func(c *node.Config) {
		c.Log.JournalFileSize = 32 * limit.KiB
		c.ClusterKeep = 64 * limit.KiB
	},
	"small-transactions":   func(c *node.Config) { c.Spill.Transaction = limit.KiB },
	"small-ticks":          func(c *node.Config) { c.Spill.Tick = 7 },
	"slow-commits":         func(c *node.Config) { c.Spill.Commit, c.Spill.Migration = 1, 1 },
	"small-batches":        func(c *node.Config) { c.Spill.Batch = 2 * limit.KiB },
	"small-columns":        func(c *node.Config) { c.Spill.Columns = limit.KiB },
	"small-queries":        func(c *node.Config) { c.Spill.Query = 8 * limit.KiB },
	"small-pieces":         func(c *node.Config) { c.Spill.Circuit.Piece = 200 },
	"partitioned-state":    func(c *node.Config) { c.Spill.Circuit.Partition = 1 },
	"evicted-state":        func(c *node.Config) { c.Spill.State = true },
	"frequent-checkpoints": func(c *node.Config) { c.Spill.Checkpoint = 20 },
	"changes-on-disk":      func(c *node.Config) { c.Spill.Changes = 1 },
	"small-backlog":        func(c *node.Config) { c.Spill.Backlog = 64 * limit.KiB },
	"slow-views":           func(c *node.Config) { c.BeforeStep = delayStep },
	"early-start":          func(c *node.Config) { c.RecoveryPatience = time.Nanosecond },
	"small-tail":           func(c *node.Config) { c.Log.TailBytes = 64 * limit.KiB },
	"tiny-history":         func(c *node.Config) { c.History, c.Spill.Undo = time.Second, 1 },
	"short-history":        func(c *node.Config) { c.History, c.Spill.Undo = time.Minute, 10 },
}

// delayStep makes every other view slow, and now and then any view, so that the views are at different Positions.
func delayStep(ctx context.Context, view delta.RelationID) {
	random := rand.New(rand.NewPCG(uint64(view), uint64(time.Now().UnixNano()))) // The time is simulated.
	switch n := random.IntN(100); {
	case n < 2:
		clock.Sleep(ctx, 900*time.Millisecond)
	case n < 60 && view%4 == 0: // In a cluster, such a view is exempt from some cuts.
		clock.Sleep(ctx, 150*time.Millisecond)
	case n < 10 || n < 60 && view%2 == 0:
		clock.Sleep(ctx, time.Duration(random.IntN(60))*time.Millisecond)
	}
}

// configOf returns what all nodes of a run have in common.
func configOf(setup Operation) node.Config {
	c := node.Config{Memory: 256 * limit.MiB, VerifyReplacedRows: true}
	c.Log.JournalFileSize = limit.MiB // A disk in memory copies the whole file at each sync.
	if setup.has("short-log") {
		c.TableLogRetention = time.Minute
	}
	for _, word := range setup.Words {
		if lower := sizes[word]; lower != nil {
			lower(&c)
		}
	}
	return c
}
