package session_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func oneOf(r *rand.Rand, list ...string) string { return list[r.IntN(len(list))] }

// randomWindowCall has one right answer: whatever depends on the order of peers is ordered by id too.
func randomWindowCall(r *rand.Rand) string {
	call := oneOf(r, "rank()", "dense_rank()", "percent_rank()", "cume_dist()", "count(*)", "count(k)", "sum(k)", "sum(n)", "avg(n)", "sum(k::int8)",
		"min(k)", "max(s)", "max(id) FILTER (WHERE k < 9)", "sum(id) FILTER (WHERE k < 9)", "bit_xor(k)")
	order := oneOf(r, "id", "k", "k / 40", "2147483647 - k") + oneOf(r, "", " DESC") + oneOf(r, " NULLS FIRST", " NULLS LAST")
	mode := oneOf(r, "ROWS", "RANGE", "GROUPS")
	if mode == "ROWS" {
		order += ", id"
		if r.IntN(3) > 0 {
			call = oneOf(r, "row_number()", "ntile(7)", "lag(s)", "lead(k, 300, -1)", "lag(id, k - 50)", "first_value(s)", "last_value(k)", "nth_value(id, 40)")
		}
	}
	a, b := r.IntN(60), r.IntN(60)
	bounds := []string{"UNBOUNDED PRECEDING", fmt.Sprint(a+b, " PRECEDING"), fmt.Sprint(b, " PRECEDING"), "CURRENT ROW",
		fmt.Sprint(a, " FOLLOWING"), fmt.Sprint(a+b, " FOLLOWING"), "UNBOUNDED FOLLOWING"}
	start := r.IntN(len(bounds) - 1)
	end := max(1, start+r.IntN(len(bounds)-start))
	return fmt.Sprintf("%s OVER (%s ORDER BY %s %s BETWEEN %s AND %s %s)", call, oneOf(r, "", "", "PARTITION BY id % 2", "PARTITION BY k / 3"),
		order, mode, bounds[start], bounds[end], oneOf(r, "", "", "", "", "", "EXCLUDE CURRENT ROW", "EXCLUDE GROUP", "EXCLUDE TIES"))
}

func randomLargeQuery(r *rand.Rand) string {
	switch n := 500 + r.IntN(3000); r.IntN(10) {
	case 0:
		return fmt.Sprintf(`WITH RECURSIVE w(i, n) AS (SELECT k, 1.0 FROM t WHERE id < %d UNION SELECT (i * %d + d) %% %d, 1.00 FROM w, (VALUES (1), (2)) v(d))
			SELECT * FROM w %s`, 2+r.IntN(40), 1+r.IntN(9), n, oneOf(r, "", "JOIN w again USING (i)"))
	case 1:
		return fmt.Sprintf(`WITH RECURSIVE w(i, s) AS (SELECT id, s FROM t UNION ALL SELECT i * 2, s FROM w WHERE i < %d) SELECT * FROM w %s`,
			n, oneOf(r, "", "JOIN w again USING (i)"))
	case 2:
		return fmt.Sprintf(`SELECT percentile_cont(ARRAY[0, 0.25, NULL, 1]) WITHIN GROUP (ORDER BY k), percentile_disc(%f) WITHIN GROUP (ORDER BY s DESC),
			mode() WITHIN GROUP (ORDER BY k), sum(DISTINCT k ORDER BY k) FROM t GROUP BY id %% %d`, r.Float64(), 1+r.IntN(4))
	case 3:
		return fmt.Sprintf(`SELECT id, k IN (SELECT id * 2::int8 %[1]s), id NOT IN (SELECT k %[1]s), (k, id %% 9) IN (SELECT k, id %% 7 %[1]s),
			s::char(9) IN (SELECT (s || ' ')::varchar %[1]s), n IN (SELECT k %[1]s), k IN (SELECT k %[1]s AND false) FROM t`, fmt.Sprint("FROM t WHERE id < ", n/5))
	case 4:
		return fmt.Sprintf(`SELECT id, g.*, generate_series(1, id) FROM t LEFT JOIN ROWS FROM (generate_series(1, id * %d), generate_series(0.5, 1024))
			WITH ORDINALITY g(a, b, c) ON a < 2049 AND id <> 2 WHERE id < 4 UNION ALL SELECT 0, generate_series(1, %[1]d), generate_series(1, 1024), 0, 0`, n)
	}
	return fmt.Sprintf("SELECT id, %s, %s, %s FROM t", randomWindowCall(r), randomWindowCall(r), randomWindowCall(r))
}

// Seeded queries give PostgreSQL's answer in memory and on disk.
func TestSpillAsPostgres(t *testing.T) {
	postgres, err := pgx.Connect(t.Context(), testenv.Postgres(t, "jit=off"))
	if err != nil {
		t.Fatal(err)
	}
	defer postgres.Close(t.Context())
	roomy, tight := nodetest.Start(t).Connect(t), connectTight(t)
	for _, c := range []*pgx.Conn{postgres, roomy, tight} {
		nodetest.Exec(t, c, "SET miracledb.route = 'row'", "CREATE TABLE t (id int PRIMARY KEY, k int, n numeric, s text)",
			`INSERT INTO t SELECT i, nullif(i * 7919 % 211, 7), CASE WHEN i = 99 THEN 'NaN' ELSE round(i % 13 / 4.0, i / 200) END, (i * 31 % 500)::text
			FROM generate_series(1, 700) i`)
	}
	for seed := range uint64(80) {
		q := "SELECT count(*), md5(string_agg(md5(q::text), '' ORDER BY md5(q::text))) FROM (" + randomLargeQuery(rand.New(rand.NewPCG(seed, 0))) + ") q"
		if want, memory, disk := nodetest.Text(t, postgres, q), nodetest.Text(t, roomy, q), nodetest.Text(t, tight, q); memory != want || disk != want {
			t.Errorf("seed %d: %s\nPostgreSQL %s\nin memory  %s\non disk    %s", seed, q, want, memory, disk)
		}
	}
}
