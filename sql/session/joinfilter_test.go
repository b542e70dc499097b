package session_test

import (
	"path/filepath"
	"testing"

	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The analytical engine filters a scan by the keys of a join's other side, if that side is ready first. This must not change which rows a
// subquery chooses. It is a race, so each query runs many times.
func TestJoinKeysDoNotPassLimits(t *testing.T) {
	config := node.Config{Data: filepath.Join(t.TempDir(), "data")}
	s := nodetest.StartWith(t, config)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE a (id int PRIMARY KEY, m int)", "CREATE TABLE b (id int PRIMARY KEY, g int, m int)",
		"INSERT INTO a VALUES (1, 3), (2, 4)", "INSERT INTO b SELECT i, i / 7, i * 37 % 11 FROM generate_series(1, 200) i")
	s.Stop(t) // writes the segments
	c := nodetest.StartWith(t, config).Connect(t)
	nodetest.Exec(t, c, "INSERT INTO a VALUES (3, 5)", "INSERT INTO b VALUES (201, 0, 4)")
	for _, chosen := range []string{
		"SELECT * FROM b ORDER BY g, id LIMIT 50", "SELECT * FROM b ORDER BY id OFFSET 30", "SELECT DISTINCT ON (g) * FROM b ORDER BY g, id",
	} {
		for _, query := range []string{
			"SELECT count(*), sum(r.id) FROM a JOIN (" + chosen + ") r USING (m)",
			"WITH r AS (" + chosen + ") SELECT count(*), sum(id) FROM r WHERE m IN (SELECT m FROM a)",
		} {
			nodetest.Exec(t, c, "SET miracledb.route = row")
			want := nodetest.Text(t, c, query)
			nodetest.Exec(t, c, "SET miracledb.route = analytic")
			for range 60 {
				if got := nodetest.Text(t, c, query); got != want {
					t.Errorf("%s: %s, want %s", query, got, want)
					break
				}
			}
		}
	}
}
