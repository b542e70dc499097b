package simulation

import (
	"fmt"
	"strings"
)

// The operation "restate" changes the stored events of two streams, one of them keyed. They have a schema of their own, which the model does
// not know. Instead, each transaction makes the same change to a table, which the streams and their views must equal.

const restatedSchema = "restated"

var restatedObjects = []string{
	"CREATE SCHEMA IF NOT EXISTS @",
	"CREATE TABLE IF NOT EXISTS @.expected (id int PRIMARY KEY, k int, n bigint)",
	"CREATE TABLE IF NOT EXISTS @.plain (id int, k int, n int) WITH (append_only, partitions = 2)",
	"CREATE TABLE IF NOT EXISTS @.keyed (id int, k int, n int) WITH (append_only, key = 'k', event_id = 'id')",
	"CREATE MATERIALIZED VIEW IF NOT EXISTS @.copied AS SELECT id, k, n FROM @.plain WHERE id >= 0",
	"CREATE MATERIALIZED VIEW IF NOT EXISTS @.totals AS SELECT k, sum(n) AS n FROM @.copied GROUP BY k",
	"CREATE MATERIALIZED VIEW IF NOT EXISTS @.counts AS SELECT k, count(id) AS n FROM @.keyed GROUP BY k",
}

// restatements has the change of the table and that of a stream, whose name is $s. No conversion gives the same result when it runs twice.
var restatements = map[string][2]string{
	"convert":   {"UPDATE @.expected SET n = (n * 3 + k) % 1000", "ALTER TABLE $s ALTER n TYPE bigint USING (n * 3 + k) % 1000"},
	"narrow":    {"UPDATE @.expected SET n = n + 1", "ALTER TABLE $s ALTER n TYPE int USING n + 1"},
	"remove":    {"DELETE FROM @.expected WHERE n % 3 = 0", "SELECT remove_events('$s', 'n % 3 = 0')"},
	"truncate":  {"DELETE FROM @.expected", "TRUNCATE $s"},
	"reprocess": {"SELECT", "SELECT reprocess('$s')"},
}

// restate appends some events, and then commits the restatements that its words name.
func (r *run) restate(o Operation) error {
	var changes []string
	for _, word := range o.Words {
		if change, ok := restatements[word]; ok {
			changes = append(changes, change[0], strings.ReplaceAll(change[1], "$s", "@.plain"), strings.ReplaceAll(change[1], "$s", "@.keyed"))
		}
	}
	rows := fmt.Sprintf(" SELECT %s * 10 + i, i %% 3, i FROM generate_series(0, 6) i", r.source.next())
	appends := []string{"INSERT INTO @.expected" + rows, "INSERT INTO @.plain" + rows, "INSERT INTO @.keyed" + rows}
	r.hasRestated = true
	// An append between the UPDATE and the changes of the streams would be converted in the streams alone, as it would in PostgreSQL.
	if err := r.joinBackground(); err != nil {
		return err
	}
	for _, statements := range [][]string{restatedObjects, appends} {
		sql := inRestatedSchema(statements...)
		if _, err := r.client.query(r.leader(), sql); err != nil {
			return r.judge(sql, err)
		}
	}
	if len(changes) == 0 {
		return nil
	}
	return r.define(inRestatedSchema(changes...), o.has("background"), func(*world) {})
}

func inRestatedSchema(statements ...string) string {
	return strings.ReplaceAll(strings.Join(statements, "; "), "@", restatedSchema)
}

// checkRestatements compares the streams, the heap's copy of the keyed one and the views with the table.
func (in *inspection) checkRestatements() error {
	if !in.hasRestated {
		return nil
	}
	const rows = "SELECT id, k, n FROM @.expected"
	for _, pair := range [][2]string{
		{"TABLE @.plain", rows},
		{"TABLE @.keyed", rows},
		{"TABLE @.copied", rows},
		{"SELECT * FROM @.keyed WHERE k = 1", rows + " WHERE k = 1"},
		{"TABLE @.totals", "SELECT k, sum(n) AS n FROM @.expected GROUP BY k"},
		{"TABLE @.counts", "SELECT k, count(*) AS n FROM @.expected GROUP BY k"},
	} {
		results, err := in.client.snapshot(in.at, inRestatedSchema(pair[0]), inRestatedSchema(pair[1]))
		if err != nil { // The statement that creates the objects may have failed, and a restored copy may be older than it.
			return in.judge("reading restated events", err, "42P01", "3F000")
		}
		if difference := describeDifference(bagOf(results[0]), bagOf(results[1])); difference != "" {
			return violation("a restatement changes each event once", "%s: %s", pair[0], difference)
		}
	}
	return nil
}

// restate adds a transaction of restatements, and often a crash that finds the stores at different Positions.
func (g *generator) restate() {
	kind := func() string { return g.oneOf("convert", "convert", "narrow", "remove", "truncate", "reprocess") }
	if g.chance(40) {
		g.add("restate")
		g.add("flush %s", g.oneOf("checkpoint", "columnar", "tables"))
	}
	g.add("restate %s %s %s", kind(), g.maybe(kind()), g.maybe("background"))
	if g.chance(50) {
		g.add("flush %s", g.oneOf("tables", "views", "columnar", "tables views"))
		g.add("crash %s %s", g.oneOf("kill", "power"), g.maybe("all"))
	}
}
