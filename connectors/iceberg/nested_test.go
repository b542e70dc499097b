package iceberg_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

var fieldID = regexp.MustCompile(`\d+: |optional `)

func typesOf(e exported) string { return fieldID.ReplaceAllString(strings.Join(e.Types, "; "), "") }

func TestCompositesAreStructs(t *testing.T) {
	l := localLake(t)
	_, c := l.start(t, "")
	const columns = " (n int, page page, pages page[], x reading)"
	nodetest.Exec(t, c, "CREATE TYPE mood AS ENUM ('sad', 'ok')", "CREATE DOMAIN reading AS real", `CREATE TYPE geo AS ("a.b" float8, id uuid)`,
		"CREATE TYPE page AS (m mood, at geo, costs numeric(6,2)[], price numeric(6,2), free numeric)", "CREATE TABLE t"+columns, "CREATE TABLE e"+columns+" WITH (append_only)",
		"CREATE MATERIALIZED VIEW v AS SELECT n, array_agg(page) r FROM t GROUP BY n",
		"CREATE TABLE lists (pages page[]) WITH (append_only)", "CREATE PUBLICATION p FOR TABLE t, e, v, lists"+with)
	insert := func(n int, page string) {
		values := fmt.Sprintf("VALUES (%d, %s::page, ARRAY[%[2]s::page, NULL, '(,,,,)'], 1), (%[1]d, NULL, '{}', 'NaN'), (%[1]d, '(,,,,)', '{NULL}', NULL)", n, page)
		nodetest.Exec(t, c, "INSERT INTO t "+values+"; INSERT INTO e "+values+"; INSERT INTO lists VALUES (NULL), ('{}'), ('{NULL}')")
		if failure := settle(t, c); failure != "" {
			t.Fatal(failure)
		}
	}
	insert(0, "ROW('ok', ROW('NaN', gen_random_uuid()), '{1.5,NULL}', -2, 1.0 / 3)")
	l.check(t, c, "t", "e")
	const page = "struct<m: string, at: struct<a.b: double, id: uuid>, costs: list<decimal(6, 2)>, price: decimal(6, 2), free: string>"
	e := l.read(t, "shop.e")
	if got := typesOf(e); got != "int; "+page+"; list<"+page+">; float" {
		t.Error(got)
	}
	if got := fmt.Sprint(e.NaNs); got != "map[page.at.a.b:1 pages.element.at.a.b:1 x:1]" {
		t.Errorf("the NaNs are %s", got)
	}
	if got := typesOf(l.read(t, "shop.v")); got != "int; list<"+page+">" {
		t.Error(got)
	}

	// The files from before the new attribute are merged with later ones.
	nodetest.Exec(t, c, "ALTER TYPE geo ADD ATTRIBUTE tags text[]", "UPDATE t SET n = -1 WHERE x = 1")
	for n := 1; n < 12; n++ {
		insert(n, "ROW('sad', ROW(0.5, NULL, '{a,NULL}'), '{}', NULL, NULL)")
	}
	l.check(t, c, "t", "e")
	if files, _ := strconv.Atoi(l.read(t, "shop.e").Summary["total-data-files"]); files >= 12 {
		t.Errorf("%d files were not merged", files)
	}
	// pyiceberg turns a NULL list of structs into an empty one, so the files themselves are read.
	paths, _ := filepath.Glob(strings.TrimPrefix(l.Catalog, "file://") + "/shop/lists/data/*.parquet")
	if len(paths) <= 12 {
		t.Errorf("none of %d files is a merged one", len(paths))
	}
	for _, path := range paths {
		data, _ := os.ReadFile(path)
		stored, err := pqarrow.ReadTable(t.Context(), bytes.NewReader(data), nil, pqarrow.ArrowReadProperties{}, memory.DefaultAllocator)
		if err != nil {
			t.Fatal(err)
		}
		if nulls := stored.Column(0).NullN(); int64(3*nulls) != stored.NumRows() {
			t.Errorf("a file has %d NULLs in %d rows", nulls, stored.NumRows())
		}
	}
	nodetest.Exec(t, c, "INSERT INTO t (page) VALUES ('(,,{NaN},,)')")
	failsWith(t, c, `%column "page" has a decimal NaN%`)
}

// The previous release wrote composites as strings, and no property miracledb.structs.
func TestReleasedTableKeepsItsStrings(t *testing.T) {
	l := localLake(t)
	s, c := l.start(t, "")
	nodetest.Exec(t, c, "CREATE TYPE pair AS (a int, b text)", "CREATE TABLE t (n int)", "CREATE TABLE e (n int) WITH (append_only)", "CREATE PUBLICATION p FOR TABLE t, e"+with)
	settle(t, c)
	s.Stop(t)
	files, _ := filepath.Glob(strings.TrimPrefix(l.Catalog, "file://") + "/shop/*/metadata/*.json")
	for _, path := range files {
		data, _ := os.ReadFile(path)
		if err := os.WriteFile(path, bytes.ReplaceAll(data, []byte("miracledb.structs"), []byte("other")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, c = l.start(t, s.Data)
	for _, name := range []string{"t", "e"} {
		nodetest.Exec(t, c, "ALTER TABLE "+name+" ADD p pair, ADD many pair[]", "INSERT INTO "+name+` VALUES (1, '(1,"a b")', '{"(2,)",NULL}')`)
		l.check(t, c, name)
		if got := typesOf(l.read(t, "shop."+name)); got != "int; string; list<string>" {
			t.Error(got)
		}
	}
	nodetest.Exec(t, c, "ALTER TYPE pair ADD ATTRIBUTE c int")
	l.check(t, c, "t")
}

func TestNamesThatDifferOnlyByCase(t *testing.T) {
	_, c := localLake(t).start(t, "")
	nodetest.Exec(t, c, "CREATE TYPE pair AS (a int)", `CREATE TABLE alike (v int, "V" int)`, "CREATE TABLE t (v int, w pair)", "CREATE MATERIALIZED VIEW m AS SELECT v FROM t",
		"CREATE PUBLICATION p FOR TABLE t, m"+with)
	for _, statement := range []string{"ALTER PUBLICATION p ADD TABLE alike", `ALTER TABLE t ADD "V" int`, `ALTER TABLE t ADD "V" serial`, `ALTER TABLE t RENAME w TO "V"`,
		`ALTER TYPE pair ADD ATTRIBUTE "A" int`, `CREATE OR REPLACE MATERIALIZED VIEW m AS SELECT v, v "V" FROM t`} {
		nodetest.Refused(t, c, statement, "42701")
	}
	nodetest.Exec(t, c, `ALTER TABLE t DROP w, ADD "W" int`)
}
