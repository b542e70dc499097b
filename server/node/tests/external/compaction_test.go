package external_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// compactionCase writes the topic of a table (id int PRIMARY KEY, v int).
type compactionCase struct {
	table string
	// safe says that what compaction leaves gives the table's rows.
	safe  bool
	write func(w topicWriter)
}

// topicWriter writes one topic, plainly and in transactions.
type topicWriter struct {
	*overKafka
	topic string
}

func (w topicWriter) put(key, value string) { w.kafka.Produce(w.topic, key, value) }

// begin returns a producer whose open transaction has written a record.
func (w topicWriter) begin(name, key, value string) *kgo.Client {
	k := w.kafka.Client(kgo.TransactionalID(w.topic + name))
	if err := k.BeginTransaction(); err != nil {
		w.t.Fatal(err)
	}
	w.add(k, key, value)
	return k
}

func (w topicWriter) add(k *kgo.Client, key, value string) {
	r := &kgo.Record{Topic: w.topic, Key: []byte(key)}
	if value != "" {
		r.Value = []byte(value)
	}
	fixture.Send(w.t, k, r)
}

func (w topicWriter) end(k *kgo.Client, commit bool) {
	if err := k.EndTransaction(w.t.Context(), kgo.TransactionEndTry(commit)); err != nil {
		w.t.Fatal(err)
	}
	w.CatchUp(w.t)
}

// avroKey registers a schema of ints, and returns a key with small values.
func (w topicWriter) avroKey(fields map[string]int) string {
	var list []string
	var payload []byte
	for _, name := range []string{"id", "region"} {
		if v, ok := fields[name]; ok {
			list, payload = append(list, fmt.Sprintf(`{"name":%q,"type":"int"}`, name)), append(payload, byte(2*v))
		}
	}
	_, answer := w.request("", "POST", "/registry/subjects/"+w.topic+"-key/versions",
		fmt.Sprintf(`{"schema":%q}`, `{"type":"record","name":"k","fields":[`+strings.Join(list, ",")+`]}`))
	var id byte
	if _, err := fmt.Sscanf(answer, `{"id":%d`, &id); err != nil {
		w.t.Fatal(answer)
	}
	return string(append([]byte{0, 0, 0, 0, id}, payload...))
}

const (
	valueOne = `{"id":1,"v":1}`
	valueTwo = `{"id":1,"v":2}`
)

// respellKey gives a row an equal key of another spelling, and deletes it.
func respellKey(typ, first, second string) func(topicWriter) {
	return func(w topicWriter) {
		w.exec(fmt.Sprintf("DROP TABLE %s; CREATE TABLE %[1]s (id %s PRIMARY KEY); INSERT INTO %[1]s VALUES ('%[3]s')", w.topic, typ, first),
			fmt.Sprintf("UPDATE %s SET id = '%s'", w.topic, second), "DELETE FROM "+w.topic)
	}
}

