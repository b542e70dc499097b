package ingest_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// Release f0cf5df wrote this directory. Its \w knew only ASCII, its MSK was always +03, and it accepted the offset +053000 and any jsonpath:
//
//	people (id, name, slug GENERATED AS (regexp_replace(name, '\W', '', 'g')), born CHECK (born > '1900-01-01 00:00+053000'), path, since DEFAULT …)
//	  with indexes on that expression and WHERE name ~ '^\w+$', and unique ones on regexp_replace(name, '\w', '', 'g') and substring(name from '\w+')
//	marks (id, mark CHECK (mark ~ '^\W+$'), doc, k), and the materialized view slugs, which counts people by the expression of slug
//
// SQL wrote the first person. The other rows were produced, and so was a person born on '1999.008', which that release rejected.
func TestCorrectedFunctionsKeepStoredRows(t *testing.T) {
	const slug = `regexp_replace(name, '\W', '', 'g')`
	for _, stores := range [][]string{nil, {"tables", "views", "columnar", "circuits"}} {
		t.Run(fmt.Sprint("without ", stores), func(t *testing.T) {
			dir := t.TempDir()
			if out, err := exec.Command("tar", "-C", dir, "-xzf", "testdata/corrected.tar.gz").CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			for _, store := range stores {
				if err := os.RemoveAll(filepath.Join(dir, store)); err != nil {
					t.Fatal(err)
				}
			}
			s := connect(t, nodetest.StartWith(t, node.Config{Data: dir, Log: broker.Options{Clock: clock.NewManual(time.Date(2026, 12, 26, 5, 0, 0, 0, time.UTC))}}))
			s.expect("SELECT id, slug, born, path FROM people ORDER BY id",
				"1|Zo|2012-06-01 09:00:00+00|not a ( path\n2|Ren|2012-06-01 09:00:00+00|$.a\n3|AnnLi|2012-06-01 06:30:00+00|NULL")
			s.expect("SELECT mark FROM marks ORDER BY id", "é\n!")
			s.expect("SELECT count(*) FROM people__rejected", "1")

			s.expect("SELECT id FROM people WHERE "+slug+" = 'René'", "2")
			s.expect("SELECT id FROM people WHERE "+slug+" = 'Ren'", "")
			s.expect(`SELECT id FROM people WHERE name ~ '^\w+$' AND id = 1`, "1")
			s.expect(`SELECT id FROM people WHERE regexp_replace(name, '\w', '', 'g') = '' ORDER BY id`, "1\n2")
			s.expect("SELECT indexrelid::regclass, obj_description(indexrelid, 'pg_class') FROM pg_index WHERE indexrelid::regclass::text IN ('people_rest', 'people_word') AND NOT indisunique",
				"people_rest|Not unique since an upgrade corrected a function of this index. kept")
			s.refused("INSERT INTO people (id, name) VALUES (5, 'Zoë B.')", "23505")
			s.expect("SELECT * FROM slugs ORDER BY slug", "AnnLi|1\nRené|1\nZoë|1")

			s.exec("DELETE FROM people WHERE id = 2")
			s.produce("people", "", `{"id":6,"name":"Žan","born":"2012-06-01 12:00 MSK"}`)
			s.expect("CALL retry_rejected('people')", "1|0|0")
			s.expect("SELECT slug, born FROM people WHERE id > 3 ORDER BY id", "BoEk|1999-01-08 00:00:00+00\nŽan|2012-06-01 08:00:00+00")
			s.expect("SELECT * FROM slugs ORDER BY slug", "AnnLi|1\nBoEk|1\nZoë|1\nŽan|1")
		})
	}
}
