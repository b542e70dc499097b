package runner_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// startIndex runs a statement that builds an index of t, and returns when it waits at the row 300. The statement has a verb for a condition.
func startIndex(t *testing.T, builder, c *pgx.Conn, statement string) (finish func() error) {
	t.Helper()
	condition, open := gate(t, 300)
	done := background(builder, fmt.Sprintf(statement, condition))
	nodetest.Eventually(t, c, "SELECT tuples_done FROM pg_stat_progress_create_index", "300")
	return func() error {
		open()
		return <-done
	}
}

func wantIndexesOfRows(t *testing.T, c *pgx.Conn) {
	t.Helper()
	nodetest.Expect(t, c, "SELECT check_relation('t')", "[]")
}

func TestIndexIsBuiltBesideWriters(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	table(t, c, 3000)
	finish := startIndex(t, s.Connect(t), c, "CREATE UNIQUE INDEX CONCURRENTLY by_v ON t (v) WHERE %s")
	// The rows 1 and 2 exchange their values, and so do a row that has its entry and one that has none yet.
	nodetest.Exec(t, c, "UPDATE t SET v = 3 - v WHERE id <= 2", "UPDATE t SET v = 1010 - v WHERE id IN (10, 1000)", "DELETE FROM t WHERE id IN (20, 2000)",
		"INSERT INTO t VALUES (4000, 0, 20), (4001, 0, 7), (4002, 0, NULL), (4003, 0, NULL)", "UPDATE t SET v = -7 WHERE id = 4001",
		"UPDATE t SET v = v + 10000 WHERE id BETWEEN 1500 AND 2900")
	if err := finish(); err != nil {
		t.Fatal(err)
	}
	wantIndexesOfRows(t, c)
	for _, taken := range []int{1, 7, -7, 20, 1000, 11500} {
		nodetest.Refused(t, c, fmt.Sprintf("INSERT INTO t VALUES (5000, 0, %d)", taken), "23505")
	}
	nodetest.Exec(t, c, "INSERT INTO t VALUES (5000, 0, 2000), (5001, 0, 1500)")
	nodetest.Expect(t, c, "SELECT count(*) FROM pg_stat_progress_create_index", "0")
}

func TestDuplicateFromAWriterFailsTheIndex(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	table(t, c, 1000)
	finish := startIndex(t, s.Connect(t), c, "CREATE UNIQUE INDEX CONCURRENTLY by_v ON t (v) WHERE %s")
	nodetest.Exec(t, c, "INSERT INTO t VALUES (2000, 0, 5)")
	err := finish()
	if refusal, ok := errors.AsType[*pgconn.PgError](err); !ok || refusal.Code != "23505" {
		t.Fatalf("the index was created over duplicates: %v", err)
	}
	nodetest.Expect(t, c, "SELECT count(*) FROM pg_indexes WHERE indexname = 'by_v'", "0")
	nodetest.Exec(t, c, "DELETE FROM t WHERE id = 5", "CREATE UNIQUE INDEX CONCURRENTLY by_v ON t (v)")
	wantIndexesOfRows(t, c)
}

func TestIndexHoldsUpNoOtherTable(t *testing.T) {
	for name, statement := range map[string]string{
		"alone":         "CREATE INDEX ON t (v) WHERE %s",
		"among changes": "BEGIN; UPDATE t SET v = 0 WHERE id < 5; CREATE INDEX ON t (k) WHERE %s; DELETE FROM t WHERE id = 7; COMMIT",
	} {
		t.Run(name, func(t *testing.T) {
			s := nodetest.Start(t)
			c := s.Connect(t)
			table(t, c, 1000)
			nodetest.Exec(t, c, "CREATE TABLE other (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW n AS SELECT count(*) FROM other")
			condition, open := gate(t, 300)
			builder := s.Connect(t)
			done := background(builder, fmt.Sprintf(statement, condition))
			for i := range 20 {
				nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO other VALUES (%d)", i))
				answers(t, c, "TABLE n", fmt.Sprint(i+1))
			}
			open()
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			wantIndexesOfRows(t, c)
		})
	}
}

// The next index gets the id of the one that the kill has interrupted.
func TestKillRemovesStagedEntries(t *testing.T) {
	p := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"))
	c := p.Connect(t)
	table(t, c, 1000)
	startIndex(t, p.Connect(t), c, "CREATE INDEX CONCURRENTLY ON t (repeat(v::text, 2000)) WHERE %s")
	nodetest.Exec(t, c, "INSERT INTO t VALUES (2000, 0, 0)", "CHECKPOINT")
	c = p.Restart(t).Await(t).Connect(t)
	nodetest.Exec(t, c, "CREATE INDEX ON t (k)")
	wantIndexesOfRows(t, c)
}