var compactionCases = []compactionCase{
	{"plain_inside", false, func(w topicWriter) { k := w.begin("a", "1", valueOne); w.put("1", valueTwo); w.end(k, true) }},
	{"delete_inside", false, func(w topicWriter) { k := w.begin("a", "1", valueOne); w.put("1", ""); w.end(k, true) }},
	{"late_delete", false, func(w topicWriter) { k := w.begin("a", "1", ""); w.put("1", valueTwo); w.end(k, true) }},
	{"commit_inside", false, func(w topicWriter) {
		k := w.begin("a", "1", valueOne)
		w.end(w.begin("b", "1", valueTwo), true)
		w.end(k, true)
	}},
	{"across_a_restart", false, func(w topicWriter) {
		k := w.begin("a", "1", valueOne)
		w.put("1", valueTwo)
		w.CatchUp(w.t)
		w.Stop(w.t)
		w.start()
		w.end(k, true)
	}},
	{"other_key_inside", true, func(w topicWriter) {
		w.put("1", valueTwo)
		k := w.begin("a", "1", valueOne)
		w.put("2", `{"v":2}`)
		w.exec("INSERT INTO " + w.topic + " VALUES (3, 3)")
		if _, err := w.sql.Exec(w.t.Context(), "UPDATE "+w.topic+" SET v = 7 WHERE id = 1"); err == nil {
			w.t.Error("SQL has written a key of an open transaction")
		}
		w.end(k, true)
	}},
	{"aborted_around", true, func(w topicWriter) { k := w.begin("a", "1", valueOne); w.put("1", valueTwo); w.end(k, false) }},
	{"aborted_inside", true, func(w topicWriter) {
		k := w.begin("a", "1", valueOne)
		w.end(w.begin("b", "1", valueTwo), false)
		w.end(k, true)
	}},
	{"commits_in_order", true, func(w topicWriter) {
		a, b := w.begin("a", "1", valueOne), w.begin("b", "1", valueTwo)
		w.end(a, true)
		w.end(b, true)
	}},
	{"written_again", true, func(w topicWriter) {
		k := w.begin("a", "1", valueOne)
		w.put("1", valueTwo)
		w.add(k, "1", valueOne)
		w.end(k, true)
	}},
	{"several_batches", true, func(w topicWriter) {
		w.Stop(w.t)
		for _, commit := range []bool{true, false} {
			k := w.begin(fmt.Sprint(commit), "1", valueOne)
			w.add(k, "2", `{}`)
			w.add(k, "1", fmt.Sprintf(`{"v":%d}`, len(fmt.Sprint(commit))))
			if err := k.EndTransaction(w.t.Context(), kgo.TransactionEndTry(commit)); err != nil {
				w.t.Fatal(err)
			}
		}
		w.start()
	}},
	{"two_forms", true, func(w topicWriter) { w.put("1", valueOne); w.put("1", valueOne); w.put(`{"id":1}`, valueTwo) }},
	{"deleted_in_another_form", false, func(w topicWriter) { w.put("1", valueOne); w.put(`{"id":1}`, "") }},
	{"deleted_with_a_space", false, func(w topicWriter) { w.put(`{"id": 1}`, valueOne); w.put(`{"id":  1}`, "") }},
	{"deleted_with_another_field", false, func(w topicWriter) { w.put(`{"id":1,"r":"a"}`, valueOne); w.put(`{"id":1,"r":"b"}`, "") }},
	{"deleted_in_one_form", true, func(w topicWriter) { w.put(`{"id": 1}`, valueOne); w.put(`{"id": 22}`, `{}`); w.put(`{"id": 1}`, "") }},
	{"avro_key", true, func(w topicWriter) {
		key := w.avroKey(map[string]int{"id": 1})
		w.put(key, valueOne)
		w.put(key, "")
		w.put(w.avroKey(map[string]int{"id": 2}), `{}`)
	}},
	{"avro_key_is_wider", false, func(w topicWriter) {
		w.put(w.avroKey(map[string]int{"id": 1, "region": 1}), valueOne)
		w.put(w.avroKey(map[string]int{"id": 1, "region": 2}), "")
	}},
	{"avro_key_is_unrelated", false, func(w topicWriter) {
		key := w.avroKey(map[string]int{"region": 1})
		w.put(key, valueOne)
		w.put(key, `{"id":2}`)
	}},
	{"key_schema_is_unknown", false, func(w topicWriter) {
		w.put("\x00\x00\x00\x07\x07\x02", valueOne)
		w.put("\x00\x00\x00\x07\x07\x02", `{"id":2}`)
	}},
	{"binary_key_is_unrelated", false, func(w topicWriter) { w.put("\x00\x00\x00\x07", valueOne); w.put("\x00\x00\x00\x07", `{"id":2}`) }},
	{"was_unique", false, func(w topicWriter) {
		w.exec("ALTER TABLE " + w.topic + " ADD CONSTRAINT u UNIQUE (v)")
		w.put("1", valueOne)
		w.put("2", `{"v":1}`)
		w.CatchUp(w.t)
		w.put("1", valueTwo)
		w.exec("ALTER TABLE " + w.topic + " DROP CONSTRAINT u")
	}},
	{"relabeled", false, func(w topicWriter) {
		w.exec("CREATE TYPE mood AS ENUM ('a', 'b')", "DROP TABLE relabeled", "CREATE TABLE relabeled (id mood PRIMARY KEY)", "INSERT INTO relabeled VALUES ('a')",
			"ALTER TYPE mood RENAME VALUE 'a' TO 'c'", "ALTER TYPE mood RENAME VALUE 'b' TO 'a'", "INSERT INTO relabeled VALUES ('a')")
	}},
	{"relabeled_before", true, func(w topicWriter) {
		w.exec("DROP TABLE relabeled_before", "CREATE TABLE relabeled_before (id mood PRIMARY KEY, v int)", "INSERT INTO relabeled_before VALUES ('a')", "UPDATE relabeled_before SET v = 1")
	}},
	{"equal_intervals", false, respellKey("interval", "1 day", "24 hours")},
	{"equal_documents", false, respellKey("jsonb", "[1.0]", "[1]")},
	{"equal_arrays", false, respellKey("numeric[]", "{1.0}", "{1}")},
	{"equal_numbers", true, respellKey("numeric", "1.0", "1")},
	{"declared_again", false, func(w topicWriter) {
		w.exec("ALTER TABLE "+w.topic+" SET (keep_topic)", "DROP TABLE "+w.topic)
		w.put("shard", valueOne)
		w.put("shard", `{"id":2}`)
		w.exec("SELECT count(*) FROM "+w.topic, "CREATE TABLE "+w.topic+" (id int PRIMARY KEY, v int)")
	}},
}

