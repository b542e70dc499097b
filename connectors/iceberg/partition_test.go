package iceberg_test

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestPartitionsByEventTime(t *testing.T) {
	l := localLake(t)
	_, c := l.start(t, t.TempDir())
	nodetest.Exec(t, c, `CREATE TABLE s (n int, "at time" timestamptz) WITH (append_only, event_time = 'at time'); CREATE TABLE plain (n int PRIMARY KEY)`,
		"INSERT INTO plain VALUES (1)", "CREATE PUBLICATION lake FOR TABLE s, plain WITH (format = 'iceberg', commit_every = '10 ms', partition_by = 'day')")
	insert := func(times int) {
		for range times { // eight small files of a partition are merged
			nodetest.Exec(t, c, `INSERT INTO s VALUES (1, '1970-01-02 01:00Z'), (2, '1969-12-31 23:59:59.5Z'), (3, NULL), (4, '1970-01-02 23:59Z')`)
			if failure := settle(t, c); failure != "" {
				t.Fatal(failure)
			}
		}
	}
	expect := func(want string) {
		t.Helper()
		if got := strings.Join(l.equals(t, c, "lake.s", "s").Files, " "); got != want {
			t.Errorf("the files are %s, want %s", got, want)
		}
	}
	insert(8)
	expect("day[-1]:8 day[1]:16 day[None]:8")
	l.equals(t, c, "lake.plain", "plain")
	nodetest.Exec(t, c, "ALTER PUBLICATION lake SET (partition_by = 'hour')", `ALTER TABLE s RENAME "at time" TO at`)
	insert(1)
	nodetest.Exec(t, c, "ALTER TABLE s ADD m int DEFAULT 7", "ALTER PUBLICATION lake SET (partition_by = 'none')")
	insert(1)
	nodetest.Exec(t, c, "ALTER PUBLICATION lake SET (partition_by = 'day')")
	insert(1)
	expect("[]:4 day[-1]:1 day[-1]:8 day[1]:16 day[1]:2 day[None]:1 day[None]:8 hour[-1]:1 hour[25]:1 hour[47]:1 hour[None]:1")
	nodetest.Refused(t, c, "ALTER PUBLICATION lake SET (partition_by = 'week')", "22023")
	nodetest.Refused(t, c, "CREATE PUBLICATION other FOR TABLE s WITH (topic = 'x', partition_by = 'day')", "22023")
}
