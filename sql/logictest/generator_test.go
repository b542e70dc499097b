package logictest

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
)

// column is a column of every generated relation, beside a unique id. Its values are few, so that joins match and groups have ties.
type column struct {
	name, typ, values string
	// family names the columns that can be compared with each other.
	family string
	// ambiguous says that equal values may look different. A query never shows which of them a group or a set operation has picked.
	ambiguous bool
}

const moments = "2024-03-31 00:00|2024-03-31 01:30|2024-03-30 23:00|2024-10-27 00:30|2024-02-29 23:59:59.999999|1969-12-31 23:59:59.5"

var columns = []column{
	{name: "k", typ: "int", values: "0|1|2|3", family: "number"},
	{name: "n", typ: "smallint", values: "0|1|-1|7|32767", family: "number"},
	{name: "price", typ: "numeric(12,2)", values: "0|1|-2.5|0.05|70|9999999999.99", family: "number"},
	{name: "f", typ: "float8", values: "0|1|-2.5|0.25|70|NaN|Infinity", family: "number"},
	{name: "word", typ: "text", values: "a|A|ab|a |B||é|Zoë", family: "text"},
	{name: "local", typ: `text COLLATE "de-x-icu"`, values: "a|A|ab|B|é|f|Zoë", family: "local"},
	{name: "short", typ: "char(3)", values: "a|ab|abc|", family: "char", ambiguous: true},
	{name: "long", typ: "char(5)", values: "a|ab|abcde| a", family: "char", ambiguous: true},
	{name: "ok", typ: "boolean", values: "t|f", family: "bool"},
	{name: "day", typ: "date", values: "2024-03-31|2024-02-29|2024-10-27|1969-12-31|infinity", family: "time"},
	{name: "ts", typ: "timestamp", values: moments, family: "time"},
	{name: "at", typ: "timestamptz", values: strings.ReplaceAll(moments, "|", "Z|") + "Z", family: "time"},
	{name: "span", typ: "interval", values: "0|1 day|24:00|23:00|1 day -1 hour|1 mon -1 day|29 days|-90 min|3000000 hours", family: "span", ambiguous: true},
	{name: "mood", typ: "mood", values: "sad|ok|glad", family: "mood"},
}

// A template is SQL with placeholders. The letter behind a name makes it repeatable: {col_x} is the same column throughout a template.
//
//	{rel}                 a table, or a subquery of relations
//	{col} {plain} {num}   any column, one that is not ambiguous, a number that is exact
//	{like_x} {value_x}    a column that can be compared with {col_x}, and a constant of that type
//	{test l}              a condition on the row l
//	{all l} {mix l r}     the columns of l other than id, or each from l or r
//	{a|b}                 one of the alternatives
var placeholder = regexp.MustCompile(`\{[^{}]*\}`)

const (
	direction = "{||DESC|DESC|NULLS FIRST|DESC NULLS LAST}"
	operator  = "{=|=|<>|<|<=|>|>=}"
	link      = "l.{col_j} {=|=|=|=|IS NOT DISTINCT FROM} r.{like_j}"
)

// relations have the columns of a table, so they nest.
var relations = []string{
	"SELECT * FROM {rel} t WHERE {test t}",
	"SELECT * FROM {rel} t ORDER BY {col} " + direction + ", id LIMIT {3|8} OFFSET {0|0|2}",
	"SELECT DISTINCT ON ({col_x}) * FROM {rel} t ORDER BY {col_x}, {col} " + direction + ", id",
	"SELECT id, {all t} FROM (SELECT *, row_number() OVER (PARTITION BY {col} ORDER BY {col} " + direction + ", id) AS place FROM {rel} t) t WHERE place {= 1|<= 2}",
	"SELECT coalesce(l.id, 0) * 100::bigint + coalesce(r.id, 0) AS id, {mix l r} FROM {rel} l {|LEFT|RIGHT|FULL} JOIN {a|b} r ON l.k = r.k AND l.ok = r.ok",
	"SELECT id * 2 AS id, {all t} FROM {rel} t UNION ALL SELECT id * 2 + 1, {all t} FROM {rel} t",
	"SELECT * FROM {rel} l WHERE {|NOT} EXISTS (SELECT FROM {rel} r WHERE " + link + " AND {test r})",
}

