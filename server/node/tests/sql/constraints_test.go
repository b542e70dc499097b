package sql_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// What a transaction ends with was judged before it was appended: a replay takes its rows in whatever order they stand in the
// log, where only the last version of each is.
func TestConstraintsOfTransactionsOverKill(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := nodetest.StartProcess(t, dir)
	c := p.Connect(t)
	nodetest.Exec(t, c,
		"CREATE TABLE orders (id int PRIMARY KEY, state text)",
		"CREATE TABLE items (id int PRIMARY KEY, of int REFERENCES orders, slot int UNIQUE)",
		// The item stands before its order: that is updated after it.
		"BEGIN", "INSERT INTO orders VALUES (1, 'new')", "INSERT INTO items VALUES (1, 1, 10)", "UPDATE orders SET state = 'full' WHERE id = 1", "COMMIT",
		// Two rows change places: each takes what the other has until its own last version.
		"INSERT INTO items VALUES (2, 1, 20)",
		"BEGIN", "UPDATE items SET slot = NULL WHERE id = 1", "UPDATE items SET slot = 10 WHERE id = 2", "UPDATE items SET slot = 20 WHERE id = 1", "COMMIT",
	)
	const want = "1|1|20\n2|1|10"
	for _, when := range []string{"before the kill", "after it", "after another"} {
		if got := nodetest.Text(t, c, "SELECT * FROM items ORDER BY id"); got != want {
			t.Errorf("%s: items are\n%s\nwant\n%s", when, got, want)
		}
		if got := nodetest.Text(t, c, "SELECT _value FROM items__rejected"); got != "" {
			t.Errorf("%s: rejected: %s", when, got)
		}
		p.Kill()
		p = nodetest.StartProcess(t, dir)
		c = p.Connect(t)
	}
}

// The unique entry of a value names the row that has it now, also when the row that had it before is written after it.
func TestUniqueEntryOfAValueThatMoved(t *testing.T) {
	t.Parallel()
	for name, last := range map[string]string{"updated": "UPDATE t SET v = 1 WHERE id = 1", "deleted": "DELETE FROM t WHERE id = 1"} {
		t.Run(name, func(t *testing.T) {
			c := nodetest.Start(t).Connect(t)
			nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, u text UNIQUE, v int)", "INSERT INTO t VALUES (1, 'x', 0)",
				"BEGIN", "UPDATE t SET u = NULL WHERE id = 1", "INSERT INTO t VALUES (2, 'x', 0)", last, "COMMIT")
			if got := nodetest.Text(t, c, "SELECT id FROM t WHERE u = 'x'"); got != "2" {
				t.Errorf("the row with the value is %q, want 2", got)
			}
			if _, err := c.Exec(t.Context(), "INSERT INTO t VALUES (3, 'x', 0)"); err == nil {
				t.Error("a second row got the value")
			}
		})
	}
}

// Whatever transactions leave, with UNIQUE and FOREIGN KEY between their rows, a replay leaves too: rows, and what finds them.
func TestReplayOfRandomTransactions(t *testing.T) {
	t.Parallel()
	seeds := 3
	if testenv.Conformance() {
		seeds = 60
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			dir := t.TempDir()
			p := nodetest.StartProcess(t, dir)
			c := p.Connect(t)
			nodetest.Exec(t, c, "CREATE TABLE p (id int PRIMARY KEY, u int UNIQUE)", "CREATE TABLE c (id int PRIMARY KEY, of int REFERENCES p, u int UNIQUE, v int)")
			r := rand.New(rand.NewPCG(uint64(seed), 1))
			for range 60 {
				nodetest.Exec(t, c, "BEGIN")
				for range 2 + r.IntN(10) {
					nodetest.Exec(t, c, "SAVEPOINT s")
					if _, err := c.Exec(t.Context(), constrainedWrite(r)); err != nil {
						nodetest.Exec(t, c, "ROLLBACK TO s") // a constraint
					}
				}
				nodetest.Exec(t, c, "COMMIT")
			}
			want := constrained(t, c)
			p.Kill()
			c = nodetest.StartProcess(t, dir).Connect(t)
			if got := constrained(t, c); got != want {
				t.Errorf("after the kill\n%s\nbefore it\n%s", got, want)
			}
		})
	}
}

