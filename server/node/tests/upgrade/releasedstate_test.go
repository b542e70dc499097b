package upgrade_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/views/catalog"
)

// The script beside the directory says what release d78e690ce503 stored in it. Each operator goes on from its open state, in memory or not.
// The views that need no such state are computed again under today's rules.
func TestOperatorStateOfARelease(t *testing.T) {
	t.Parallel()
	for _, evicts := range []bool{false, true} {
		t.Run(fmt.Sprint("evicts ", evicts), func(t *testing.T) {
			config := node.Config{Data: t.TempDir()}
			config.Spill.State = evicts
			fixture.Unpack(t, "testdata/state-d78e690ce503.tar.gz", config.Data)
			s := nodetest.StartWith(t, config)
			c := s.Connect(t)
			nodetest.Exec(t, c, "INSERT INTO e VALUES (5, 'a', '2026-01-01 00:30Z')", "UPDATE wide SET k = 2 WHERE id = 1", "DELETE FROM wide WHERE id = 3")
			nodetest.Expect(t, c, "SELECT * FROM grouped ORDER BY 1", "1|4997\n2|1")
			nodetest.Expect(t, c, "SELECT count FROM joined", "4999")
			for name, isCorrected := range map[string]bool{"grouped": true, "joined": true, "windows": false, "named": false} {
				if view, _ := s.Catalog.Current().Lookup("public", name); (view.Semantics == catalog.CurrentMapping) != isCorrected {
					t.Errorf("%s has version %d of the rules", name, view.Semantics)
				}
			}
			s.Stop(t)
			c = nodetest.StartWith(t, config).Connect(t)
			nodetest.Exec(t, c, "INSERT INTO e VALUES (6, 'c', '2026-01-02 00:00Z')")
			nodetest.Expect(t, c, "SELECT k, n, kinds FROM windows ORDER BY 1", "a|3|1\nb|1|1")
			nodetest.Expect(t, c, "SELECT k, n FROM sessions ORDER BY 1", "a|3\nb|1")
			nodetest.Expect(t, c, "SELECT id, coalesce(later, 0) FROM pairs ORDER BY 1", "1|3\n2|0\n3|5\n5|0")
			nodetest.Expect(t, c, "SELECT id FROM firsts ORDER BY 1", "1\n2")
			nodetest.Expect(t, c, "SELECT * FROM rises", "a|5")
			nodetest.Expect(t, c, "SELECT * FROM recent", "6")
			nodetest.Expect(t, c, "SELECT * FROM named ORDER BY 1", "1|ann\n3|ann\n5|anna")
		})
	}
}
