package logictest

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// TestGeneratedViewsOverShards compares the rows and the feeds of the generator's views with those of a single node: on one shard, and after
// retention on two or three shards that have taken over its state. With MIRACLEDB_CONFORMANCE nodes are killed in between.
func TestGeneratedViewsOverShards(t *testing.T) {
	kills, count := os.Getenv("MIRACLEDB_CONFORMANCE") != "", cmp.Or(*seeds, 1)
	if kills {
		count = cmp.Or(*seeds, 6)
	}
	var tried, refused int
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := startViewTwins(t, seed)
			w.createViews(t)
			tried, refused = tried+len(w.views)+w.refused, refused+w.refused
			w.changeAndCompare(t)
			w.exec(t, "ALTER TABLE events ADD later int; ALTER TABLE a ADD later int")
			if seed%3 != 0 { // otherwise the new shards compute the views again
				w.expire(t)
			}
			w.grow(t, 3-int(seed%2))
			w.changeAndCompare(t)
			for i := 0; kills && i < 2; i++ {
				victim := w.cluster.Running()[i]
				w.exec(t, w.change()...)
				victim.Kill()
				victim.Restart(t)
				w.connect(t)
				w.changeAndCompare(t)
			}
		})
	}
	if t.Logf("the shards refuse %d of %d views", refused, tried); refused*5 > tried {
		t.Error("that is too many")
	}
}

type viewTwins struct {
	*generator
	cluster      *nodetest.Sharded
	server       *nodetest.Server
	conn, single *pgx.Conn
	views        map[string]string // queries by name
	subscribers  map[string]*nodetest.Subscriber
	refused      int
}

func startViewTwins(t *testing.T, seed uint64) *viewTwins {
	w := &viewTwins{generator: &generator{Rand: rand.New(rand.NewPCG(seed, 0)), sharded: true}, cluster: nodetest.StartSharded(t, "1/1"),
		server: nodetest.Start(t), views: map[string]string{}, subscribers: map[string]*nodetest.Subscriber{}}
	w.single = w.server.Connect(t)
	w.connect(t)
	definitions := eachColumn(func(c column) string { return c.name + " " + c.typ })
	w.exec(t, "CREATE TYPE mood AS ENUM ('sad', 'ok', 'glad')", "CREATE TABLE a (id int PRIMARY KEY, "+definitions+"); CREATE TABLE b (LIKE a INCLUDING ALL)")
	for i, name := range w.streams() {
		stream := "CREATE TABLE " + name + " (LIKE a) WITH (append_only"
		nodetest.Exec(t, w.single, stream+")")
		nodetest.Exec(t, w.conn, stream+", partitions = 6, partitioner = 'crc32', shard_key = '"+[]string{"k", "k", "id", "_partition"}[uint64(i)*seed%4]+"')")
	}
	w.exec(t, w.insert(12)...)
	return w
}

func (w *viewTwins) connect(t *testing.T) {
	w.cluster.Await(t)
	w.conn = w.cluster.Connect(t)
	for _, s := range w.subscribers {
		s.MoveTo(pick(w.generator, w.cluster.Running()).HTTP)
	}
}

func (w *viewTwins) exec(t *testing.T, statements ...string) {
	t.Helper()
	nodetest.Exec(t, w.single, statements...)
	nodetest.Exec(t, w.conn, statements...)
}

func (w *viewTwins) createViews(t *testing.T) {
	for i, shape := range shapes {
		name, query := fmt.Sprint("v", i), w.query(shape.template, w.IntN(3))
		described, err := w.single.PgConn().Prepare(t.Context(), "", query, nil)
		if err != nil || !strings.Contains(query, "events") && !strings.Contains(query, "others") {
			continue
		}
		create := fmt.Sprintf("CREATE MATERIALIZED VIEW %s (%s) AS %s", name, "c,d,e,f,g,h"[:2*len(described.Fields)-1], query)
		if _, err := nodetest.TextErr(t.Context(), w.single, create); err != nil {
			continue
		}
		if _, err = nodetest.TextErr(t.Context(), w.conn, create); err == nil {
			w.views[name], w.subscribers[name] = query, nodetest.Subscribe(t, w.cluster.Nodes[0].HTTP, name)
		} else if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == "0A000" {
			w.refused++
			t.Logf("refused: %s: %s", shape.name, e.Detail)
		} else {
			t.Errorf("%s: %v", create, err)
		}
	}
}