// compactAll has the broker compact topics until each key has one record, and with deletes until no null value is left. It fills the
// segments with aborted records, which no table gets.
func (s *overKafka) compactAll(deletes bool, topics ...string) {
	s.t.Helper()
	for _, topic := range topics {
		s.kafka.Set(topic, "cleanup.policy=compact", "segment.ms=50", "min.cleanable.dirty.ratio=0.001")
		if deletes {
			s.kafka.Set(topic, "delete.retention.ms=100")
		}
	}
	filler := s.kafka.Client(kgo.TransactionalID("filler"))
	s.kafka.Until(func(ctx context.Context) error {
		time.Sleep(200 * time.Millisecond)
		err := filler.BeginTransaction()
		for _, topic := range topics {
			fixture.Send(s.t, filler, &kgo.Record{Topic: topic, Key: []byte("filler"), Value: []byte("{}")})
		}
		if err := errors.Join(err, filler.EndTransaction(ctx, kgo.TryAbort)); err != nil {
			s.t.Fatal(err)
		}
		topics = slices.DeleteFunc(slices.Clone(topics), func(topic string) bool {
			seen := map[string]bool{}
			return !slices.ContainsFunc(s.kafka.Read(topic), func(r *kgo.Record) bool {
				again := seen[string(r.Key)]
				seen[string(r.Key)] = true
				return again || deletes && r.Value == nil
			})
		})
		if len(topics) > 0 {
			return fmt.Errorf("topics %v are not compacted", topics)
		}
		return nil
	})
}

// checkBackup fails the test unless a backup can be restored, and then has the server's rows.
func (s *overKafka) checkBackup() {
	s.t.Helper()
	repo := fixture.NewRepo(s.t)
	fixture.BackUp(s.t, s.Server, repo)
	if r, err := node.Verify(s.t.Context(), repo, backup.Sandbox, nil); err != nil || len(r.Faults) > 0 || r.Compared == 0 {
		s.t.Errorf("a restore: %+v, %v", r, err)
	}
}

