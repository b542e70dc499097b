package session_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestChannelsAndAdvisoryLocksBelongToOneDatabase(t *testing.T) {
	s := nodetest.Start(t)
	first, second := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, first, "CREATE DATABASE other", "LISTEN news", "SELECT pg_advisory_lock(1), pg_advisory_lock(1, 2)")
	other, err := pgx.Connect(t.Context(), "postgres://miracledb@"+s.PG+"/other?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close(t.Context())
	const try = "SELECT pg_try_advisory_lock(1), pg_try_advisory_lock(1, 2)"
	nodetest.Expect(t, other, try, "t|t")
	nodetest.Expect(t, second, try, "f|f")
	nodetest.Expect(t, second, "SELECT objid, objsubid, count(DISTINCT database) FROM pg_locks WHERE locktype = 'advisory' GROUP BY 1, 2 ORDER BY 1", "1|1|2\n2|2|2")
	nodetest.Exec(t, other, "NOTIFY news, 'foreign'")
	nodetest.Exec(t, second, "NOTIFY news, 'own'")
	if n, err := first.WaitForNotification(t.Context()); err != nil || n.Payload != "own" {
		t.Errorf("the first notification is %+v, %v", n, err)
	}
}

func TestHeldCursorWithoutScrollOnlyMovesForward(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "BEGIN", "DECLARE c NO SCROLL CURSOR WITH HOLD FOR SELECT generate_series(1, 5)", "FETCH 2 FROM c", "COMMIT")
	for _, move := range []string{"BACKWARD 1", "FIRST", "ABSOLUTE 0"} {
		nodetest.Refused(t, c, "FETCH "+move+" FROM c", "55000")
	}
	nodetest.Expect(t, c, "FETCH 1 FROM c", "3")
}
