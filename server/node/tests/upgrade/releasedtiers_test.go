package upgrade_test

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// Release f0cf5dfe8736 wrote this directory and the answers beside it. All rows of the stream cpu and of the tier minutes have expired, so
// the views over them cannot be computed again: each must accept its checkpoint, which it does only while its plan has the same hash.
func TestTiersOfARelease(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fixture.Unpack(t, "testdata/tiers-f0cf5dfe8736.tar.gz", dir)
	released := planHashes(t, dir)
	answers, err := os.ReadFile("testdata/tiers-f0cf5dfe8736.txt")
	if err != nil || len(released) != 7 {
		t.Fatal(released, err)
	}
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	nodetest.Expect(t, c, "SELECT (SELECT count(*) FROM cpu), (SELECT count(*) FROM minutes)", "0|0")
	for paragraph := range strings.SplitSeq(strings.TrimSpace(string(answers)), "\n\n") {
		query, rows, _ := strings.Cut(paragraph, "\n")
		nodetest.Expect(t, c, query, rows)
	}
	for _, view := range []string{"totals", "hops"} { // as a deployment tool does
		query := nodetest.Text(t, c, "SELECT definition FROM pg_matviews WHERE matviewname = '"+view+"'")
		nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW "+view+" AS "+query)
	}
	// A late row joins the states of the expired ones.
	nodetest.Exec(t, c, "INSERT INTO cpu VALUES ('h0', '2020-01-01 22:00:50+00', 1, 1000, 15, 'low')")
	nodetest.Expect(t, c, "SELECT total FROM days ORDER BY ts", "1963\n1027")
	nodetest.Expect(t, c, "SELECT * FROM totals WHERE host = 'h0' AND level = 'low'", "h0|low|61|1500.00|24.5|11")
	nodetest.Expect(t, c, "SELECT n FROM hops ORDER BY window_start LIMIT 2", "98\n195")
	s.Stop(t)
	if written := planHashes(t, dir); !maps.Equal(written, released) {
		t.Errorf("the plans have the hashes %x, the release's had %x", written, released)
	}
}

// planHashes reads the hash of each view's plan from a data directory's checkpoint: see docs/internals/format/circuit.md.
func planHashes(t *testing.T, dir string) map[string][8]byte {
	files, _ := filepath.Glob(filepath.Join(dir, "circuits", "*", "*.circuit"))
	hashes := map[string][8]byte{}
	for _, file := range files {
		b, err := os.ReadFile(file)
		_, rest, ok := bytes.Cut(b, []byte("MIRACLEC"))
		if err != nil || !ok {
			t.Fatal(file, err)
		}
		hashes[filepath.Base(file)] = [8]byte(rest[1:])
	}
	return hashes
}
