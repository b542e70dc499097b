package simulation

import (
	"maps"
	"regexp"
	"strconv"
	"strings"
)

// view is a materialized view that a History can create.
type view struct {
	// query has $mark in a condition that holds for all rows, and may have $n. They stand for the variant, by which replacements differ.
	// A view that keeps its rows when it is replaced has $n only in a column "variant", which shows the query that has computed a row.
	query   string
	options string
	// needs is the materialized view that the query reads, or "".
	needs string
	// index is a column for CREATE INDEX.
	index string
	// key is a unique column that is not the view's own key. Publications name it in their option key.
	key string
	// oracle is the query that gives the view's rows, if that is another one than its own.
	oracle string
	// closes is set for a final view. It is the event time at which a row of the oracle must be in the view.
	closes string
	// ordered is set if the view keeps the order of its stream.
	ordered bool
	// open is set if the view meets a fault that is not fixed yet: see testdata/open.
	open bool
}

// The model has the rows of these views, because no query can compute them again.
const (
	lookupView = "priced"
	tierView   = "minutes"
)

const final = "emit = 'on_window_close'"

// leaps is a pattern whose conditions all fail on the value 7.
const leaps = " MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts MEASURES high.ts AS ts, high.id AS id PATTERN (low high) WITHIN INTERVAL '30' SECOND " +
	"DEFINE low AS 100 / (v - 7) BETWEEN -40 AND 0, high AS 100 / (v - 7) NOT BETWEEN -40 AND 0 AND id <> $mark)"

