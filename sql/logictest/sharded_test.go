package logictest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// TestGeneratedOverShards compares the generator's queries over sharded streams with PostgreSQL: with each executor in the workers, and as
// materialized views. With MIRACLEDB_CONFORMANCE, a worker is killed during each seed's queries.
func TestGeneratedOverShards(t *testing.T) {
	keepPostgres(t)
	shards, count := []string{"1/2", "2/2"}, uint64(1)
	kills := os.Getenv("MIRACLEDB_CONFORMANCE") != ""
	if kills {
		shards, count = []string{"1/3", "2/3", "3/3", "1/3", "2/3", "3/3"}, 20
	}
	if *seeds != 0 {
		count = *seeds
	}
	c := nodetest.StartSharded(t, shards...)
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			text := generateOver(&generator{Rand: rand.New(rand.NewPCG(seed, 0)), sharded: true}, seed)
			s, err := parseScript(t, text)
			if err != nil {
				t.Fatal(err)
			}
			if !takeAnswers(t, s) {
				return
			}
			s.cases[0].title = "in a schema that is dropped"
			writer, e := c.Writer(t), &overShards{}
			var victim *nodetest.Member
			for i := int(seed); kills && victim == nil; i++ {
				if m := c.Nodes[i%len(c.Nodes)]; m.Shard() != writer.Shard() {
					victim, e.kill = m, m.Kill
				}
			}
			o := runScript(t, s, configuration{name: "row", start: func(*testing.T, *script) (server, executor) { return member{writer}, e }})
			for _, fault := range o.faults {
				t.Error(fault)
			}
			if t.Logf("%v; %d as views, %d refused as views", o, e.views, e.refused); e.views < o.ran/20 {
				t.Errorf("only %d queries were kept as views", e.views)
			}
			if t.Failed() {
				t.Logf("the script begins:\n%s", text[:strings.Index(text, "INSERT")])
			}
			if victim != nil {
				victim.Restart(t)
				c.Await(t)
			}
		})
	}
}

// member is the writer of a sharded cluster.
type member struct{ *nodetest.Member }

func (m member) dsn() string      { return m.DSN() }
func (member) kafka() string      { return "" }
func (member) restart(*testing.T) {}

// overShards asks each query in several ways, and returns the first answer that is wrong.
type overShards struct {
	direct
	// kill, if set, is called beside the tenth query.
	kill           func()
	views, refused int
}

func (e *overShards) query(r *run, c *pgconn.PgConn, m message) (a answer, _ string) {
	if r.ran == 10 && e.kill != nil {
		go e.kill()
	}
	right := func(a answer, unordered bool) bool { return matches(m.expected, a.lines(m.step, m.text), unordered) }
	for _, route := range []string{"analytic", "row"} {
		if a = r.send(c, m.text); !right(a, false) {
			return a, ""
		}
		r.must(c, "SET miracledb.route = "+route)
		if !strings.Contains(m.text, "events") && !strings.Contains(m.text, "others") {
			r.must(c, "SET miracledb.route = row")
			return a, ""
		}
	}
	if r.ran >= len(shapes) { // a view costs two definitions, so only the first round has them
		return a, ""
	}
	if made := r.send(c, "CREATE MATERIALIZED VIEW v AS "+m.text); made.err != nil {
		if state := codes.Code(made.state()); state != codes.FeatureNotSupported && state != codes.DuplicateColumn && state != codes.InvalidTableDefinition {
			return made, ""
		}
		e.refused++
		return a, ""
	}
	defer r.must(c, "DROP MATERIALIZED VIEW v")
	if stored := r.send(c, "TABLE v"); !right(stored, true) {
		r.faults = append(r.faults, "the next answer is that of a view")
		return stored, ""
	}
	e.views++
	return a, ""
}