var tests = []string{
	"@.{col_t} " + operator + " {value_t}", "@.{col_t} " + operator + " @.{like_t}", "@.{col} IS {|NOT} NULL", "@.{col_t} IS {|NOT} DISTINCT FROM @.{like_t}",
	"@.{col_t} {|NOT} IN ({value_t}, {value_t})", "@.{col_t} BETWEEN {value_t} AND {value_t}", "({test @} {AND|OR|AND NOT} {test @})",
	"CASE WHEN @.k <> 0 THEN 6 / @.k > 2 END", "@.word {LIKE '_'|LIKE 'a%'|~ '^a'}", "@.ts - '2024-03-29 14:00' - interval '12 hours' > @.span",
}

// shapes are the generated queries. Each determines its rows and how they are written.
var shapes = []struct{ name, template string }{
	{"first of each group", "SELECT {col_x}, {col_y}, id FROM (SELECT *, row_number() OVER (PARTITION BY {col_x} ORDER BY {col_y} " + direction + ", id) AS place FROM {rel} t) t WHERE place = 1"},
	{"least of each group", "SELECT k, {plain_x} FROM (SELECT *, row_number() OVER (PARTITION BY k ORDER BY {plain_x} " + direction + ") AS place FROM {rel} t) t WHERE place = 1"},
	{"first of a subquery", "SELECT id, (SELECT r.{plain_x} FROM {rel} r WHERE " + link + " ORDER BY 1 " + direction + " LIMIT 1) FROM {rel} l"},
	{"as-of join", "SELECT l.id, r.id FROM {rel} l {|LEFT} JOIN LATERAL (SELECT id FROM {rel} r WHERE r.k = l.k AND r.{col_x} {<|<=} l.{like_x} ORDER BY r.{col_x} DESC, id LIMIT 1) r ON true"},
	{"join", "SELECT l.id, r.id, l.{col}, r.{col} FROM {rel} l {|LEFT|RIGHT} JOIN {rel} r ON " + link + " {|AND {test l}|AND {test r}}"},
	{"both sides change", "SELECT l.id, 1000 / (l.n::int - r.n) FROM a l JOIN b r ON l.id = r.id AND l.n <> r.n"},
	{"shares", "SELECT k, 100 * count(*) / (SELECT count(*) FROM a) FROM a GROUP BY k"},
	{"whole rows", "SELECT l.id, count(r.*), count(r), bool_and(r IS NULL) FROM {rel} l LEFT JOIN {rel} r ON " + link + " GROUP BY l.id"},
	{"whole rows as JSON", "SELECT l.id, to_jsonb(r), r::text FROM {rel} l {LEFT|FULL} JOIN (SELECT id, k, {price|word|day|mood} FROM {rel} t) r ON l.k = r.k"},
	{"JSON aggregates", "SELECT k, {jsonb_agg(t ORDER BY id)|to_jsonb(array_agg(t ORDER BY id))|jsonb_object_agg(id, t)} FROM (SELECT id, k, {price|word|day|mood} FROM {rel} t) t GROUP BY k"},
	{"collated extremes", "SELECT k, min(v), max(v), string_agg(v, ',' ORDER BY v) FROM (SELECT k, {local|word COLLATE \"de-x-icu\"|greatest(local, 'b')} AS v FROM {rel} t) t GROUP BY k"},
	{"collated union", "SELECT local FROM {rel} t UNION {|ALL} SELECT local FROM {rel} t ORDER BY 1 " + direction + " LIMIT 4"},
	{"aggregates", "SELECT {plain}, count(DISTINCT {col}), sum({num}), round(avg({num}), 8), sum(f), {min|max}({price|f|word|day|at|mood}) FROM {rel} t GROUP BY 1 {|HAVING count(*) > 1}"},
	{"distinct aggregates", "SELECT count(DISTINCT k), count(DISTINCT id), {count(DISTINCT word)|max(DISTINCT price)|count(*)} FROM {rel} t GROUP BY {ok|ROLLUP (ok)|CUBE (ok, mood)}"},
	{"groups", "SELECT min(id), count(*) FILTER (WHERE {test t}) FROM {rel} t GROUP BY {col}, {col}"},
	{"guarded aggregates", "SELECT ok, sum(100 / {num_x}) FILTER (WHERE {num_x} <> 0), count(1 / (k - 1)) FILTER (WHERE k > 1) FROM {rel} t GROUP BY ok"},
	{"set operation", "SELECT count(*) FROM (SELECT {col_x}, ok FROM {rel} t {UNION|INTERSECT|EXCEPT} {|ALL} SELECT {like_x}, ok FROM {rel} t) s"},
	{"set operation over char", "SELECT v::text FROM (SELECT {short|long|coalesce(short, long)} AS v FROM {rel} t {UNION|INTERSECT|EXCEPT} {|ALL} SELECT {short|long} FROM {rel} t) s"},
	{"grouping sets", "SELECT x, y, count(*), sum({num}) FROM (SELECT *, {plain_x} AS x, {{plain_x}|{plain}} AS y FROM {rel} t) t GROUP BY {ROLLUP (x, y)|CUBE (x, y)|GROUPING SETS (x, y, ())}"},
	{"rollup over char", "SELECT v::text, count(*) FROM (SELECT coalesce(short, {long|'??'}) AS v FROM {rel} t) t GROUP BY ROLLUP (v)"},
	{"intervals", "SELECT id, span, span + (ts - '2024-03-30'), rank() OVER (ORDER BY span - interval '{1 day|12 hours}' " + direction + ") FROM {rel} t WHERE span " + operator + " '{23:00|29 days}'"},
	{"days in a zone", "SELECT {at::date|date_trunc('day', at)|ts::timestamptz|at + interval '1 day'|extract(hour FROM at)}, count(*) FROM {rel} t GROUP BY 1"},
	{"times in a zone", "SELECT id, at = ANY ('\x02{2024-03-31|2024-10-27},2024-02-29\x03'::date[]), at IN (SELECT {day|ts} FROM {rel} t), at IS DISTINCT FROM ts FROM {rel} t"},
	{"DISTINCT ON with LIMIT", "SELECT DISTINCT ON ({col_x}) id, {col} FROM {rel} t ORDER BY {col_x} " + direction + ", id DESC LIMIT {1|3} OFFSET {0|1}"},
	{"DISTINCT ON over sorted rows", "SELECT DISTINCT ON (v) id FROM (SELECT id, {col_x} AS v FROM {rel} t ORDER BY {col_x}, {col} " + direction + ", id) s"},
	{"sorted rows", "SELECT {id|id, row_number() OVER ()|id, lag(id) OVER ()} FROM (SELECT id FROM {rel} t ORDER BY {col} " + direction + ", id) s LIMIT 5"},
	{"aggregate over sorted rows", "SELECT {array_agg(id + 1)|string_agg(id::text, ',')} FROM (SELECT id, k FROM {rel} t ORDER BY {col} " + direction + ", id LIMIT 9) s WHERE k > 0"},
	{"window", "SELECT id, {sum({num})|count({col})|max(price)|rank()|dense_rank()} OVER (PARTITION BY {col} ORDER BY {col} " + direction + " {||GROUPS 1 PRECEDING}) FROM {rel} t"},
	{"window of rows", "SELECT id, {lag({col})|lead({col}, 2)|first_value({col})|sum({num})} OVER (ORDER BY {col} " + direction + ", id ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING) FROM {rel} t"},
	{"subquery", "SELECT id, l.{col_x} {IN|NOT IN|> ALL|<= ANY} (SELECT r.{like_x} FROM {rel} r WHERE {r.k = l.k|{test r}}) FROM {rel} l"},
	{"scalar subquery", "SELECT id, (SELECT {count(*)|sum(r.{num})|max(r.at)} FROM {rel} r WHERE " + link + ") FROM {rel} l WHERE {test l}"},
	{"order", "SELECT id, {col} FROM {rel} t ORDER BY t.{col} " + direction + ", t.{col} " + direction + ", id"},
}

