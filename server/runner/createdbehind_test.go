package runner_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/views/catalog"
)

// Each transaction defines the relation big and fills it with the numbers from 1 to 300. The disk is copied while big is behind.
func TestNewRelationFallsBehind(t *testing.T) {
	const (
		table = "CREATE TABLE big (id int PRIMARY KEY, n int);"
		fill  = "INSERT INTO big SELECT i, i FROM generate_series(1, 300) i;"
		view  = "CREATE MATERIALIZED VIEW total AS SELECT sum(id) FROM big;"
	)
	for name, test := range map[string]struct{ before, large string }{
		"from a query":   {"", "CREATE TABLE big AS SELECT i AS id, i AS n FROM generate_series(1, 300) i;" + view},
		"indexed":        {"", table + fill + "CREATE UNIQUE INDEX ON big (n);" + view},
		"rewritten":      {table + fill + view + "CREATE INDEX ON big (n)", "ALTER TABLE big ALTER n TYPE text"},
		"with a new key": {"CREATE TABLE big (id int, n int);" + fill + view, "ALTER TABLE big ADD PRIMARY KEY (n)"},
		"swapped":        {table, strings.ReplaceAll(table+fill, "big", "next") + "DROP TABLE big; ALTER TABLE next RENAME TO big;" + view},
		"keyed stream":   {"", "CREATE TABLE big (id int, n int) WITH (append_only, key = 'n');" + fill + view},
		"stream with a watermark": {"", `CREATE TABLE big (id int, n int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 s');
			INSERT INTO big SELECT i, i, to_timestamp(i) FROM generate_series(1, 300) i; INSERT INTO big (ts) VALUES (to_timestamp(5000));
			CREATE MATERIALIZED VIEW total WITH (emit = 'on_window_close') AS SELECT sum(id), window_start FROM tumble(big, ts, '1 hour') GROUP BY 2`},
	} {
		t.Run(name, func(t *testing.T) {
			var holding atomic.Pointer[catalog.Catalog]
			var isBehind atomic.Bool
			holdRelations := func(ctx context.Context, id delta.RelationID) {
				for c := holding.Load(); c != nil && clock.Sleep(ctx, time.Millisecond); c = holding.Load() {
					if rel, ok := c.Current().ByID(id); !ok || rel.Kind == catalog.MaterializedView {
						return
					}
					isBehind.Store(true)
				}
			}
			disk, crashed := vfs.NewCrashableMem(), t.TempDir()
			s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}, Spill: eventSpills["on disk"], BeforeStep: holdRelations})
			defer holding.Store(nil)
			c := latest(t, s)
			nodetest.Exec(t, c, "CREATE TABLE small (id int)", "CREATE MATERIALIZED VIEW other AS SELECT count(*) FROM small", test.before, "CHECKPOINT")
			holding.Store(s.Catalog)
			await := execLater(t, s, test.large)
			nodetest.Until(t, "the relation to fall behind", isBehind.Load)
			nodetest.Exec(t, c, "INSERT INTO small VALUES (1)")
			answers(t, c, "TABLE other", "1")
			waits(t, c, "TABLE big")
			fixture.MustSucceed(t, errors.Join(s.Tables.Flush(), s.Views.Flush(), s.Columnar.Flush()))
			_, err := vfs.Clone(disk.CrashClone(vfs.CrashCloneCfg{}), vfs.Default, "/data", crashed)
			fixture.MustSucceed(t, err)
			holding.Store(nil)
			await()

			const query = "SELECT sum(id) FROM big; SELECT id FROM big WHERE n = '7'; SELECT sum FROM total"
			answers(t, c, query, "45150\n7\n45150")
			c = latest(t, nodetest.StartOn(t, crashed))
			answers(t, c, query, "45150\n7\n45150")
			nodetest.Exec(t, c, "SET miracledb.route = analytic")
			answers(t, c, "SELECT sum(id) FROM big", "45150")
		})
	}
}