var views = map[string]view{
	"by_team": {index: "n", query: "SELECT team, count(*) AS n, sum(balance) AS total, max(balance) AS most FROM accounts WHERE id <> $mark AND id % 5 <> $n GROUP BY team"},
	"overall": {needs: "by_team", query: "SELECT count(*) AS teams, sum(total) + $n AS total, min(most) AS least FROM by_team WHERE n <> $mark"},
	"joined":  {index: "ticket", query: "SELECT a.id, a.note, a.balance + $n AS balance, m.ticket FROM accounts a LEFT JOIN members m USING (team) WHERE a.id <> $mark"},
	"outside": {query: "SELECT team, balance FROM accounts a WHERE NOT EXISTS (SELECT FROM members m WHERE m.team = a.team + $n) AND id <> $mark"},
	"richest": {index: "id", key: "id", query: "SELECT * FROM (SELECT team, id, note, row_number() OVER (PARTITION BY team ORDER BY balance DESC, id) AS place FROM accounts WHERE id <> $mark) r WHERE place <= 2 + $n"},
	"running": {query: "SELECT id, note, sum(balance + $n) OVER (PARTITION BY team ORDER BY id) AS total FROM accounts WHERE id <> $mark"},
	"tiles":   {query: "SELECT id, note, ntile(2 + $n) OVER (ORDER BY balance, id), sum(balance) OVER (PARTITION BY team) FROM accounts WHERE id <> $mark"},
	"tied":    {query: "SELECT id, note, rank() OVER w, sum(balance + $n) OVER w FROM accounts WHERE id <> $mark WINDOW w AS (ORDER BY team)"},
	"poorer":  {query: "SELECT id, (SELECT count(*) + $n FROM accounts b WHERE b.team = a.team AND b.balance < a.balance) AS n FROM accounts a WHERE id <> $mark"},
	"above":   {key: "id", query: "SELECT id, note FROM accounts WHERE balance > (SELECT avg(balance) + $n FROM accounts) AND id <> $mark"},
	"either":  {query: "SELECT team FROM accounts WHERE id <> $mark EXCEPT ALL SELECT team + $n FROM members"},
	"reached": {query: "WITH RECURSIVE r (id) AS (SELECT team + $n FROM members UNION SELECT a.id FROM accounts a JOIN r ON a.balance = r.id) SELECT id FROM r WHERE id <> $mark"},
	"counted": {query: "WITH RECURSIVE r (id, n) AS (SELECT id, $n FROM accounts WHERE id <> $mark UNION ALL SELECT id, n + 1 FROM r WHERE n < 2) SELECT * FROM r"},
	"medians": {query: "SELECT team, percentile_disc(0.5) WITHIN GROUP (ORDER BY balance + $n), string_agg(id::text, '-' ORDER BY id) AS ids FROM accounts WHERE id <> $mark GROUP BY team"},
	"paired": {query: "SELECT team, u.* FROM (SELECT team, array_agg(id) AS ids, array_agg(note) AS notes, array_agg($n - balance) AS debts " +
		"FROM accounts WHERE id <> $mark GROUP BY team) g, unnest(ids, notes, debts) u (id, note, debt)"},
	"nearest": {query: "SELECT a.id, a.balance + $n AS balance, m.* FROM accounts a " +
		"LEFT JOIN LATERAL (SELECT team, ticket FROM members WHERE team <= a.balance ORDER BY team DESC LIMIT 1) m ON true WHERE a.id <> $mark"},
	"rivals": {needs: "by_team",
		query: "SELECT a.team, b.team AS rival FROM by_team a JOIN (SELECT team, count(*) + $n AS n FROM accounts GROUP BY team) b USING (n) WHERE a.team <> $mark"},
	"ordered":   {index: "code", query: "SELECT o.code, count(i.id) + $n AS n FROM orders o FULL JOIN items i ON i.parent = o.id WHERE coalesce(o.id, 0) <> $mark GROUP BY 1"},
	"visited":   {query: "SELECT window_start, window_end, count(*) + $n AS n FROM session(items, ts, '6 seconds') WHERE id <> $mark GROUP BY 1, 2"},
	"unmatched": {query: "SELECT a.id, b.team FROM accounts a LEFT JOIN accounts b ON b.team = (a.balance + $n) % 4 WHERE a.id <> $mark"},
	"kinds":     {query: "SELECT team, count(DISTINCT balance / 4) + $n AS kinds, min(note) AS note FROM accounts WHERE id <> $mark GROUP BY team"},
	"fragile":   {query: "SELECT id, 100 / (balance - $n) AS share FROM accounts WHERE id <> $mark"},
	"shares": {options: "on_fault = 'skip'", query: "SELECT id, 100 / balance + $n AS share FROM accounts WHERE id <> $mark",
		oracle: "SELECT id, 100 / balance + $n AS share FROM accounts WHERE balance IS DISTINCT FROM 0"},
	"spent":    {query: "SELECT a.team, count(DISTINCT c.v) AS kinds, sum(c.v) + $n AS total FROM clicks c JOIN accounts a ON a.id = c.k WHERE c.id <> $mark GROUP BY a.team"},
	"open":     {query: "SELECT window_start, count(*) + $n AS n FROM tumble(clicks, ts, '10 seconds') WHERE id <> $mark GROUP BY window_start"},
	"balances": {index: "total", query: "SELECT k, sum(amount) + $n AS total, last(note, _revision) AS latest, chain(amount ORDER BY _revision) FROM ledger WHERE amount <> $mark GROUP BY k"},
	"deposits": {ordered: true, index: "k", query: "SELECT k, id, amount, note FROM ledger WHERE amount > 2 AND amount <> $mark"},
	"clean":    {ordered: true, index: "k", query: "SELECT id, k, v, ts FROM clicks WHERE v <> 3 AND id <> $mark AND " + mayStall},
	"by_key":   {needs: "clean", query: "SELECT k, count(*) + $n AS n FROM clean WHERE id <> $mark GROUP BY k"},
	"closed": {options: final, closes: "window_end", index: "k",
		query: "SELECT window_start, window_end, k, count(*) AS n, sum(v) AS total, $n AS variant FROM tumble(clicks, ts, '10 seconds') WHERE id <> $mark GROUP BY 1, 2, 3"},
	"chained": {options: final, closes: "window_end", needs: "clean",
		query: "SELECT window_start, window_end, count(*) AS n, $n AS variant FROM tumble(clean, ts, '10 seconds') WHERE id <> $mark GROUP BY 1, 2"},
	"hopping": {options: final, closes: "window_end",
		query: "SELECT window_start, window_end, max(v) AS most, $n AS variant FROM hop(clicks, ts, '10 seconds', '30 seconds') WHERE id <> $mark GROUP BY 1, 2"},
	"sessions": {options: final, closes: "window_end",
		query: "SELECT k, window_start, window_end, count(*) AS n, $n AS variant FROM session(clicks, ts, '8 seconds', k) WHERE k <> $mark GROUP BY 1, 2, 3"},
	"previous": {options: final, closes: "ts", query: "SELECT id, ts, lag(v) OVER (PARTITION BY k ORDER BY ts) AS before, $n AS variant FROM clicks WHERE id <> $mark"},
	"firsts":   {options: final, closes: "ts", query: "SELECT id, k, ts, $n AS variant FROM deduplicate(clicks, ts, '20 seconds', k) WHERE id <> $mark"},
	"pairs": {options: final, closes: "ts",
		query: "SELECT a.id, b.id AS earlier, a.ts, $n AS variant FROM clicks a JOIN clicks b ON a.k = b.k AND b.ts BETWEEN a.ts - interval '3 seconds' AND a.ts WHERE a.id <> $mark"},
	"rises": {options: final, closes: "ts + interval '30 seconds'",
		query: "SELECT * FROM clicks MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts MEASURES high.ts AS ts, high.id AS id PATTERN (low high) WITHIN INTERVAL '30' SECOND " +
			"DEFINE low AS v < 5, high AS v >= 5 AND id <> $mark)"},
	"hours": {options: final, closes: "day + hour + interval '1 minute'",
		query: "SELECT window_start::date AS day, window_start::time AS hour, count(*) AS n, $n AS variant FROM tumble(clicks, ts, '1 minute') WHERE id <> $mark GROUP BY window_start"},
	"rolled": {options: final, closes: "window_end",
		query: "SELECT window_end, k, count(*) AS n, $n AS variant FROM (SELECT DISTINCT window_end, k, v FROM tumble(clicks, ts, '10 seconds') WHERE id <> $mark) d GROUP BY 1, ROLLUP (k)"},
	"best": {options: final, closes: "window_end", needs: "clean",
		query: "SELECT DISTINCT ON (k, window_start) id, window_end, $n AS variant FROM session(clean, ts, '8 seconds', k) WHERE id <> $mark ORDER BY k, window_start, v, id"},
	"leaders": {options: final, closes: "window_end",
		query: "SELECT id, window_end, place, $n AS variant FROM (SELECT *, rank() OVER (PARTITION BY window_end ORDER BY v DESC) AS place " +
			"FROM tumble(clicks, ts, '10 seconds') WHERE id <> $mark) r WHERE place <= 2"},
	"ratios": {options: final + ", on_fault = 'skip'", closes: "ts",
		query:  "SELECT id, ts, lag(100 / (v - 7)) OVER (PARTITION BY k ORDER BY ts) AS before FROM clicks WHERE id <> $mark",
		oracle: "SELECT id, ts, lag(100 / (v - 7)) OVER (PARTITION BY k ORDER BY ts) AS before FROM clicks WHERE v <> 7"},
	"leaps": {options: final + ", on_fault = 'skip'", closes: "ts + interval '30 seconds'",
		query: "SELECT * FROM clicks" + leaps, oracle: "SELECT * FROM (SELECT * FROM clicks WHERE v <> 7) c" + leaps},
	lookupView: {query: "SELECT c.id, a.balance FROM (SELECT * FROM clicks WHERE " + mayStall + ") c LEFT JOIN lookup(accounts) a ON a.id = c.k WHERE c.id <> $mark"},
	tierView:   {query: "SELECT time_bucket('1 minute', ts) AS minute, count(*) AS n, sum(v) AS total FROM readings WHERE id <> $mark GROUP BY 1"},
}

// markPattern finds the variant in a stored definition.
var markPattern = regexp.MustCompile(`90909(\d)`)

// instantiate returns the text of one variant of a query.
func instantiate(query string, variant int) string {
	n := strconv.Itoa(variant)
	return strings.NewReplacer("$mark", "90909"+n, "$n", n).Replace(query)
}

// oracleOf returns the query whose rows a variant of the view must have.
func (v view) oracleOf(variant int) string {
	if v.oracle != "" {
		return instantiate(v.oracle, variant)
	}
	return instantiate(v.query, variant)
}

// isModeled reports whether the model has the rows of a view.
func isModeled(name string) bool { return name == lookupView || name == tierView }

// ofAnyVariant counts rows without their column "variant".
func ofAnyVariant(rows []row) bag {
	b := bag{}
	for _, r := range rows {
		r = maps.Clone(r)
		delete(r, "variant")
		b[r.String()]++
	}
	return b
}
