package session_test

import (
	"context"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// An UPDATE with FROM starts again when it has waited for a row that was changed. It returns each row once, and its subqueries read the
// state that the last attempt began with.
func TestReturningOfAStatementThatStartsAgain(t *testing.T) {
	s := nodetest.Start(t)
	holder, waiter := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, holder, "CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t VALUES (1, 1), (2, 2)",
		"CREATE MATERIALIZED VIEW size AS SELECT count(*) FROM t")
	for subquery, want := range map[string]string{"SELECT sum(n) FROM t": "1|2|21\n2|21|21", "TABLE size": "1|2|2\n2|21|2"} {
		nodetest.Exec(t, holder, "UPDATE t SET n = id", "BEGIN", "UPDATE t SET n = 20 WHERE id = 2")
		committed := make(chan error)
		time.AfterFunc(100*time.Millisecond, func() { // the answer is the same if this commit comes first
			_, err := holder.Exec(context.Background(), "COMMIT")
			committed <- err
		})
		nodetest.Expect(t, waiter, "UPDATE t SET n = n + step FROM (SELECT 1 AS step) s RETURNING id, n, ("+subquery+")", want)
		if err := <-committed; err != nil {
			t.Fatal(err)
		}
	}
}
