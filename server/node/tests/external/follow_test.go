package external_test

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/server/runner/inspect"
)

// follower returns a read replica of the same database, which is not started yet.
func (s *overKafka) follower() *overKafka {
	f := &overKafka{t: s.t, kafka: s.kafka, config: s.config}
	f.config.Follow = true
	f.newDirectory()
	return f
}

// digestsByName returns the digests of all relations, at or after a Position.
func (s *overKafka) digestsByName(at log.Position) map[string]inspect.Digest {
	s.t.Helper()
	held, err := s.Versions.Acquire(s.t.Context(), at)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = held.Release() }()
	all, err := inspect.Digests(s.t.Context(), held.Value)
	if err != nil {
		s.t.Fatal(err)
	}
	named := map[string]inspect.Digest{}
	for _, rel := range held.Value.Catalog.Relations() {
		if d, ok := all[rel.ID]; ok {
			named[rel.Name] = d
		}
	}
	return named
}

// sameRowsAs compares a follower with a writer to which nobody writes.
func (s *overKafka) sameRowsAs(writer *overKafka) {
	s.t.Helper()
	writer.CatchUp(s.t)
	at := writer.Log.End()
	if got, want := s.digestsByName(at), writer.digestsByName(at); len(want) == 0 || !maps.Equal(got, want) {
		s.t.Fatalf("the follower has\n%v\nand the writer\n%v", got, want)
	}
}

// clusterState describes the topics of the cluster, their ends, and the producers of its transactions.
func (s *overKafka) clusterState() (state string) {
	s.kafka.Until(func(ctx context.Context) error {
		ends, err := s.kafka.Admin.ListEndOffsets(ctx)
		if err != nil {
			return err
		}
		transactions, err := s.kafka.Admin.DescribeTransactions(ctx, "miracledb")
		state = fmt.Sprint(ends, transactions["miracledb"].ProducerID, transactions["miracledb"].ProducerEpoch)
		return err
	})
	return state
}

