package session_test

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A constraint that is added holds for the rows that are there, or is not added.
func TestAddedConstraintsAreChecked(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE p (id int PRIMARY KEY)", "INSERT INTO p VALUES (1)",
		"CREATE TABLE t (id int PRIMARY KEY, a int, b int)", "INSERT INTO t VALUES (1, 1, NULL), (2, 1, 7)")
	for _, f := range []struct{ sql, state string }{
		{"ALTER TABLE t ADD CHECK (a > 1)", "23514"},
		{"ALTER TABLE t ADD UNIQUE (a)", "23505"},
		{"ALTER TABLE t ALTER COLUMN b SET NOT NULL", "23502"},
		{"ALTER TABLE t ADD COLUMN c int NOT NULL", "23502"},
		{"ALTER TABLE t ADD FOREIGN KEY (b) REFERENCES p", "23503"},
		{"ALTER TABLE t ADD FOREIGN KEY (b) REFERENCES t", "23503"},
	} {
		_, err := c.Exec(context.Background(), f.sql)
		var e *pgconn.PgError
		if !errors.As(err, &e) || e.Code != f.state {
			t.Errorf("%s: %v, wanted %s", f.sql, err, f.state)
		}
	}
	nodetest.Exec(t, c, "ALTER TABLE t ADD CHECK (a > 0), ADD UNIQUE (b), ADD FOREIGN KEY (a) REFERENCES p, ADD COLUMN d int NOT NULL DEFAULT 4",
		"ALTER TABLE t ALTER COLUMN d DROP DEFAULT")
	for _, want := range []string{"1|1||4\n2|1|7|4", "1|1||4\n2|1|7|4\n3|1|8|5"} {
		for _, route := range []string{"row", "analytic"} {
			nodetest.Exec(t, c, "SET miracledb.route = "+route)
			if got := nodetest.Text(t, c, "SELECT * FROM t ORDER BY id"); got != want {
				t.Errorf("%s route: %q", route, got)
			}
		}
		nodetest.Exec(t, c, "INSERT INTO t VALUES (3, 1, 8, 5) ON CONFLICT DO NOTHING")
	}
	if _, err := c.Exec(context.Background(), "INSERT INTO t VALUES (4, 2, 9, 5)"); err == nil {
		t.Error("a foreign key that was added is not kept")
	}
}

// A table may refer to itself, and is defined again after a rollback with ids of its own.
func TestCreateAgain(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	create := "CREATE TABLE tree (id int PRIMARY KEY, parent int REFERENCES tree, name text UNIQUE)"
	nodetest.Exec(t, c, "BEGIN", create, "ROLLBACK", "BEGIN", create, "COMMIT", "INSERT INTO tree VALUES (1, NULL, 'root'), (2, 1, 'leaf')")
	if _, err := c.Exec(context.Background(), "INSERT INTO tree VALUES (3, 7, 'x')"); err == nil {
		t.Error("a row refers to one that is not there")
	}
	if got := nodetest.Text(t, c, "SELECT id FROM tree WHERE name = 'leaf'"); got != "2" {
		t.Error(got)
	}
}

// A view that is stored by its table's primary key gets another key with the table, and so do the views over it.
func TestViewsFollowAChangeOfThePrimaryKey(t *testing.T) {
	for _, alter := range []string{"DROP CONSTRAINT t_pkey", "DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (v)"} {
		c := nodetest.Start(t).Connect(t)
		nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 1)", "CREATE VIEW plain AS SELECT * FROM t",
			"CREATE MATERIALIZED VIEW direct AS SELECT * FROM t", "CREATE MATERIALIZED VIEW through AS SELECT * FROM plain",
			"CREATE MATERIALIZED VIEW stacked AS SELECT * FROM direct", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM stacked",
			"CREATE MATERIALIZED VIEW joined AS SELECT d.* FROM direct d JOIN t USING (id, v)",
			"CREATE MATERIALIZED VIEW grouped AS SELECT id, v FROM t GROUP BY id")
		var e *pgconn.PgError
		if _, err := c.Exec(t.Context(), "ALTER TABLE t "+alter); !errors.As(err, &e) || e.Code != "2BP01" {
			t.Fatalf("%s under a view that groups by the key: %v", alter, err)
		}
		nodetest.Exec(t, c, "DROP MATERIALIZED VIEW grouped", "ALTER TABLE t "+alter, "INSERT INTO t VALUES (1, 2), (1, 3)", "DELETE FROM t WHERE v = 3")
		for _, view := range []string{"direct", "through", "stacked", "joined"} {
			nodetest.Expect(t, c, "SELECT * FROM "+view+" ORDER BY v", "1|1\n1|2")
		}
		nodetest.Expect(t, c, "SELECT * FROM total", "2")
	}
}