// A view of rejected records counts those too that constraints have rejected, when a replay meets a heap that has them already.
func TestViewOfRejectedRecordsOverKill(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	s := nodetest.StartOn(t, dir)
	const query = "SELECT count(*) FROM t__rejected"
	nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE)", "INSERT INTO t VALUES (0, 0)", "CREATE MATERIALIZED VIEW v AS "+query)
	s.Stop(t) // with a checkpoint
	for round := range 3 {
		p := nodetest.StartProcess(t, dir)
		k, err := kgo.NewClient(kgo.SeedBrokers(p.Kafka))
		if err != nil {
			t.Fatal(err)
		}
		if err := k.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: fmt.Appendf(nil, `{"id":%d,"u":0}`, round+1)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		k.Close()
		c := p.Connect(t)
		nodetest.Exec(t, c, "SET miracledb.read = 'latest'")
		if got, want := nodetest.Text(t, c, "SELECT * FROM v"), nodetest.Text(t, c, query); got != want || want != fmt.Sprint(round+1) {
			t.Errorf("round %d: the view counts %s, there are %s", round, got, want)
		}
		time.Sleep(200 * time.Millisecond) // until the heap is flushed
		p.Kill()
	}
}

// A produced record deletes no row that others refer to, whoever wrote those and however many records come at once.
func TestProducedDeletionOfReferredRow(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	p := nodetest.StartProcess(t, dir)
	c, k := p.Connect(t), fixture.NewProducer(t, p.Kafka)
	defer k.Close()
	nodetest.Exec(t, c, "SET miracledb.read = 'latest'", "CREATE TABLE p (a text, b int, PRIMARY KEY (a, b))",
		"CREATE TABLE c (id int PRIMARY KEY, b int, a varchar(9), FOREIGN KEY (b, a) REFERENCES p (b, a))",
		"CREATE TABLE tree (id int PRIMARY KEY, up int REFERENCES tree)",
		"INSERT INTO p SELECT 'x', i FROM generate_series(1, 5) i", "INSERT INTO c VALUES (1, 1, 'x'), (2, 2, 'x'), (3, NULL, 'x')",
		"INSERT INTO tree VALUES (1, 1), (2, 1), (3, 3)")
	produce := func(topic, key string, value []byte) *kgo.Record {
		return &kgo.Record{Topic: topic, Key: []byte(key), Value: value}
	}
	gone := func(topic string, keys ...string) (rs []*kgo.Record) {
		for _, key := range keys {
			rs = append(rs, produce(topic, key, nil))
		}
		return rs
	}
	send := func(rs ...*kgo.Record) {
		t.Helper()
		if err := k.ProduceSync(t.Context(), rs...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	const key = `{"a":"x","b":%d}`
	parents := func(numbers ...int) (rs []*kgo.Record) {
		for _, n := range numbers {
			rs = append(rs, gone("p", fmt.Sprintf(key, n))...)
		}
		return rs
	}
	send(produce("c", "4", []byte(`{"b":3,"a":"x"}`)))
	send(parents(1, 2, 3, 4)...)
	check := func(what, want string) {
		t.Helper()
		got := nodetest.Text(t, c, "SELECT b FROM p ORDER BY b") + "; " + nodetest.Text(t, c, "SELECT _key FROM p__rejected ORDER BY _offset") + "; " +
			nodetest.Text(t, c, "SELECT id FROM tree ORDER BY id") + "; " + nodetest.Text(t, c, "SELECT _key FROM tree__rejected ORDER BY _offset")
		if got = strings.ReplaceAll(got, "\n", " "); got != want {
			t.Errorf("%s: %s\nwant %s", what, got, want)
		}
	}
	check("referred to", `1 2 3 5; {"a":"x","b":1} {"a":"x","b":2} {"a":"x","b":3}; 1 2 3; `)
	if got, want := nodetest.Text(t, c, "SELECT DISTINCT reason FROM p__rejected"), `deletion violates foreign key constraint "c_b_a_fkey" on table "c"`; got != want {
		t.Errorf("the reason is %s\nwant %s", got, want)
	}
	nodetest.Exec(t, c, "DELETE FROM c WHERE id = 1", "UPDATE c SET b = 5 WHERE id = 2")
	send(append(parents(1, 2, 5), gone("tree", "1", "3", "2", "1")...)...)
	check("some not any more", `3 5; {"a":"x","b":1} {"a":"x","b":2} {"a":"x","b":3} {"a":"x","b":5}; ; 1`)
	p.Kill()
	c = nodetest.StartProcess(t, dir).Connect(t)
	nodetest.Exec(t, c, "SET miracledb.read = 'latest'")
	check("after a kill", `3 5; {"a":"x","b":1} {"a":"x","b":2} {"a":"x","b":3} {"a":"x","b":5}; ; 1`)
}

// commit produces records in a transaction of their own.
func commit(t *testing.T, k *kgo.Client, rs ...*kgo.Record) {
	t.Helper()
	if err := errors.Join(k.BeginTransaction(), k.ProduceSync(t.Context(), rs...).FirstErr(), k.EndTransaction(t.Context(), kgo.TryCommit)); err != nil {
		t.Fatal(err)
	}
}

// The records of a Kafka transaction may refer to each other: they are judged together, in whatever order their tables come.
func TestConstraintsOfKafkaTransaction(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	k := fixture.NewProducer(t, s.Kafka, kgo.TransactionalID("t"))
	defer k.Close()
	nodetest.Exec(t, c, "SET miracledb.read = 'latest'")
	record := func(topic string, key int, value string) *kgo.Record {
		r := &kgo.Record{Topic: topic, Key: fmt.Append(nil, key)}
		if value != "" {
			r.Value = []byte(value)
		}
		return r
	}
	for i := range 5 { // the order of tables in a commit is by chance
		parent, child := fmt.Sprint("p", i), fmt.Sprint("c", i)
		nodetest.Exec(t, c, "CREATE TABLE "+parent+" (id int PRIMARY KEY, up int REFERENCES "+parent+", u int UNIQUE)",
			"CREATE TABLE "+child+" (id int PRIMARY KEY, of int REFERENCES "+parent+")")
		check := func(what, want string) {
			t.Helper()
			got := ""
			for _, q := range []string{"SELECT id FROM %s ORDER BY id", "SELECT _key FROM %s__rejected ORDER BY _offset"} {
				got += nodetest.Text(t, c, fmt.Sprintf(q, parent)) + "; " + nodetest.Text(t, c, fmt.Sprintf(q, child)) + "; "
			}
			if got = strings.ReplaceAll(got, "\n", " "); got != want {
				t.Errorf("%s: %s\nwant %s", what, got, want)
			}
		}
		commit(t, k, record(child, 1, `{"of":1}`), record(child, 2, `{"of":9}`), record(parent, 1, `{"up":2,"u":1}`), record(parent, 2, `{"up":3}`), record(parent, 3, `{"up":3}`))
		check("inserted", "1 2 3; 1; ; 2; ")
		commit(t, k, record(parent, 4, `{"u":1}`), record(parent, 3, ""), record(parent, 2, ""), record(parent, 1, ""), record(child, 1, ""))
		check("deleted", "4; ; ; 2; ")
		commit(t, k, record(child, 1, `{"of":8}`), record(child, 1, `{"of":4}`))
		commit(t, k, record(parent, 4, ""))
		check("rejected", "4; 1; 4; 2 1; ")
	}
}

// A tree comes in whole, however deep it is and in whatever order its rows were written.
func TestProducedChainOfReferences(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "SET miracledb.read = 'latest'", "CREATE TABLE tree (id int PRIMARY KEY, up int REFERENCES tree)")
	k := fixture.NewProducer(t, s.Kafka, kgo.TransactionalID("t"))
	defer k.Close()
	var rs []*kgo.Record
	for _, i := range rand.New(rand.NewPCG(0, 4)).Perm(1000) {
		rs = append(rs, &kgo.Record{Topic: "tree", Key: fmt.Append(nil, i), Value: fmt.Appendf(nil, `{"up":%d}`, max(0, i-1))})
	}
	commit(t, k, rs...)
	if got := nodetest.Text(t, c, "SELECT count(*) FROM tree"); got != "1000" {
		t.Errorf("%s rows of 1000 came in", got)
	}
	for _, r := range rs {
		r.Value = nil
	}
	commit(t, k, rs...)
	if got := nodetest.Text(t, c, "SELECT count(*) FROM tree"); got != "0" {
		t.Errorf("%s rows of 1000 were not deleted", got)
	}
}

// Transactions of several sessions, and records produced beside them, leave no rows that a constraint forbids.
func TestConstraintsAmongWriters(t *testing.T) {
	t.Parallel()
	rounds := 40
	if testenv.Conformance() {
		rounds = 5000
	}
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "SET miracledb.read = 'latest'",
		"CREATE TABLE p (id int PRIMARY KEY, u int UNIQUE)", "CREATE TABLE c (id int PRIMARY KEY, of int REFERENCES p, u int UNIQUE, v int)")
	k, r := fixture.NewProducer(t, s.Kafka), rand.New(rand.NewPCG(0, 3))
	defer k.Close()
	var sessions []*pgx.Conn
	for range 6 {
		sessions = append(sessions, s.Connect(t))
	}
	for round := range rounds {
		var writers sync.WaitGroup
		for i, c := range sessions {
			writers.Go(func() {
				r := rand.New(rand.NewPCG(uint64(round), uint64(i)))
				for range 5 {
					if err := constrainedTransaction(t.Context(), c, r); err != nil {
						t.Error(err)
					}
				}
			})
		}
		for range 5 {
			id := r.IntN(values)
			row := fmt.Appendf(nil, `{"id":%d,"of":%d,"u":%d}`, id, r.IntN(values), r.IntN(values))
			if r.IntN(3) == 0 {
				row = nil
			}
			if err := k.ProduceSync(t.Context(), &kgo.Record{Topic: []string{"p", "c"}[r.IntN(2)], Key: fmt.Append(nil, id), Value: row}).FirstErr(); err != nil {
				t.Error(err)
			}
		}
		writers.Wait()
		for _, forbidden := range []string{
			"SELECT * FROM c WHERE of NOT IN (SELECT id FROM p)",
			"SELECT a.*, b.* FROM p a, p b WHERE a.u = b.u AND a.id < b.id",
			"SELECT a.*, b.* FROM c a, c b WHERE a.u = b.u AND a.id < b.id",
		} {
			if got := nodetest.Text(t, c, forbidden); got != "" {
				t.Errorf("round %d: %s gives\n%s", round, forbidden, got)
			}
		}
		if t.Failed() {
			return
		}
	}
}