func (w *viewTwins) drop(t *testing.T, view string) {
	if w.views[view] != "" {
		delete(w.views, view)
		w.exec(t, "DROP MATERIALIZED VIEW "+view)
	}
}

func (w *viewTwins) changeAndCompare(t *testing.T) {
	t.Helper()
	w.exec(t, w.change()...)
	sorted := func(lines string) []string { return slices.Sorted(strings.SplitSeq(lines, "\n")) }
	for name, query := range w.views {
		want, fails := nodetest.TextErr(t.Context(), w.single, "TABLE "+name)
		if fails != nil { // SQL does not fix the order of evaluation
			continue
		}
		for _, read := range []string{"TABLE " + name, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE " + name + "; COMMIT"} { // the second merges the parts itself
			if got, err := nodetest.TextErr(t.Context(), w.conn, read); err != nil || !slices.Equal(sorted(got), sorted(want)) {
				t.Fatalf("%s, which is %s, gives %#v\n%q\nwant\n%q", read, query, err, sorted(got), sorted(want))
			}
		}
		w.subscribers[name].Await(t, w.server.HTTP)
	}
}

// expire lets all events expire, and removes their records from Kafka.
func (w *viewTwins) expire(t *testing.T) {
	for _, name := range strings.Fields(nodetest.Text(t, w.single, "SELECT name FROM miracledb_views WHERE class = 'recompute'")) {
		w.drop(t, name) // it loses expired events on a single node
	}
	w.exec(t, "ALTER TABLE events SET (retention = '1 second'); ALTER TABLE others SET (retention = '1 second')")
	for _, c := range []*pgx.Conn{w.conn, w.single} {
		nodetest.Eventually(t, c, "SELECT count(*) FROM (SELECT FROM events UNION ALL SELECT FROM others) s", "0")
	}
	w.exec(t, "ALTER TABLE events RESET (retention); ALTER TABLE others RESET (retention)")
	ends, err := w.cluster.Kafka.Admin.ListEndOffsets(t.Context(), w.streams()...)
	if err == nil {
		_, err = w.cluster.Kafka.Admin.DeleteRecords(t.Context(), ends.Offsets())
	}
	if err != nil {
		t.Fatal(err)
	}
	w.exec(t, w.change()...)
}

// grow replaces the one shard. It first drops the views that the first new shard names as indivisible.
func (w *viewTwins) grow(t *testing.T, shards int) {
	first := w.cluster.Add(t, fmt.Sprint("1/", shards))
	nodetest.Until(t, "the first new shard to start or stop", func() bool { return !first.Running() || strings.Contains(first.Messages(), "serving as") })
	before := len(w.views)
	for _, named := range regexp.MustCompile(`view \\*"(v\d+)\\*", because`).FindAllStringSubmatch(first.Messages(), -1) {
		w.drop(t, named[1])
	}
	t.Logf("%d of %d views keep the cluster from growing", before-len(w.views), before)
	if first.Running() && len(w.views) < before { // its own partitions had lost no record, so it has read Kafka instead
		first.Stop(t)
	}
	for i := 1; i <= shards; i++ {
		if i > 1 || !first.Running() {
			w.cluster.Add(t, fmt.Sprint(i, "/", shards))
		}
		w.exec(t, w.change()...)
	}
	w.cluster.Await(t)
	w.cluster.Nodes[0].Stop(t)
	w.connect(t)
}
