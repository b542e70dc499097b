package simulation

import (
	"slices"
	"strings"
)

// The operation "swap" moves a view with a temporal join to a new table, and drops the table that the view has read so far. Its objects have
// schemas of their own, which the model does not know. Instead, each event carries the price that the view must find for it.

const swapSchema = "passingswap"

// swap moves the view to a new table of prices twice, with some sales after each move. Between those it renames the schema of the table. With
// "view", the temporal join reads a view of that table.
func (r *run) swap(o Operation) error {
	for range 2 {
		schema := swapSchema + r.source.next()
		raiseAndSell := func(schema string) []string {
			return []string{"UPDATE " + schema + ".prices SET price = price + 1", "INSERT INTO " + swapSchema + ".sales TABLE " + schema + ".prices"}
		}
		move := defineSwap(schema, r.swappedSchemas, o.has("view"))
		rename := "ALTER SCHEMA " + schema + " RENAME TO " + schema + "_renamed"
		r.swappedSchemas = append(r.swappedSchemas, schema, schema+"_renamed")
		for _, sql := range slices.Concat([]string{move}, raiseAndSell(schema), []string{rename}, raiseAndSell(schema+"_renamed")) {
			// After a failure it is unknown which table the view reads, so nothing more may be sold.
			if _, err := r.client.query(r.leader(), sql); err != nil {
				return r.judge(sql, err)
			}
		}
	}
	return nil
}

// defineSwap returns a transaction that creates a schema with a table of prices, makes the view read it, and drops the earlier schemas.
func defineSwap(schema string, earlier []string, readsView bool) string {
	prices := schema + ".prices"
	input := prices
	if readsView {
		input += "_copy"
	}
	statements := []string{
		"CREATE SCHEMA IF NOT EXISTS @",
		"CREATE TABLE IF NOT EXISTS @.sales (item int, expected int) WITH (append_only)",
		"CREATE SCHEMA " + schema,
		"CREATE TABLE " + prices + " (item int PRIMARY KEY, price int)",
		"INSERT INTO " + prices + " VALUES (1, 0)",
		"CREATE MATERIALIZED VIEW " + prices + "_copy AS TABLE " + prices,
		"CREATE OR REPLACE MATERIALIZED VIEW @.priced AS SELECT s.expected, p.price FROM @.sales s LEFT JOIN lookup(" + input + ") p USING (item)",
	}
	for _, name := range earlier {
		statements = append(statements, "DROP SCHEMA IF EXISTS "+name+" CASCADE")
	}
	return strings.ReplaceAll(strings.Join(statements, "; "), "@", swapSchema)
}

// checkSwaps checks that the view has each sale once, with the price that applied to it.
func (in *inspection) checkSwaps() error {
	if len(in.swappedSchemas) == 0 {
		return nil
	}
	const sales, priced = "SELECT expected, expected AS price FROM " + swapSchema + ".sales", "TABLE " + swapSchema + ".priced"
	results, err := in.client.snapshot(in.at, priced, sales)
	if err != nil { // The statement that creates the objects may have failed, and a restored copy may be older than it.
		return in.judge("reading the sales", err, "42P01", "3F000")
	}
	if difference := describeDifference(bagOf(results[0]), bagOf(results[1])); difference != "" {
		return violation("a temporal join finds the row of its event's Position", "%s", difference)
	}
	return nil
}

// swapBeforeCheckpoint crashes when some stores have dropped a table, but a stalled view has kept the next checkpoint from completing.
func (g *generator) swapBeforeCheckpoint() {
	g.add("create clean")
	g.add("flush checkpoint")
	g.add("stall for=9s")
	g.add("sql click(%d,1,1)", g.IntN(keys))
	g.add("swap %s", g.maybe("view"))
	g.add("flush %s", g.oneOf("tables", "tables", "views", "tables views", "tables columnar"))
	g.add("crash %s %s", g.oneOf("kill", "power"), g.maybe("all"))
}