// generator makes the statements of one seed.
type generator struct {
	*rand.Rand
	lastID int
	// sharded makes most relations sharded streams, whose column k is never NULL.
	sharded bool
}

func (g *generator) streams() []string {
	if g.sharded {
		return []string{"events", "others"}
	}
	return []string{"events"}
}

func pick[T any](g *generator, list []T) T { return list[g.IntN(len(list))] }

func (g *generator) column(keep func(column) bool) column {
	return pick(g, slices.DeleteFunc(slices.Clone(columns), func(c column) bool { return !keep(c) }))
}

func (g *generator) value(c column) string {
	if g.IntN(6) == 0 {
		return "NULL"
	}
	return "'" + pick(g, strings.Split(c.values, "|")) + "'"
}

// query expands a shape. Relations nest up to depth. The bytes 2 and 3 stand for braces.
func (g *generator) query(template string, depth int) string {
	return strings.NewReplacer("\x02", "{", "\x03", "}").Replace(g.expand(template, depth))
}

func (g *generator) expand(template string, depth int) string {
	named := map[string]column{}
	for placeholder.MatchString(template) {
		template = placeholder.ReplaceAllStringFunc(template, func(p string) string { return g.fill(p[1:len(p)-1], depth, named) })
	}
	return template
}

func (g *generator) fill(p string, depth int, named map[string]column) string {
	if strings.Contains(p, "|") {
		return pick(g, strings.Split(p, "|"))
	}
	words := strings.Fields(p)
	kind, letter, _ := strings.Cut(words[0], "_")
	switch kind {
	case "rel":
		if depth == 0 || g.IntN(2) == 0 {
			if g.sharded {
				return pick(g, []string{"a", "events", "events", "others"})
			}
			return pick(g, []string{"a", "a", "b", "b", "events"})
		}
		return "(" + g.expand(pick(g, relations), depth-1) + ")"
	case "test":
		return g.expand(strings.ReplaceAll(pick(g, tests), "@", words[1]), 0)
	case "all", "mix":
		return eachColumn(func(c column) string { return pick(g, words[1:]) + "." + c.name })
	}
	c, known := named[letter]
	if !known || letter == "" {
		c = g.column(func(c column) bool {
			return (kind != "plain" || !c.ambiguous) && (kind != "num" || c.family == "number" && c.typ != "float8")
		})
		named[letter] = c
	}
	switch kind {
	case "like":
		return g.column(func(other column) bool { return other.family == c.family }).name
	case "value":
		return g.value(c)
	}
	return c.name
}

