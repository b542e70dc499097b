package postgres_test

import "testing"

// A backlog takes fewer appends than it has transactions, and still yields every version of a row.
func TestBacklogIsCommittedInGroups(t *testing.T) {
	p := newPair(t)
	p.source("CREATE TABLE t (id numeric PRIMARY KEY, n int UNIQUE); INSERT INTO t VALUES (0, 0)", "CREATE TABLE bare (n int); ALTER TABLE bare REPLICA IDENTITY FULL")
	p.subscribe()
	token := p.text(p.here, "SELECT max(_token) FROM changes('t', snapshot => true, follow => false)")
	p.local("ALTER SUBSCRIPTION s DISABLE")
	p.source("SET synchronous_commit = off", "INSERT INTO bare SELECT generate_series(1, 4000)", `DO $$ BEGIN FOR i IN 1..2000 LOOP
		INSERT INTO t VALUES (i, i); COMMIT;
		IF i % 50 = 0 THEN UPDATE t SET n = -i WHERE id = 0; COMMIT; END IF;
		IF i % 100 = 10 THEN DELETE FROM t WHERE id = i; COMMIT; INSERT INTO t VALUES (i + 0.0, i); COMMIT; END IF;
		IF i % 500 = 20 THEN UPDATE t SET id = -i WHERE id = i - 1; COMMIT; DELETE FROM bare WHERE n = i; COMMIT; END IF;
		IF i = 1000 THEN ALTER TABLE bare ADD m int; INSERT INTO bare VALUES (0, 1); COMMIT; END IF;
		END LOOP; END $$`)
	before := p.server.Log.End().Sequence
	p.local("ALTER SUBSCRIPTION s ENABLE")
	p.equal("t", "bare")
	if appends := p.server.Log.End().Sequence - before; appends > 1800 {
		t.Errorf("%d appends for about 2,100 transactions", appends)
	}
	p.await(p.here, "SELECT count(*) FROM changes('t', since => '"+token+"', follow => false) WHERE id IS NOT NULL", "2088")
}
