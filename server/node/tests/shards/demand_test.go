package shards_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// unusedViewsPause has one busy view for each kind of reader, because any read makes a view used.
func unusedViewsPause(t *testing.T, w *twins) {
	const groups = 600
	w.exec(t, `CREATE TABLE hits (page int) WITH (append_only, partitions = 2, shard_key = '_partition');
		CREATE MATERIALIZED VIEW all_hits AS SELECT count(*) FROM hits; CREATE TABLE saved (page int, n bigint)`)
	create := ""
	for _, name := range []string{"queried", "copied", "pinned", "followed", "live", "changed", "published", "joined"} {
		create += "CREATE MATERIALIZED VIEW hits_" + name + " AS SELECT page, count(*) AS n FROM hits GROUP BY 1;"
	}
	w.exec(t, create)
	other := w.Nodes[2-w.Writer(t).Shard().Index]
	exchanged := func() int64 {
		ends, err := w.Kafka.Admin.ListEndOffsets(t.Context(), "__partials."+w.Name)
		if err != nil {
			t.Fatal(err)
		}
		return ends["__partials."+w.Name][0].Offset
	}
	feeds, before, insert := follow(t, other, "all_hits"), exchanged(), fmt.Sprintf("INSERT INTO hits SELECT generate_series(1, %d)", groups)
	w.exec(t, insert)
	w.sameFeeds(t, feeds)
	if n := exchanged() - before; n >= groups {
		t.Errorf("the writer has exchanged %d rows, and only a view of one row is used", n)
	}

	w.same(t, "SELECT count(*), sum(n) FROM hits_queried")
	w.exec(t, "INSERT INTO saved TABLE hits_copied")
	nodetest.Exec(t, w.conn, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM saved")
	nodetest.Refused(t, w.conn, "WITH gone AS (DELETE FROM saved) TABLE hits_pinned", "40001")
	nodetest.Exec(t, w.conn, "ROLLBACK", "CREATE PUBLICATION hits_out FOR TABLE hits_published WITH (topic = 'hits-out')")
	w.exec(t, "CREATE MATERIALIZED VIEW hits_looked_up AS SELECT sum(n) FROM hits JOIN lookup(hits_joined) USING (page)")
	w.same(t, "SELECT sum(n) FROM saved", "TABLE hits_looked_up", "SELECT count(*) FROM changes('hits_changed', snapshot => true, follow => false)")
	nodetest.Until(t, "the published rows", func() bool { return len(w.Kafka.Read("hits-out")) == groups })
	subscribers := follow(t, other, "hits_followed", "&query=SELECT+sum(n)+FROM+hits_live")
	for range 2 {
		for _, s := range subscribers {
			s.Await(t, w.server.HTTP)
		}
		w.exec(t, insert)
	}
	nodetest.Exec(t, w.conn, "DROP PUBLICATION hits_out")
	w.exec(t, "DROP TABLE hits CASCADE")
}