// constrainedTransaction runs a few statements. What a constraint refuses, or other writers end, is no error.
func constrainedTransaction(ctx context.Context, c *pgx.Conn, r *rand.Rand) error {
	statements := []string{"BEGIN"}
	for range 1 + r.IntN(4) {
		statements = append(statements, constrainedWrite(r))
	}
	for _, st := range append(statements, "COMMIT") {
		_, err := c.Exec(ctx, st)
		var e *pgconn.PgError
		if errors.As(err, &e) && slices.Contains([]string{"23503", "23505", "40001", "40P01"}, e.Code) {
			_, err = c.Exec(ctx, "ROLLBACK")
			return err
		}
		if err != nil {
			return fmt.Errorf("%s: %w", st, err)
		}
	}
	return nil
}

// values is how many keys and unique values there are: few, so that they meet.
const values = 5

// constrainedWrite is a statement that a constraint may refuse.
func constrainedWrite(r *rand.Rand) string {
	table := []string{"p", "c"}[r.IntN(2)]
	id, u := r.IntN(values), []string{"NULL", fmt.Sprint(r.IntN(values))}[min(1, r.IntN(3))]
	switch r.IntN(6) {
	case 0, 1:
		return fmt.Sprintf("DELETE FROM %s WHERE id = %d", table, id)
	case 2, 3:
		return fmt.Sprintf("UPDATE %s SET u = %s WHERE id = %d", table, u, id)
	}
	if table == "p" {
		return fmt.Sprintf("INSERT INTO p VALUES (%d, %s) ON CONFLICT (id) DO UPDATE SET u = excluded.u", id, u)
	}
	return fmt.Sprintf("INSERT INTO c VALUES (%d, %d, %s, %d) ON CONFLICT (id) DO UPDATE SET of = excluded.of, v = excluded.v", id, r.IntN(values), u, r.IntN(100))
}

