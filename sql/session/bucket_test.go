package session_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// bucketTable has lines "width | time | further arguments | start of the bucket". Times without a type are timestamptz in UTC.
const bucketTable = `
'1 week'     | '2024-01-07 23:59'             |                                    | 2024-01-01 00:00:00+00
'1 day'      | '1969-12-31 23:59'             |                                    | 1969-12-31 00:00:00+00
'1 day'      | 'infinity'                     | , 'Europe/Berlin'                  | infinity
'1 month'    | '-infinity'                    |                                    | -infinity
'1 hour'     | NULL::timestamptz              |                                    |
'1 day'      | '294000-06-01 12:00'           | , '4000-01-01 BC'                  | 294000-06-01 00:00:00+00
'1 week'     | '2024-01-06'                   | , '2030-01-06'                     | 2023-12-31 00:00:00+00
'1 hour'     | '2024-01-01 00:10'             | , '15 minutes'                     | 2023-12-31 23:15:00+00
'1 hour'     | timestamp '2024-01-01 00:10'   | , "offset" => '-15 minutes'        | 2023-12-31 23:45:00
'3 months'   | '1999-12-31'                   |                                    | 1999-10-01 00:00:00+00
'3 months'   | '2024-01-31'                   | , origin => '2020-02-15'           | 2023-11-01 00:00:00+00
'1 month'    | '2024-03-14'                   | , interval '14 days'               | 2024-02-15 00:00:00+00
'1 year'     | '2024-03-31 21:59'             | , 'Europe/Berlin', NULL, '3 months' | 2023-03-31 22:00:00+00
'1 month'    | date '2024-02-29'              |                                    | 2024-02-01
'1 week'     | date '2024-01-06'              | , origin => '2023-01-01'           | 2023-12-31
'1 week'     | date '2024-01-06'              | , date '2023-01-01'                | 2023-12-31 00:00:00+00
10           | -1                             |                                    | -10
10           | 9223372036854775807            | , "offset" => -28                  | 9223372036854775802
'1 day'      | '2024-03-31 21:59'             | , 'Europe/Berlin'                  | 2024-03-30 23:00:00+00
'1 day'      | '2024-03-31 22:00'             | , timezone => 'Europe/Berlin'      | 2024-03-31 22:00:00+00
'1 day'      | '2024-10-27 22:30'             | , 'Europe/Berlin'                  | 2024-10-26 22:00:00+00
'1 hour'     | '2024-10-27 00:30'             | , 'Europe/Berlin'                  | 2024-10-27 00:00:00+00
'1 hour'     | '2024-10-27 01:30'             | , 'Europe/Berlin'                  | 2024-10-27 01:00:00+00
'1 day'      | '2024-03-31 01:10'             | , 'Europe/Berlin', '2024-01-01 01:30' | 2024-03-30 01:30:00+00
'1 day'      | '2024-10-27 01:10'             | , 'Europe/Berlin', '2024-01-01 01:30' | 2024-10-27 00:30:00+00
'1 day'      | '2024-03-31 05:00'             | , 'Europe/Berlin', "offset" => '6h' | 2024-03-31 05:00:00+00
'24 hours'   | '2024-07-01 22:30'             | , 'Europe/Paris'                   | 2024-06-30 23:00:00+00
'1 month'    | '2024-12-01 04:59'             | , 'America/New_York'               | 2024-11-01 04:00:00+00
'1 day'      | '2061-07-01 12:00'             | , 'America/New_York'               | 2061-07-01 04:00:00+00
'1 week'     | '2024-04-07 13:30'             | , 'Australia/Sydney'               | 2024-03-31 13:00:00+00
'1 hour'     | '2024-01-01 00:00'             | , 'Asia/Kolkata'                   | 2023-12-31 23:30:00+00
'1 day'      | '2024-04-07 13:15'             | , 'Australia/Lord_Howe'            | 2024-04-06 13:00:00+00
'1 day'      | '2017-10-15 03:00'             | , 'America/Sao_Paulo'              | 2017-10-15 03:00:00+00
'1 day'      | '2018-02-18 02:30'             | , 'America/Sao_Paulo'              | 2018-02-17 02:00:00+00
'1 day'      | '2023-11-05 05:30'             | , 'America/Havana'                 | 2023-11-05 04:00:00+00
'1 day'      | '2011-12-30 09:59'             | , 'Pacific/Apia'                   | 2011-12-29 10:00:00+00
'1 day'      | '2011-12-30 10:00'             | , 'Pacific/Apia'                   | 2011-12-30 10:00:00+00`

func TestTimeBucket(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	var columns, calls, wants []string
	for i, line := range strings.Split(bucketTable, "\n")[1:] {
		f := strings.Split(line, "|")
		if strings.HasPrefix(f[1], " '") {
			f[1] = "timestamptz" + f[1]
		}
		columns, wants = append(columns, fmt.Sprintf("%s AS t%d", f[1], i)), append(wants, strings.TrimSpace(f[3]))
		calls = append(calls, fmt.Sprintf("time_bucket(%s, t%d %s) AS b%[2]d", f[0], i, f[2]))
	}
	nodetest.Exec(t, c, "CREATE TABLE m AS SELECT "+strings.Join(columns, ", "), "CREATE MATERIALIZED VIEW v AS SELECT "+strings.Join(calls, ", ")+" FROM m")
	for i, call := range calls {
		if query := "SELECT " + call + " FROM m"; strings.Contains(call, "origin => '2023-01-01'") { // DuckDB is not asked for dates from an origin
			nodetest.Expect(t, c, query, wants[i])
		} else {
			checkRoutes(t, c, query, wants[i])
		}
		if got := nodetest.Text(t, c, fmt.Sprintf("SELECT b%d FROM v", i)); got != wants[i] {
			t.Errorf("view of %s gives %s, want %s", call, got, wants[i])
		}
	}
	// The session's zone reads literals, and moves no bucket.
	nodetest.Exec(t, c, "SET TIME ZONE 'Asia/Tokyo'")
	checkRoutes(t, c, "SELECT time_bucket('1 day', t0), time_bucket('1 day', t0, origin => '2020-01-01') FROM m WHERE t0 = '2024-01-08 08:59'",
		"2024-01-07 09:00:00+09|2024-01-08 00:00:00+09")
}

// Over a year with its changes of the clock, gap filling makes exactly the buckets that the times of that year fall into.
func TestBucketsAcrossClockChanges(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE m AS SELECT generate_series(timestamptz '2011-01-10', '2012-01-10', '1 hour') ts")
	for _, zone := range []string{"Europe/Berlin", "Australia/Lord_Howe", "America/Sao_Paulo", "America/St_Johns", "America/Havana", "Pacific/Apia"} {
		for _, width := range []string{"5 hours", "1 day", "1 month"} {
			args := fmt.Sprintf("('%s', ts, '%s')", width, zone)
			grid := nodetest.Text(t, c, "SELECT time_bucket_gapfill"+args+" FROM m WHERE false AND ts BETWEEN '2011-01-10' AND '2012-01-10' GROUP BY 1 ORDER BY 1")
			checkRoutes(t, c, "SELECT DISTINCT time_bucket"+args+" FROM m ORDER BY 1", grid)
		}
	}
}
