package bus_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

func subscribe(t *testing.T, s *nodetest.Server, sources ...bus.Source) *bus.Subscription {
	t.Helper()
	sub, err := s.Bus.Subscribe(t.Context(), sources...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(sub.Close)
	return sub
}

// committed reads all that is committed.
func committed(t *testing.T, sub *bus.Subscription) (all []bus.Event) {
	t.Helper()
	if err := sub.Advance(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	for {
		events, err := sub.Next()
		if err != nil {
			t.Fatal(err)
		}
		if len(events) == 0 {
			return all
		}
		all = append(all, events...)
	}
}

func describe(events []bus.Event) string {
	var b strings.Builder
	for _, e := range events {
		text := func(r row.Row) []byte {
			if r == nil {
				return []byte("-")
			}
			return jsonrow.AppendJSON(nil, e.Shape.Schema, r)
		}
		fmt.Fprintf(&b, "\n%s %s %s %s", e.Shape.Relation.Name, e.Op, text(e.Before), text(e.After))
	}
	return b.String()
}

// A subscriber that keeps up, one that reads late, and one that resumes behind any event all get the same events in commit order.
func TestEventBusDelivery(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v text)", "CREATE TABLE keyless (x int)", "CREATE TABLE e (x text) WITH (append_only)",
		"CREATE MATERIALIZED VIEW n AS SELECT v, count(*) FROM t GROUP BY v", "INSERT INTO t VALUES (1, 'a'), (2, 'a')")
	var sources []bus.Source
	for _, name := range []string{"t", "keyless", "e", "n"} {
		rel, _ := s.Catalog.Current().Lookup("public", name)
		sources = append(sources, bus.Source{Relation: rel.ID, Now: true, From: feed.Place{Snapshot: name == "t"}})
	}
	quick, late := subscribe(t, s, sources...), subscribe(t, s, sources...)
	for i := range sources {
		sources[i].Now, sources[i].From = false, quick.Place(i)
	}
	events := committed(t, quick)
	for _, statement := range []string{"UPDATE t SET v = 'b'", "INSERT INTO e VALUES ('x'), ('y'); INSERT INTO keyless VALUES (7)",
		"BEGIN; DELETE FROM t; ROLLBACK", "DELETE FROM t WHERE id = 1", "TRUNCATE keyless"} {
		nodetest.Exec(t, c, statement)
		events = append(events, committed(t, quick)...)
	}
	const want = `
t snapshot - {"id":1,"v":"a"}
t snapshot - {"id":2,"v":"a"}
t update {"id":1,"v":"a"} {"id":1,"v":"b"}
t update {"id":2,"v":"a"} {"id":2,"v":"b"}
n delete {"v":"a","count":2} -
n insert - {"v":"b","count":2}
keyless insert - {"x":7}
e insert - {"x":"x"}
e insert - {"x":"y"}
t delete {"id":1,"v":"b"} -
n update {"v":"b","count":2} {"v":"b","count":1}
keyless delete {"x":7} -`
	for _, got := range [][]bus.Event{events, committed(t, late)} {
		if describe(got) != want || !slices.IsSortedFunc(got, func(a, b bus.Event) int { return a.Position.Compare(b.Position) }) {
			t.Fatalf("got %s\nwant %s", describe(got), want)
		}
	}
	for i, e := range events {
		sources[e.Source].From = e.Resume
		if got := describe(committed(t, subscribe(t, s, sources...))); got != describe(events[i+1:]) {
			t.Errorf("behind event %d: %s", i, got)
		}
	}
}
