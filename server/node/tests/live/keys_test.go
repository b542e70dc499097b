package live

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func skipOverKafka(t *testing.T) {
	if nodetest.OverKafka() {
		t.Skip("keyed streams and erasure are refused over a Kafka cluster")
	}
}

func TestQueryOfOneKeyKeepsOnlyThatKey(t *testing.T) {
	t.Parallel()
	skipOverKafka(t)
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (k varchar(20), note text) WITH (append_only, key = 'k')",
		"INSERT INTO e SELECT 'k' || i % 20, repeat(md5(i::text), 8) FROM generate_series(1, 20000) i",
		"CREATE USER k3 PASSWORD 'secret'", "GRANT SELECT ON e TO k3", "ALTER TABLE e ENABLE ROW LEVEL SECURITY", "CREATE POLICY own ON e USING (k = current_user::text)")
	wantSmall := func(when string, most limit.Bytes) {
		t.Helper()
		if memory := s.LiveQueries().Memory; memory > most {
			t.Fatalf("%s, the live queries take %v, want at most %v", when, memory, most)
		}
	}
	const newest = "SELECT _revision::int AS r, length(note) AS n FROM (SELECT _revision, note FROM e %s ORDER BY _revision DESC, note LIMIT 1) newest"
	own := openPage(t, s.HTTP, basic("k3"))
	own.await(own.subscribe(fmt.Sprintf(newest, "")), `{"r":1000,"n":256}`)
	wantSmall("under a policy", 3*limit.MiB)
	own.close()

	p := openPage(t, s.HTTP, "")
	query := fmt.Sprintf(newest, "WHERE k = $1")
	first := p.subscribe(query, "k0")
	p.await(first, `{"r":1000,"n":256}`)
	for i := 1; i < 20; i++ {
		other := openPage(t, s.HTTP, "")
		other.await(other.subscribe(query, fmt.Sprint("k", i)), `{"r":1000,"n":256}`)
		other.close()
		nodetest.Until(t, "the end of a subscription", func() bool { return s.LiveQueries().Subscriptions == 1 })
	}
	nodetest.Exec(t, c, "INSERT INTO e SELECT 'new', repeat(md5(i::text), 8) FROM generate_series(1, 20000) i", "INSERT INTO e VALUES ('k0', 'x')")
	p.await(first, `{"r":1001,"n":1}`)
	wantSmall("after other keys were followed and written", 6*limit.MiB)
	if n := s.LiveQueries().Reruns; n > 0 {
		t.Errorf("the queries were run whole %d times", n)
	}
}

// Some of these queries read single keys, and others only seem to.
func TestQueriesOfKeysEqualSelect(t *testing.T) {
	t.Parallel()
	skipOverKafka(t)
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE e (k numeric, n int, at timestamptz DEFAULT now()) WITH (append_only, key = 'k', partitions = 3, event_time = 'at')",
		"CREATE TABLE names AS SELECT k::numeric, 'name' || k AS name FROM generate_series(0, 7) k")
	queries := []string{
		"SELECT count(*)::int AS v FROM e WHERE k = $1",
		"SELECT n AS v FROM e WHERE k = $1 AND n > 2 ORDER BY _revision DESC LIMIT 2",
		"SELECT string_agg(name || n, ',' ORDER BY _revision) AS v FROM e JOIN names USING (k) WHERE e.k = $1",
		"SELECT (SELECT sum(n) FROM e WHERE k = $1)::int - (SELECT count(*) FROM e WHERE k = 3)::int AS v",
		"SELECT (SELECT sum(n) FROM e WHERE k = $1)::int - (SELECT count(*) FROM e)::int AS v",
		"SELECT count(*)::int AS v FROM e WHERE k = $1 OR n = 1",
		"SELECT count(*)::int AS v FROM e a JOIN e b USING (n) WHERE a.k = $1",
		"WITH every AS MATERIALIZED (TABLE e) SELECT count(*)::int AS v FROM every WHERE k = $1 AND n IN (SELECT max(n) FROM every)",
		"SELECT count(*)::int AS v FROM (SELECT k, row_number() OVER (ORDER BY n, k) AS place FROM e) ranked WHERE k = $1 AND place < 9",
	}
	random := rand.New(rand.NewPCG(1, 2))
	pages := make([]*page, 3)
	for round := range 18 {
		if round%6 == 5 {
			nodetest.Exec(t, c, fmt.Sprintf("SELECT erase_key('e', '%d')", random.IntN(8)))
		}
		for range 4 {
			nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO e VALUES (%d, %d, now() - interval '%d days')", random.IntN(8), random.IntN(9), random.IntN(9)))
		}
		if old := pages[round%3]; old != nil {
			old.close()
		}
		pages[round%3] = openPage(t, s.HTTP, "")
		for _, query := range queries {
			pages[round%3].subscribe(query, fixture.Choose[any](random, "0", "1.0", "2", "3.00", "4", "5", "6", nil))
		}
		for _, p := range pages[:min(round+1, len(pages))] {
			for _, r := range p.results {
				key := "NULL::numeric"
				if r.params[0] != nil {
					key = fmt.Sprint(r.params[0])
				}
				want := nodetest.Text(t, c, "SELECT coalesce(string_agg(row_to_json(q)::text, ' '), '') FROM ("+strings.ReplaceAll(r.query, "$1", key)+") q")
				p.await(r, want)
			}
		}
	}
}