// Where the last record of each key gives other rows, a new directory is refused. Elsewhere it is not, and has the same rows.
func TestCompactionKeepsRowsOrIsNoticed(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t)
	var tables []string
	for _, c := range compactionCases {
		tables = append(tables, c.table)
		s.exec("CREATE TABLE " + c.table + " (id int PRIMARY KEY, v int)")
	}
	for _, c := range compactionCases {
		c.write(topicWriter{s, c.table})
	}
	s.CatchUp(t)
	nodetest.Until(t, "the overtaken delete is written again", func() bool { return len(s.kafka.Read("late_delete")) == 3 })
	want := s.digestsByName(s.Log.End())
	s.checkBackup()
	s.Stop(t)
	s.compactAll(true, tables...)

	s.newDirectory()
	why := s.refusal()
	s.config.Cluster.AcceptLoss = true
	s.start()
	got := s.digestsByName(s.Log.End())
	for _, c := range compactionCases {
		// A rename retires the old keys, but the refusal cannot tell it from one by a release that did not.
		keepsRows := c.safe || c.table == "relabeled" || c.table == "late_delete"
		if named, same := strings.Contains(why, `"`+c.table+`"`), got[c.table] == want[c.table]; named == c.safe || same != keepsRows {
			t.Errorf("%s: the refusal names it: %v, the rows are the same: %v", c.table, named, same)
		}
	}
	s.ExemptFromReplay(tables...)
	s.checkBackup()
}

// Compaction can replace a row's record by one that has no Position yet, and that the table will reject.
func TestCompactionByARecordThatIsNotOrdered(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 1)")
	s.Stop(t)
	s.kafka.Produce("t", "1", `{"v":"no number"}`)
	s.compactAll(false, "t")
	s.newDirectory()
	if why := s.refusal(); !strings.Contains(why, "a rejected record") {
		t.Errorf("the refusal: %q", why)
	}
}

// A rebuild has the right rows in the end. Where compaction has removed earlier ones, it has no past to show or to resume from.
func TestPastOfACompactedTable(t *testing.T) {
	t.Parallel()
	s := startOverKafka(t, "CREATE TABLE t (id int PRIMARY KEY, v int)", "CREATE TABLE whole (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW total AS SELECT sum(v) FROM t",
		"INSERT INTO t VALUES (1, 1), (2, 2)", "INSERT INTO whole VALUES (1)", "CREATE PUBLICATION p FOR TABLE t WITH (topic = 'out')")
	s.kafka.Until(func(context.Context) error {
		if len(s.kafka.Read("out")) < 2 {
			return errors.New("the rows are not published")
		}
		return nil
	})
	s.exec("ALTER PUBLICATION p SET (enabled = false)")
	early := s.Log.End()
	s.exec("DELETE FROM t WHERE id = 1")
	deleted := time.Now()
	s.compactAll(false, "t")
	nodetest.Expect(t, s.sql, fmt.Sprintf("SELECT lag_seconds BETWEEN %f AND 3600 FROM miracledb_publications", time.Since(deleted).Seconds()), "t")
	s.CatchUp(t)
	late := s.Log.End()
	s.exec("INSERT INTO whole VALUES (2)")
	s.Stop(t)
	s.newDirectory()
	for range 2 {
		s.start()
		c := s.Connect(t)
		nodetest.Exec(t, c, fmt.Sprintf("SET miracledb.as_of = '%v'", early))
		nodetest.Refused(t, c, "SELECT sum(v) FROM t", "72000")
		nodetest.Refused(t, c, "TABLE total", "72000")
		nodetest.Expect(t, c, "TABLE whole", "1")
		rel, _ := s.Catalog.Current().Lookup("public", "t")
		if _, err := s.Bus.Feed.Resume(t.Context(), rel, early.String()); !errs.Is(err, errs.NotFound) {
			t.Errorf("a subscriber that would miss the delete resumes: %v", err)
		}
		if _, err := s.Bus.Feed.Resume(t.Context(), rel, late.String()); err != nil {
			t.Errorf("a subscriber that has the last change: %v", err)
		}
		nodetest.Exec(t, c, fmt.Sprintf("SET miracledb.as_of = '%v'", late))
		nodetest.Expect(t, c, "SELECT sum(v) FROM t", "2")
		s.exec("ALTER PUBLICATION p SET (enabled = true)")
		s.awaitHealth(`publication \"p\"`, true) // it cannot send the delete
		s.Stop(t)
	}
}