// constrained is all rows, each found by the value that only it may have too, and what was rejected.
func constrained(t *testing.T, c *pgx.Conn) string {
	t.Helper()
	all := nodetest.Text(t, c, "SELECT * FROM p ORDER BY id") + "\n--\n" + nodetest.Text(t, c, "SELECT * FROM c ORDER BY id")
	for _, table := range []string{"p", "c"} {
		for u := range values {
			all += fmt.Sprintf("\n%s %d: %s", table, u, nodetest.Text(t, c, fmt.Sprintf("SELECT id FROM %s WHERE u = %d", table, u)))
		}
		all += "\nrejected: " + nodetest.Text(t, c, "SELECT _value FROM "+table+"__rejected")
	}
	return all
}

func TestProducedReferenceToAUniqueColumnOfItsTable(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE y (id int PRIMARY KEY, u int UNIQUE, r int REFERENCES y (u))", "INSERT INTO y VALUES (1, 10, NULL), (2, 20, 20)")
	for _, value := range []string{`{"id": 4, "u": 6, "r": 4}`, `{"id": 1, "u": 11, "r": 10}`, `{"id": 2, "u": 21, "r": 21}`, `{"id": 3, "u": 30, "r": 10}`} {
		fixture.ProduceValues(t, s.Kafka, "y", value)
	}
	nodetest.Eventually(t, c, "TABLE y ORDER BY id", "1|10|\n2|21|21\n3|30|10")
	nodetest.Expect(t, c, "SELECT count(*) FROM y__rejected", "2")
}
