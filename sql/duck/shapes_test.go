package duck

import "testing"

// sorted is a subquery whose order is not visible in its columns.
const sorted = "(SELECT id, {a} AS v, bool_c AS g FROM samples ORDER BY {b} DESC, id) s"

// shapes are the plans that are compared for every type. They have the placeholders of constructs, and each determines its rows.
var shapes = []string{
	// Orders and limits.
	"SELECT id FROM samples ORDER BY {a}, id" + inOrder,
	"SELECT id FROM samples ORDER BY {a} DESC NULLS LAST, {b} NULLS FIRST, id LIMIT 30 OFFSET 3" + inOrder,
	"SELECT id, {a} FROM samples ORDER BY {a} DESC, id LIMIT 3" + inOrder,
	"SELECT id FROM samples ORDER BY {1}, {null}, id OFFSET 5" + inOrder,
	"SELECT id, v FROM " + sorted + " LIMIT 7" + inOrder,
	"SELECT id FROM (SELECT * FROM " + sorted + " LIMIT 20) l WHERE id % 3 > 0 OFFSET 2" + inOrder,
	"SELECT id FROM " + sorted + " WHERE id IN (SELECT id + 24 FROM samples UNION SELECT id / 2 * 2 FROM samples) LIMIT 5" + inOrder,
	"SELECT DISTINCT ON (g) id FROM " + sorted,
	"SELECT id, row_number() OVER (), lag(id) OVER (PARTITION BY g), last_value(id) OVER () FROM " + sorted,
	"SELECT g, string_agg(id::text, ',') FROM " + sorted + " GROUP BY g",
	"WITH w AS MATERIALIZED (SELECT id FROM samples ORDER BY {a}, id) SELECT id FROM w LIMIT 9" + inOrder,

	// The first rows of each group.
	"SELECT id, {a} FROM (SELECT *, row_number() OVER (PARTITION BY id % 7 ORDER BY {a}, id) AS n FROM samples) s WHERE n = 1",
	"SELECT g, v IS NULL, v > {1} FROM (SELECT id % 3 AS g, {a} AS v, row_number() OVER (PARTITION BY id % 3 ORDER BY {a}) AS n FROM samples) s WHERE n = 1",
	"SELECT g, v IS NULL, v > {1} FROM (SELECT id % 5 AS g, {a} AS v, row_number() OVER (PARTITION BY id % 5 ORDER BY {a} DESC NULLS LAST) AS n FROM samples) s WHERE n <= 2",
	"SELECT id, n FROM (SELECT id, row_number() OVER (ORDER BY {a} DESC NULLS LAST, id) AS n FROM samples) s WHERE n <= 1",
	"SELECT DISTINCT ON ({a}) id FROM samples ORDER BY {a} DESC, {b} DESC, id" + inOrder,
	"SELECT DISTINCT ON (id % 5) id, {a} FROM samples ORDER BY id % 5 DESC, {a}, id LIMIT 3" + inOrder,
	"SELECT l.id, (SELECT r.id FROM samples r WHERE r.bool_c = l.bool_c ORDER BY r.{a}, r.id LIMIT 1) FROM samples l",
	"SELECT l.id, r.n FROM samples l LEFT JOIN LATERAL (SELECT id AS n FROM samples WHERE bool_c = l.bool_c AND {a} <= l.{b} ORDER BY {a} DESC LIMIT 1) r ON true",
	"SELECT l.id, r.* FROM samples l, LATERAL (SELECT bool_b, id FROM samples WHERE {a} > l.{b} ORDER BY {a} LIMIT 1) r",

	// Groups.
	"SELECT count(*), min(id) FROM samples GROUP BY {a}",
	"SELECT {a}, bool_b, count(*) FROM samples WHERE {a} <> {2} GROUP BY 1, 2 HAVING count(*) > 1",
	"SELECT {1}, {null}, count(*) FROM samples GROUP BY 1, 2",
	"SELECT count(*) FROM (SELECT DISTINCT coalesce({a}, {x}), bool_a FROM samples) s",
	"SELECT coalesce({a}, {x}) IS NULL, count(*) FROM samples GROUP BY ROLLUP (coalesce({a}, {x}))",
	"SELECT x IS NULL, y IS NULL, count(*) FROM (SELECT {a} AS x, {a} AS y FROM samples) s GROUP BY CUBE (x, y)",
	"SELECT l.{a} IS NULL, r.{a} IS NULL, count(l.{a}) FROM samples l JOIN samples r ON l.{a} = r.{a} GROUP BY GROUPING SETS ((l.{a}), (r.{a}), (), ())",
	"SELECT v, count(*) FROM (SELECT {1} AS v FROM samples) s GROUP BY ROLLUP (v)",
	"SELECT sum({a} / {b}) FILTER (WHERE {b} <> 0 AND id < 100), count(1 / {b}) FILTER (WHERE false) FROM samples",
	"SELECT id, max(1 / {b}) FILTER (WHERE {b} > 1) OVER (ORDER BY id) IS NULL FROM samples",
	"SELECT bool_a, max(-n), count(n) FROM (SELECT bool_a, {null} AS n FROM samples) s GROUP BY 1",
	"SELECT id, rank() OVER w, dense_rank() OVER w, cume_dist() OVER w, sum(id) OVER (w GROUPS 1 PRECEDING EXCLUDE TIES) FROM samples WINDOW w AS (ORDER BY {a} DESC)",
	"SELECT id, count(*) OVER (PARTITION BY {a}), sum(id) OVER (PARTITION BY {b} ORDER BY {c} NULLS FIRST) FROM samples",

	// Joins.
	"SELECT l.id, r.id, l.{a}, r.{x} FROM samples l JOIN samples r ON l.{a} = r.{x}",
	"SELECT l.id, r.id, r.k FROM samples l LEFT JOIN (SELECT *, {1} AS k FROM samples WHERE bool_c) r ON l.{a} = r.{b} AND l.id < r.id",
	"SELECT l.id, r.id FROM samples l RIGHT JOIN samples r ON l.{a} < r.{x} AND l.bool_c",
	"SELECT l.id, r.id FROM samples l FULL JOIN samples r ON l.{a} = r.{b} AND l.bool_c = r.bool_a",
	"SELECT l.id, r.id FROM samples l JOIN samples r ON l.{a} IS NOT DISTINCT FROM r.{x}",
	"SELECT l.id, r.id FROM samples l, samples r WHERE l.{a} >= r.{b} AND l.{c} < r.{a}",
	"SELECT l.id, r.n FROM samples l, LATERAL (SELECT count(*) AS n FROM samples WHERE {a} > l.{b}) r",

	// Subqueries.
	"SELECT id FROM samples l WHERE EXISTS (SELECT FROM samples r WHERE r.{a} = l.{b} AND r.id <> l.id)",
	"SELECT id FROM samples l WHERE NOT EXISTS (SELECT FROM samples r WHERE r.{a} > l.{b})",
	"SELECT id, EXISTS (SELECT FROM samples r WHERE r.{a} = l.{b} AND r.bool_c) FROM samples l",
	"SELECT id, {a} IN (SELECT {x} FROM samples WHERE bool_c), {a} NOT IN (SELECT {x} FROM samples WHERE {x} IS NOT NULL AND id < 100) FROM samples",
	"SELECT id, {a} > ALL (SELECT {x} FROM samples WHERE id < 60), {a} <= ANY (SELECT {x} FROM samples WHERE id < 80) FROM samples",
	"SELECT id, {a} IN (SELECT {b} FROM samples r WHERE r.bool_c = l.bool_c), {a} <> ANY (SELECT {b} FROM samples r WHERE r.id < l.id - 20) FROM samples l",
	"SELECT id, (SELECT {a} FROM samples r WHERE r.id = l.id + 25) FROM samples l",
	"SELECT id, (SELECT {a} FROM samples r WHERE r.id > l.id) FROM samples l WHERE id > 570 OR id = 74",
	"SELECT id FROM samples l WHERE {a} = (SELECT max({b}) FROM samples r WHERE r.bool_c = l.bool_c)",
	"SELECT id FROM samples WHERE {a} > (SELECT avg({b}) FROM samples)",
	"SELECT id, (SELECT count(o.v) FROM samples m LEFT JOIN (SELECT id, l.{a} AS v FROM samples) o ON o.id = m.id + 25) FROM samples l",

	// Set operations, WITH and rows without a table.
	"SELECT {a} FROM samples UNION ALL SELECT {x} FROM samples UNION ALL SELECT {null}",
	"SELECT count(*) FROM (SELECT {a} FROM samples UNION SELECT {x} FROM samples) s",
	"SELECT count(*) FROM (SELECT {a} FROM samples INTERSECT SELECT {x} FROM samples) s",
	"SELECT count(*) FROM (SELECT {a}, bool_c FROM samples INTERSECT ALL SELECT {b}, bool_c FROM samples) s",
	"SELECT count(*) FROM (SELECT {a} FROM samples EXCEPT SELECT {x} FROM samples WHERE bool_c) s",
	"SELECT count(*) FROM (SELECT {a} FROM samples EXCEPT ALL SELECT {b} FROM samples WHERE bool_c) s",
	"WITH w AS (SELECT id, {a} AS v FROM samples) SELECT id, v FROM w WHERE v > {1} UNION ALL SELECT id, v FROM w WHERE v IS NULL",
	"WITH RECURSIVE w AS (SELECT id, {null} AS v FROM samples WHERE id = 0 UNION ALL SELECT s.id, {a} FROM w JOIN samples s ON s.id = w.id + 25) SELECT * FROM w",
	"WITH RECURSIVE w AS (SELECT 0 AS n, {a} AS v FROM samples UNION SELECT n + 1, {b} FROM w, samples WHERE n < 2 AND {a} = v) SELECT count(*) FROM w",
	"SELECT id, v FROM samples, (VALUES ({1}), ({null}), ({2})) t (v) WHERE v = {a} OR v IS NULL",
	"SELECT id, g FROM samples, generate_series(5, -5, -4) g", "SELECT id, g FROM samples, generate_series(int2_a % 3, id % 4) g",
	"SELECT id, g FROM samples, generate_series(9223372036854775806, 9223372036854775807) g",
}

func TestEndlessRecursionIsRefused(t *testing.T) {
	j := newJudge(t)
	const with = "WITH RECURSIVE w AS (SELECT id FROM samples UNION ALL SELECT id FROM w) "
	for query, want := range map[string]bool{
		"SELECT * FROM w LIMIT 3":                                false,
		"SELECT * FROM w UNION ALL SELECT * FROM w LIMIT 3":      false,
		"SELECT count(*) FROM (SELECT * FROM w LIMIT 3) s":       false,
		"SELECT id FROM samples WHERE EXISTS (SELECT FROM w)":    false,
		", v AS MATERIALIZED (TABLE w) SELECT (TABLE v LIMIT 1)": false,
		"SELECT * FROM w":                                           true,
		"SELECT * FROM w ORDER BY id LIMIT 3":                       true,
		"SELECT id FROM samples WHERE id < (SELECT max(id) FROM w)": true,
	} {
		if got := len(j.prepare(with+query)) > 0; got != want {
			t.Errorf("%s: translated is %v", query, got)
		}
	}
}
