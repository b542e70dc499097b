package bench

import (
	_ "embed"
	"regexp"
	"strings"
)

var (
	//go:embed nexmark/schema.sql
	nexmarkSchema string
	//go:embed nexmark/queries.sql
	nexmarkText string
)

// nexmarkQuery is one of Nexmark's q0 to q22 or RisingWave's q101 to q106.
type nexmarkQuery struct{ name, sql string }

func nexmarkQueries() (queries []nexmarkQuery) {
	for _, m := range regexp.MustCompile(`-- (q\d+):.*\n([^;]+);`).FindAllStringSubmatch(nexmarkText, -1) {
		queries = append(queries, nexmarkQuery{m[1], m[2]})
	}
	return queries
}

// inFlinkSuite reports whether Flink's own Nexmark suite runs the query; it leaves q6 out.
func (q nexmarkQuery) inFlinkSuite() bool { return q.name != "q6" && len(q.name) < len("q101") }

// dialect lists patterns of our SQL with a peer's spelling of each.
type dialect [][2]string

func (d dialect) translate(sql string) string {
	for _, rule := range d {
		sql = regexp.MustCompile(rule[0]).ReplaceAllString(sql, rule[1])
	}
	return strings.TrimRight(sql, ";\n")
}

var duckDialect = dialect{
	{` with \(append_only\)`, ``},
	{`tumble\((\w+), date_time, (.*?)\)`, `(select *, time_bucket($2, date_time) as window_start, window_start + $2 as window_end from $1)`},
	{`hop\((\w+), date_time, (.*?), (.*?)\)`,
		`(select *, time_bucket($2, date_time) - i * $2 as window_start, window_start + $3 as window_end from $1, range((epoch($3) / epoch($2))::int) hops(i))`},
	{`session\((\w+), date_time, (.*?), (\w+)\)`, `(select *, min(date_time) over s as window_start, max(date_time) over s + $2 as window_end
		from (select *, count(*) filter (opens) over (partition by $3 order by date_time) as number
			from (select *, date_time >= lag(date_time) over (partition by $3 order by date_time) + $2 as opens from $1))
		window s as (partition by $3, number))`},
	{`to_char\(date_time, 'YYYY-MM-DD'\)`, `strftime(date_time, '%Y-%m-%d')`},
	{`to_char\(date_time, 'HH24:MI'\)`, `strftime(date_time, '%H:%M')`},
	{`substring\(url from ('.*?')\)`, `nullif(regexp_extract(url, $1, 1), '')`},
	{` / nullif`, ` // nullif`},
}

var flinkDialect = dialect{
	{`extra text\)`, `extra text, watermark for date_time as date_time - interval '4' second)`},
	{` text\b`, ` string`},
	{` timestamp\b`, ` timestamp(3)`},
	{`append_only`, `'connector' = 'memory'`},
	{`(tumble|hop)\((\w+), date_time, (.*?)\)`, `table($1(table $2, descriptor(date_time), $3))`},
	// Flink's session goes on after a pause of exactly the gap; ours ends.
	{`session\((\w+), date_time, interval '10' second, (\w+)\)`, `table(session(table $1 partition by $2, descriptor(date_time), interval '9.999' second))`},
	{`to_char\(date_time, 'YYYY-MM-DD'\)`, `date_format(date_time, 'yyyy-MM-dd')`},
	{`to_char\(date_time, 'HH24:MI'\)`, `date_format(date_time, 'HH:mm')`},
	{`substring\(url from ('.*?')\)`, `regexp_extract(url, $1, 1)`},
	{`split_part\(url, '/', (\d)\)`, `split_index(url, '/', $1 - 1)`},
	// What breaks ties makes an answer checkable, but would keep Flink from its faster operators.
	{`/\* ties \*/[^)]*`, ``},
}