func TestFollowerOverKafka(t *testing.T) {
	t.Parallel()
	w := newOverKafka(t)
	f := w.follower()
	if why := f.refusal(); !strings.Contains(why, "no database") {
		t.Errorf("a follower without a writer: %q", why)
	}
	w.start("CREATE TABLE shops (id int PRIMARY KEY, name text UNIQUE) WITH (partitions = 2)", "CREATE TABLE sales (shop int, n int) WITH (append_only)",
		"CREATE MATERIALIZED VIEW sold AS SELECT name, sum(n) FROM sales JOIN shops ON id = shop GROUP BY name", "CREATE SEQUENCE numbers", "CREATE ROLE clerk LOGIN")
	f.start()
	txn := w.kafka.Client(kgo.TransactionalID("sales"))
	for i := 1; i <= 8; i++ {
		w.exec(fmt.Sprintf("INSERT INTO shops VALUES (%d, 'shop %[1]d')", i))
		f.expect("SELECT count(*) FROM shops", fmt.Sprint(i))
		if err := txn.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		fixture.Send(t, txn, &kgo.Record{Topic: "sales", Value: fmt.Appendf(nil, `{"shop":%d,"n":100}`, i)})
		if err := txn.EndTransaction(t.Context(), i%2 == 0); err != nil {
			t.Fatal(err)
		}
		w.kafka.Produce("shops", "100", `{"name":"shop 1"}`)
		w.kafka.Produce("sales", "", fmt.Sprintf(`{"shop":%d,"n":1}`, i))
		f.expect("SELECT sum(sum), (SELECT count(*) FROM shops__rejected) FROM sold", fmt.Sprint(i+i/2*100, "|", i))
		switch i {
		case 2:
			f.Stop(t)
			w.exec("ALTER TABLE shops ADD opened date DEFAULT '2020-01-01'", "CREATE TABLE passing AS SELECT 1 AS n", "DROP TABLE passing")
			f.start()
		case 4:
			w.Stop(t)
			w.start()
		case 6:
			w.exec("CREATE TABLE again (id int PRIMARY KEY)", "INSERT INTO again VALUES (1)", "DROP TABLE again", "CREATE TABLE again (id int PRIMARY KEY)",
				"INSERT INTO again VALUES (2)", "ALTER TABLE again ALTER id TYPE bigint")
		}
	}
	f.sameRowsAs(w)
	f.expect("SELECT pg_is_in_recovery(), current_setting('miracledb.age') IS NOT NULL", "t|t")
	f.awaitHealth(`"role":"follower"`, true)

	// Without a writer, whatever changes in the cluster is the follower's doing.
	w.Stop(t)
	before := w.clusterState()
	f.Stop(t)
	f.newDirectory()
	f.start()
	for _, statement := range []string{"INSERT INTO sales VALUES (1, 1)", "CREATE TABLE t (n int)", "DROP TABLE again", "CREATE ROLE r", "SELECT nextval('numbers')",
		"CALL retry_rejected('shops')", "TRUNCATE shops"} {
		nodetest.Refused(t, f.sql, statement, "25006")
	}
	for _, c := range [][2]string{{"/v1/query", `{"sql":"DELETE FROM shops"}`}, {"/registry/subjects/s/versions", `{"schema":"\"int\""}`}} {
		if _, text := f.request("", http.MethodPost, c[0], c[1]); !strings.Contains(text, "25006") {
			t.Errorf("POST %s: %s", c[0], text)
		}
	}
	repo := fixture.NewRepo(t)
	fixture.BackUp(t, f.Server, repo)
	f.expect("SELECT sum(sum) FROM sold", "408")
	f.Stop(t)
	if after := w.clusterState(); after != before {
		t.Errorf("the cluster was\n%s\nand is\n%s", before, after)
	}

	// The follower's directory becomes the writer's, and its backup a follower's.
	w.config.Data, f.config.Data = f.config.Data, fixture.MustRestore(t, repo, time.Time{})
	w.start("INSERT INTO sales VALUES (1, 1000)")
	f.start()
	f.expect("SELECT sum(sum) FROM sold", "1408")
	f.sameRowsAs(w)
}

// While records wait for a writer, the follower ages. Its roles are current, so clients still log in and may accept older rows.
func TestFollowerOverKafkaAges(t *testing.T) {
	t.Parallel()
	w := startOverKafka(t, "CREATE TABLE e (n int) WITH (append_only)", "INSERT INTO e VALUES (1)")
	f := w.follower()
	f.config.MaxAge = time.Second
	f.start()
	w.Stop(t)
	w.kafka.Produce("e", "", `{"n":2}`)
	f.awaitHealth("miracledb.max_age", true)
	if status, _ := f.request("", http.MethodGet, "/readyz", ""); status != http.StatusServiceUnavailable {
		t.Errorf("/readyz answers %d", status)
	}
	c := f.Connect(t)
	nodetest.Exec(t, c, "SET miracledb.read = session")
	nodetest.Refused(t, c, "SELECT sum(n) FROM e", "57P03")
	nodetest.Expect(t, c, "SET miracledb.max_age = 0; SELECT sum(n) FROM e", "1")
	w.start()
	f.expect("SELECT sum(n) FROM e", "3")
	f.awaitHealth("miracledb.max_age", false)
}

