package postgres_test

import (
	"context"
	"fmt"
	"testing"
)

// synchronous makes the source's commits wait for the subscription.
func (p *pair) synchronous() {
	p.Helper()
	p.source("ALTER SYSTEM SET synchronous_standby_names = 's'", "SELECT pg_reload_conf()")
	p.await(p.there, "SELECT sync_state FROM pg_stat_replication", "sync")
}

// commit requires that transactions on the source return.
func (p *pair) commit(transactions ...string) {
	p.Helper()
	ctx, cancel := context.WithTimeout(p.Context(), patience/3)
	defer cancel()
	for _, text := range transactions {
		if _, err := p.there.Exec(ctx, text); err != nil {
			p.Fatalf("%s: %v", text, err)
		}
	}
}

func (p *pair) equalWithoutAlarm(tables ...string) {
	p.Helper()
	p.equal(tables...)
	p.ready()
	p.await(p.here, "SELECT bool_or(table_differs) FROM miracledb_subscriptions", "f")
}

func TestSourceWaitsForTheSubscription(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source("CREATE TABLE t (id int PRIMARY KEY, n int DEFAULT 7)", "CREATE TABLE bare (x int)", "ALTER TABLE bare REPLICA IDENTITY FULL")
		p.subscribe()
		p.synchronous()
		for _, transactions := range [][]string{
			{"INSERT INTO t SELECT generate_series(1, 9); INSERT INTO bare VALUES (1), (2)", "ANALYZE t", "UPDATE t SET n = id", "CREATE SEQUENCE unpublished"},
			{"ALTER TABLE t ADD a text DEFAULT 'a'", "UPDATE t SET a = 'b' WHERE id = 1"},
			{"ALTER TABLE t RENAME n TO m; INSERT INTO t VALUES (10, 10); DELETE FROM t WHERE id = 2; UPDATE t SET id = 11 WHERE id = 3", "UPDATE t SET m = 0 WHERE id = 10"},
			{"ALTER TABLE bare ADD y int; INSERT INTO bare VALUES (3, 3); DELETE FROM bare WHERE x = 1"},
			{"ALTER TABLE t ALTER m TYPE int USING m + 1; INSERT INTO t VALUES (12, 12)"},
			{"INSERT INTO t VALUES (13, 13); ALTER TABLE t RENAME a TO b; INSERT INTO t VALUES (14, 14, 'c')"},
			{"TRUNCATE t; INSERT INTO t VALUES (1, 1)"},
		} {
			p.commit(transactions...)
			p.equalWithoutAlarm("t", "bare")
		}
	})
}

// Another transaction holds up the copy, so the rows of the updates are not here, or are stale.
func TestUnchangedValuesOfATransactionThatWaits(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TABLE t (id int PRIMARY KEY, n int, big text)", "INSERT INTO t SELECT id, 0, "+toasted+" FROM generate_series(1, 4) id")
	p.subscribe()
	p.local("DELETE FROM t WHERE id <= 2", "UPDATE t SET big = 'stale'")
	other := p.connect(p.dsn)
	p.text(other, "BEGIN; SELECT pg_current_xact_id()")
	p.local("SELECT resync_table('t')", "SET miracledb.read = stale")
	p.synchronous()
	p.commit("UPDATE t SET n = 1 WHERE id IN (1, 3)", "UPDATE t SET id = 5 WHERE id = 2",
		fmt.Sprintf("UPDATE t SET big = reverse(%s) WHERE id = 4; UPDATE t SET n = 2 WHERE id = 4", toasted))
	p.equal("t")
	p.text(other, "ROLLBACK")
	p.equalWithoutAlarm("t")
}

// The worker needs the table for an earlier transaction, while a later one has its lock and waits for the worker.
func TestLockOfALaterTransactionThatWaits(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TABLE t (id int PRIMARY KEY, n int DEFAULT 1, big text)", "INSERT INTO t SELECT id, 0, "+toasted+" FROM generate_series(1, 2) id")
	p.subscribe()
	p.synchronous()
	p.local("ALTER SUBSCRIPTION s DISABLE", "DELETE FROM t WHERE id = 1")
	p.source("BEGIN; SET LOCAL synchronous_commit = local; UPDATE t SET n = 5; COMMIT", "BEGIN; ALTER TABLE t ADD z int")
	p.local("ALTER SUBSCRIPTION s ENABLE")
	p.commit("COMMIT")
	p.equalWithoutAlarm("t")
}
