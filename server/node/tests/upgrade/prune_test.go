package upgrade_test

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestReleasedCatalogsArePruned(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"release-2026-12-21", "rows-f0cf5dfe8736", "views-f0cf5dfe8736", "state-d78e690ce503"} {
		t.Run(name, func(t *testing.T) {
			config := node.Config{Data: t.TempDir()}
			fixture.Unpack(t, "testdata/"+name+".tar.gz", config.Data)
			fixture.WithBriefHistory(&config)
			fixture.WithBriefLog(&config)
			s := nodetest.StartWith(t, config)
			c := s.Connect(t)
			if name == "rows-f0cf5dfe8736" { // Its events have outlived their retention, and expire soon after the start.
				nodetest.Eventually(t, c, "SELECT count(*) FROM events", "0")
			}
			before := describeRelations(t, c)
			fixture.AwaitCompacted(t, s, fixture.Passing+"0")
			s.Stop(t)
			if after := describeRelations(t, nodetest.StartOn(t, s.Data).Connect(t)); after != before || before == "" {
				t.Errorf("the relations were\n%s\nand are\n%s", before, after)
			}
		})
	}
}

// describeRelations returns the names and rows of the tables and views in the schema public.
func describeRelations(t *testing.T, c *pgx.Conn) (text string) {
	const names = "SELECT oid::regclass FROM pg_class WHERE relkind IN ('r', 'm', 'v') AND relnamespace = 'public'::regnamespace ORDER BY oid"
	for name := range strings.Lines(nodetest.Text(t, c, names)) {
		text += name + fixture.SortLines(fixture.Outcome(t, c, "TABLE "+name))
	}
	return text
}
