package session_test

import (
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A foreign key's index is for parents with few children: where they share many, the analytical engine reads the table.
func TestRouteByForeignKey(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE states (id int PRIMARY KEY)", "CREATE TABLE people (id int PRIMARY KEY)",
		"CREATE TABLE orders (id int PRIMARY KEY, state int REFERENCES states, buyer int REFERENCES people)",
		"INSERT INTO states VALUES (0), (1)", "INSERT INTO people SELECT generate_series(0, 999)", "INSERT INTO orders SELECT i, i % 2, i % 1000 FROM generate_series(1, 12000) i")
	for column, want := range map[string]string{"state": "Route: analytical engine", "buyer": "Route: row executor"} {
		if got := nodetest.Text(t, c, "EXPLAIN SELECT sum(state + buyer) FROM orders WHERE "+column+" = 1"); !strings.HasPrefix(got, want) {
			t.Errorf("by %s:\n%s\nwant %s", column, got, want)
		}
	}
}