// A follower never serves other rows than the writer for want of records, whether its directory is new or has only fallen behind.
func TestFollowerOverKafkaLacksRecords(t *testing.T) {
	t.Parallel()
	w, repo := startOverKafka(t, "CREATE TABLE e (n int) WITH (append_only)", "CREATE TABLE whole (id int PRIMARY KEY)", "INSERT INTO e VALUES (1)"), fixture.NewRepo(t)
	f := w.follower()
	f.start()
	f.Stop(t)
	w.exec("INSERT INTO e VALUES (2)", "INSERT INTO whole VALUES (1)")
	w.kafka.Cut("e", 0, -1)
	w.exec("INSERT INTO e VALUES (4)")
	for _, f := range []*overKafka{f, f, w.follower()} {
		if why := f.refusal(); !strings.Contains(why, `stream "e" lacks records`) || strings.Contains(why, "whole") {
			t.Errorf("the refusal: %q", why)
		}
	}
	f.config.Cluster.AcceptLoss = true
	f.start()
	f.expect("SELECT sum(n) FROM e", "5")
	f.Stop(t)

	fixture.BackUp(t, w.Server, repo)
	w.exec("INSERT INTO e VALUES (8)")
	f = w.follower()
	f.config.Data = fixture.MustRestore(t, repo, time.Time{})
	f.start()
	f.sameRowsAs(w)
	w.awaitHealth("lacks", false)
}

// A follower that catches up steps over many commits at once. It does not show a view's older rows for a moment between them.
func TestFollowerOverKafkaShowsNoOlderPast(t *testing.T) {
	t.Parallel()
	w := startOverKafka(t, "CREATE TABLE e (n int) WITH (append_only)", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM e", "INSERT INTO e VALUES (1)")
	time.Sleep(1100 * time.Millisecond)
	w.exec("INSERT INTO e VALUES (2)")
	at := w.Log.End()
	w.exec("INSERT INTO e VALUES (3)")
	f := w.follower()
	f.start(fmt.Sprintf("SET miracledb.as_of = '%v'", at))
	f.expect("SELECT count(*) FROM e", "2")
	if got, err := nodetest.TextErr(t.Context(), f.sql, "TABLE total"); got != "2" && !strings.Contains(fmt.Sprint(err), "72000") {
		t.Errorf("the view had %q rows: %v", got, err)
	}
}

// Records of a transaction that the follower had seen open are removed before it sees the commit.
func TestFollowerOverKafkaLacksAnOpenTransaction(t *testing.T) {
	t.Parallel()
	w := startOverKafka(t, "CREATE TABLE e (v int) WITH (append_only)")
	topic, f := topicWriter{w, "e"}, w.follower()
	k := topic.begin("a", "1", valueOne)
	f.start("SELECT count(*) FROM e")
	f.Stop(t)
	topic.end(k, true)
	w.expect("SELECT count(*) FROM e", "1")
	w.kafka.Cut("e", 0, 1)
	w.ExemptFromReplay("e")
	if why := f.refusal(); !strings.Contains(why, `stream "e" lacks records`) {
		t.Errorf("the refusal: %q", why)
	}
}

// A directory that lacks records does not become the writer, and its start leaves the writer alone.
func TestRefusedStartFencesNobody(t *testing.T) {
	t.Parallel()
	w := startOverKafka(t, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE u (id int PRIMARY KEY, v int UNIQUE)", "INSERT INTO t VALUES (1)")
	stale, fresh := w.follower(), w.follower()
	stale.start()
	stale.Stop(t)
	w.exec("INSERT INTO u VALUES (1, 1)", "UPDATE u SET v = 2")
	w.compactAll(false, "u")
	stale.config.Follow, fresh.config.Follow = false, false
	for i, other := range []*overKafka{stale, fresh} {
		if why := other.refusal(); !strings.Contains(why, `table "u" lacks records`) {
			t.Errorf("the refusal: %q", why)
		}
		w.exec(fmt.Sprintf("INSERT INTO t VALUES (%d)", i+2))
	}
	w.awaitHealth("lacks", false)
}

// However young a follower is, it may have rows whose deletes it misses.
func TestYoungFollowerMissesADelete(t *testing.T) {
	t.Parallel()
	w := startOverKafka(t, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
	f := w.follower()
	f.start()
	f.Stop(t)
	w.exec("DELETE FROM t")
	w.compactAll(true, "t")
	if why := f.refusal(); !strings.Contains(why, `table "t" may lack deletes`) {
		t.Errorf("the refusal: %q", why)
	}
}
