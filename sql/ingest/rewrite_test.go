package ingest_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The copies that ALTER TABLE writes supersede no rejected record; other changes of the same transaction do.
func TestRetryAfterRewrite(t *testing.T) {
	for _, c := range []struct{ alter, counts, rows string }{
		{"ALTER TABLE t ALTER v TYPE int", "1|0|0", "1|100000"},
		{"BEGIN; ALTER TABLE t ALTER v TYPE int; ALTER TABLE t ALTER v TYPE bigint; COMMIT", "1|0|0", "1|100000"},
		{"BEGIN; ALTER TABLE t ALTER v TYPE int; UPDATE t SET v = 2; COMMIT", "0|1|0", "1|2"},
		{"BEGIN; UPDATE t SET v = 2; ALTER TABLE t ALTER v TYPE int; COMMIT", "0|1|0", "1|2"},
	} {
		s := start(t)
		s.exec("CREATE TABLE t (id int PRIMARY KEY, v smallint) WITH (keep_topic)")
		s.produce("t", "1", `{"v":1}`)
		s.produce("t", "1", `{"v":100000}`)
		s.expect("SELECT count(*) FROM t__rejected", "1")
		s.exec(c.alter)
		s.expect("CALL retry_rejected('t')", c.counts)
		s.expect("SELECT * FROM t", c.rows)
		s.exec("DROP TABLE t", "CREATE TABLE t (id int PRIMARY KEY, v int)")
		s.expect("SELECT * FROM t", c.rows)
	}
}

func TestRetryFollowsCommitOrder(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (id int PRIMARY KEY, v int CONSTRAINT small CHECK (v < 5))")
	k, err := kgo.NewClient(kgo.SeedBrokers(s.Kafka), kgo.TransactionalID("writer"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	s.check(err)
	defer k.Close()
	s.check(k.BeginTransaction())
	s.check(k.ProduceSync(t.Context(), message("t", "1", `{"v":1}`), message("t", "2", `{"v":9}`)).FirstErr())
	s.produce("t", "1", `{"v":9}`)
	s.produce("t", "2", `{"v":1}`)
	s.check(k.EndTransaction(t.Context(), kgo.TryCommit))
	s.expect("SELECT count(*) FROM t__rejected", "2")
	s.exec("ALTER TABLE t DROP CONSTRAINT small")
	s.expect("CALL retry_rejected('t')", "1|1|0")
	s.expect("SELECT * FROM t ORDER BY id", "1|1\n2|9")
}

// A table that is declared again with its last definition has the rows that it had.
func TestDeclaredAgainAfterKeyChange(t *testing.T) {
	s := start(t)
	for _, c := range []struct{ first, alter, last string }{
		{"id text, v int", "ADD PRIMARY KEY (id)", "id text PRIMARY KEY, v int"},
		{"id text PRIMARY KEY, v int", "DROP CONSTRAINT t_pkey", "id text, v int"},
		{"id text PRIMARY KEY, v int", "DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (v)", "id text, v int PRIMARY KEY"},
		{"id text PRIMARY KEY, v int", "ADD w int", "id text PRIMARY KEY, v int"},
	} {
		s.exec("CREATE TABLE t ("+c.first+") WITH (keep_topic, partitions = 2)", "INSERT INTO t VALUES ('a', 1), ('b', 2), ('Struct{id=b}', 3)",
			"UPDATE t SET v = 4 WHERE v = 2", "DELETE FROM t WHERE v IN (1, 3)", "ALTER TABLE t "+c.alter, "INSERT INTO t VALUES ('c', 5)")
		for _, options := range []string{" WITH (keep_topic)", ""} {
			s.exec("DROP TABLE t", "CREATE TABLE t ("+c.last+")"+options)
			s.expect("SELECT *, (SELECT count(*) FROM t__rejected) FROM t ORDER BY id", "b|4|0\nc|5|0")
		}
		s.exec("DROP TABLE t", "DROP FOREIGN TABLE t")
	}
}
