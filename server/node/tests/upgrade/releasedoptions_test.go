package upgrade_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/views/catalog"
)

func TestStreamsOfAReleaseGetSystemColumns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fixture.Unpack(t, "testdata/changes-f0cf5dfe8736.tar.gz", dir)
	var version uint64
	for start := range 2 {
		s := nodetest.StartOn(t, dir)
		c := s.Connect(t)
		nodetest.Exec(t, c, "INSERT INTO r VALUES (5, 5)")
		nodetest.Expect(t, c, "SELECT count(*) - count(_offset), count(_position) FROM r", fmt.Sprint("3|", start+1))
		nodetest.Expect(t, c, "SELECT * FROM r WHERE id = 2", "2|1|C")
		stream, _ := s.Catalog.Current().Lookup("public", "r")
		if start > 0 && stream.Version != version {
			t.Errorf("the second start has defined the stream again")
		}
		version = stream.Version
		s.CheckReplay(t)
		s.Stop(t)
	}
}

func TestStoredSystemColumnsOptionIsDropped(t *testing.T) {
	r, err := catalog.DecodeRecord([]byte(`{"id": 20000, "relation": {"options": {"system_columns": "false", "format": "csv"}}}`))
	fixture.MustSucceed(t, err)
	if got := fmt.Sprint(r.Relation.Options); got != "map[format:csv]" {
		t.Errorf("the options are %s", got)
	}
}

// While a member runs the previous release, definitions compute that release's hashes. A query computes PostgreSQL's all along.
func TestHashesAcrossAnUpgrade(t *testing.T) {
	t.Parallel()
	f := fixture.StartWithRoles(t, node.Config{})
	f.HasOlderMember.Store(true)
	c := f.Connect(t)
	const view = "SELECT k, hashtext(k) AS h, hashtext('7') AS fixed, bucket(k) AS called FROM t"
	nodetest.Exec(t, c, "CREATE FUNCTION bucket(k text) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN hashtext(k); END'",
		"CREATE TABLE t (k text PRIMARY KEY, g int GENERATED ALWAYS AS (hashtext(k)) STORED, fixed int GENERATED ALWAYS AS (hashtext('7')) STORED)",
		"CREATE UNIQUE INDEX direct ON t (hashtext(k))", "CREATE INDEX called ON t (bucket(k))",
		"INSERT INTO t SELECT i FROM generate_series(1, 2000) i",
		"CREATE MATERIALIZED VIEW old AS "+view, "CREATE INDEX ON old (hashtext(k))")
	released := func(k string) string { return fmt.Sprint(int32(row.Hash64(row.NewText(k)))) }
	current := nodetest.Text(t, c, "SELECT hashtext('7')")
	searches := []string{"SELECT k FROM t WHERE hashtext(k) = hashtext('7')", "SELECT k FROM t WHERE bucket(k) = " + current}
	check := func() {
		t.Helper()
		for _, q := range append(searches, "SELECT k FROM old WHERE hashtext(k) = "+current) {
			nodetest.Expect(t, c, q, "7")
		}
		nodetest.Expect(t, c, "SELECT h, fixed, called FROM old WHERE k = '7'", strings.Join([]string{released("7"), released("7"), released("7")}, "|"))
		nodetest.Expect(t, c, "SELECT g, fixed FROM t WHERE k = '8'", released("8")+"|"+released("7"))
		nodetest.Refused(t, c, "INSERT INTO t VALUES ('7')", "23505")
	}
	check()
	f.HasOlderMember.Store(false)
	nodetest.Exec(t, c, "ALTER TABLE t ADD n int")
	check()
	f.Follow(t)
	f.Lead(t)
	c = f.Connect(t)
	nodetest.Exec(t, c, "DELETE FROM t WHERE k = '7'", "INSERT INTO t VALUES ('7')", "CREATE MATERIALIZED VIEW new AS "+view)
	check()
	nodetest.Expect(t, c, "SELECT g, t.fixed, h, new.fixed, called FROM t JOIN new USING (k) WHERE k = '7'", current+strings.Repeat("|"+current, 4))
	for _, q := range searches {
		if a := nodetest.Analyze(t, c, q); a.RowsRead > 5 {
			t.Errorf("%s has read %d rows", q, a.RowsRead)
		}
	}
	f.CheckReplay(t)
}
