package runner_test

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestALongWaitNamesItsView(t *testing.T) {
	s := nodetest.Start(t)
	c := beside(t, s)
	createSlowView(t, c, "count(*)")
	notices := make(chan string, 8)
	config := c.Config()
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { notices <- n.Message + " " + n.Hint }
	reader, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = reader.Close(t.Context()) }()
	open := holdSlowView(t, c, "UPDATE t SET v = 10 * v")
	answer := make(chan string)
	go func() {
		text, _ := nodetest.TextErr(t.Context(), reader, "SELECT count FROM slow, (SELECT count(*) AS n FROM good) g")
		answer <- text
	}()
	if notice := <-notices; !strings.Contains(notice, `view "slow"`) || !strings.Contains(notice, "miracledb.read = stale") {
		t.Errorf("the notice is %q", notice)
	}
	// The hint holds for a session that has written the row, and after other definitions.
	answers(t, c, "CREATE TABLE unrelated (); COMMIT; SET miracledb.read = stale; SELECT count FROM slow", "0")
	open()
	if got := <-answer; got != "1" || len(notices) > 0 {
		t.Errorf("the reader got %q, and %d more notices", got, len(notices))
	}
}

func TestASimpleQueryGetsTheColumnsOfAMigration(t *testing.T) {
	s := nodetest.Start(t)
	owner, reader, watcher := s.Connect(t), s.Connect(t), s.Connect(t)
	for migration, want := range map[string]string{"ADD note text DEFAULT 'a'": "1|a", "ALTER id TYPE numeric(3,1)": "1.0"} {
		nodetest.Exec(t, owner, "DROP TABLE IF EXISTS t", "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)", "BEGIN", "ALTER TABLE t "+migration)
		answer := make(chan string)
		go func() {
			text, err := nodetest.TextErr(t.Context(), reader, "SELECT * FROM t WHERE id = 1")
			if err != nil {
				text = err.Error()
			}
			answer <- text
		}()
		nodetest.Eventually(t, watcher, "SELECT count(*) FROM pg_locks WHERE NOT granted", "1")
		nodetest.Exec(t, owner, "COMMIT")
		if got := <-answer; got != want {
			t.Errorf("behind %s the query returns %q, want %q", migration, got, want)
		}
	}
}