func eachColumn(f func(column) string) string {
	list := make([]string, len(columns))
	for i, c := range columns {
		list[i] = f(c)
	}
	return strings.Join(list, ", ")
}

// insert adds the same new ids to each table and stream.
func (g *generator) insert(rows int) (statements []string) {
	for _, table := range append([]string{"a", "b"}, g.streams()...) {
		list := make([]string, rows)
		for i := range list {
			list[i] = fmt.Sprintf("(%d, %s)", g.lastID+1+i, eachColumn(func(c column) string {
				if g.sharded && c.name == "k" && len(table) > 1 {
					return pick(g, strings.Split(c.values, "|"))
				}
				return g.value(c)
			}))
		}
		statements = append(statements, "INSERT INTO "+table+" VALUES "+strings.Join(list, ", "))
	}
	g.lastID += rows
	return statements
}

// change is a transaction that changes rows with the same ids in both tables, and so both sides of a join at once.
func (g *generator) change() []string {
	statements, those := []string{"BEGIN"}, fmt.Sprintf(" WHERE id %% 3 = %d", g.IntN(3))
	for _, table := range []string{"a", "b"} {
		sets := eachColumn(func(c column) string { return c.name + " = " + pick(g, []string{c.name, c.name, g.value(c)}) })
		statements = append(statements, "UPDATE "+table+" SET "+sets+those, g.query("DELETE FROM "+table+" t WHERE id % 2 = {0|1} AND {test t}", 0))
	}
	return append(append(statements, g.insert(2)...), "COMMIT")
}
