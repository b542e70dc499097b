package session_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// Two sessions that wait for each other are found out, whichever kinds of locks make the circle: one goes on.
func TestDeadlocks(t *testing.T) {
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (i int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 0), (2, 0)")
	for _, d := range [][4]string{
		{"SELECT pg_advisory_lock(1)", "SELECT pg_advisory_lock(2)", "SELECT pg_advisory_lock(2)", "SELECT pg_advisory_lock(1)"},
		{"SELECT pg_advisory_xact_lock(1)", "SELECT pg_advisory_lock(2)", "SELECT pg_advisory_lock_shared(2)", "SELECT pg_advisory_xact_lock(1)"},
		{"SELECT pg_advisory_lock(1)", "UPDATE t SET v = 1 WHERE i = 1", "UPDATE t SET v = 2 WHERE i = 1", "SELECT pg_advisory_lock(1)"},
		{"SELECT pg_advisory_xact_lock(1)", "LOCK t IN SHARE MODE", "UPDATE t SET v = 2 WHERE i = 1", "SELECT pg_advisory_lock(1)"},
		{"LOCK t IN SHARE MODE", "LOCK t IN SHARE MODE", "UPDATE t SET v = 1 WHERE i = 1", "UPDATE t SET v = 1 WHERE i = 2"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		a, b := s.Connect(t), s.Connect(t)
		nodetest.Exec(t, a, "BEGIN", d[0])
		nodetest.Exec(t, b, "BEGIN", d[1])
		ended := make(chan error, 2)
		for c, last := range map[*pgx.Conn]string{a: d[2], b: d[3]} {
			go func() {
				_, err := c.Exec(ctx, last)
				if err != nil {
					_ = c.Close(context.Background()) // its advisory locks go with it
				}
				ended <- err
			}()
		}
		first, second := <-ended, <-ended
		if err := errors.Join(first, second); first != nil && second != nil || code(err) != "40P01" {
			t.Errorf("%q: %v, %v", d, first, second)
		}
		cancel()
		_ = errors.Join(a.Close(ctx), b.Close(ctx))
	}
}

// A table of jobs gives each to one of its many workers.
func TestJobQueue(t *testing.T) {
	s := nodetest.Start(t)
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE jobs (id int PRIMARY KEY, state text)", "INSERT INTO jobs SELECT g, 'new' FROM generate_series(1, 200) g")
	var mu sync.Mutex
	taken := map[int]int{}
	var wg sync.WaitGroup
	for range 8 {
		c := s.Connect(t)
		wg.Go(func() {
			for {
				var id int
				err := c.QueryRow(t.Context(), `UPDATE jobs SET state = 'done' WHERE id =
					(SELECT id FROM jobs WHERE state = 'new' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING id`).Scan(&id)
				if errors.Is(err, pgx.ErrNoRows) {
					return
				}
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				taken[id]++
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	for id, n := range taken {
		if n != 1 {
			t.Errorf("job %d was taken %d times", id, n)
		}
	}
	if len(taken) != 200 {
		t.Errorf("%d jobs were taken", len(taken))
	}
}

// The deletion of row 2 is forgotten before the UPDATE reaches its key, which has another row by then.
func TestStatementStartsAgainAfterForgottenDeletion(t *testing.T) {
	s := nodetest.Start(t)
	c, holder, waiter := s.Connect(t), s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, v text)", "INSERT INTO t VALUES (1, 'a'), (2, 'old')",
		"CREATE TABLE other (id int PRIMARY KEY)", "INSERT INTO other SELECT generate_series(1, 70000)")
	nodetest.Exec(t, holder, "BEGIN", "SELECT FROM t WHERE id = 1 FOR UPDATE")
	ended := make(chan error)
	go func() {
		_, err := waiter.Exec(t.Context(), "UPDATE t SET v = v || '!'")
		ended <- err
	}()
	nodetest.Eventually(t, c, "SELECT count(*) FROM pg_locks WHERE NOT granted", "1")
	nodetest.Exec(t, c, "DELETE FROM t WHERE id = 2", "INSERT INTO t VALUES (2, 'new'), (3, 'new')")
	for last := 5000; last <= 70000; last += 5000 {
		nodetest.Exec(t, c, fmt.Sprint("DELETE FROM other WHERE id <= ", last))
	}
	nodetest.Exec(t, holder, "COMMIT")
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	// One commit has inserted both rows, so the UPDATE must have seen both or neither.
	nodetest.Expect(t, c, "SELECT count(DISTINCT v) FROM t WHERE id > 1", "1")
}
