package runner_test

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/rows"
)

func newProducer(t *testing.T, s *nodetest.Server, options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	return fixture.NewKafkaClient(t, s.Kafka, options...)
}

func send(t *testing.T, producer *kgo.Client, topic string, partition int, value string) {
	t.Helper()
	record := &kgo.Record{Topic: topic, Partition: int32(partition), Value: []byte(value)}
	fixture.MustSucceed(t, producer.ProduceSync(t.Context(), record).FirstErr())
}

// Partition 1 is far behind partition 0, and only it may close windows, although the rows reach the views in many parts.
func TestPartsKeepTheirPartitions(t *testing.T) {
	const stream = "CREATE TABLE s (ts timestamptz) WITH (append_only, %s event_time = 'ts', watermark = '5 s', idle_timeout = '1 hour')"
	const view = "CREATE MATERIALIZED VIEW %s WITH (emit = 'on_window_close') AS " + fixture.ByMinutes
	fill := func(t *testing.T, producer *kgo.Client) {
		for i := range 40 {
			send(t, producer, "s", 0, fmt.Sprintf(`{"ts": "2026-01-01T10:%02d:30Z"}`, i+10))
			send(t, producer, "s", 1, fmt.Sprintf(`{"ts": "2026-01-01T10:%02d:30Z"}`, i/10))
			send(t, producer, "s", 1, `{"ts": "no time"}`)
		}
	}
	for name, arrive := range map[string]func(*testing.T, *nodetest.Server, func(...string)){
		"transaction": func(t *testing.T, s *nodetest.Server, exec func(...string)) {
			exec(fmt.Sprintf(stream, "partitions = 2,"), fmt.Sprintf(view, "older"))
			producer := newProducer(t, s, kgo.TransactionalID("large"))
			fixture.MustSucceed(t, producer.BeginTransaction())
			fill(t, producer)
			fixture.MustSucceed(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
		},
		"existing topic": func(t *testing.T, s *nodetest.Server, exec func(...string)) {
			producer := newProducer(t, s)
			_, err := kadm.NewClient(producer).CreateTopic(t.Context(), 2, 1, nil, "s")
			fixture.MustSucceed(t, err)
			fill(t, producer)
			exec(fmt.Sprintf(stream, ""), fmt.Sprintf(view, "older"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := nodetest.StartWith(t, node.Config{Spill: node.Spill{Tick: 3, Changes: 100}})
			c := latest(t, s)
			arrive(t, s, func(statements ...string) { nodetest.Exec(t, c, statements...) })
			nodetest.Eventually(t, c, "SELECT count(*), (SELECT count(*) FROM s__rejected) FROM s", "80|40")
			nodetest.Exec(t, c, fmt.Sprintf(view, "newer"))
			const closed = "SELECT sum(n), (SELECT sum(n) FROM newer), (SELECT sum(late_rows) FROM miracledb_views) FROM older"
			answers(t, c, closed, "30|30|0")
			send(t, newProducer(t, s), "s", 1, `{"ts": "2026-01-01T10:12:30Z"}`)
			answers(t, c, closed, "42|42|0")
		})
	}
}

// watchHeap returns a function that gives the most by which the live heap has grown since the call.
func watchHeap(t *testing.T) (growth func() limit.Bytes) {
	measure := func() int64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		runtime.GC()
		runtime.ReadMemStats(&after)
		return int64(after.HeapAlloc) - int64(after.TotalAlloc-before.TotalAlloc) // What is allocated during a collection survives it.
	}
	var peak atomic.Int64
	before := max(measure(), measure(), measure()) // Each is too low by what other goroutines allocate before its collection begins.
	go func() {
		for t.Context().Err() == nil {
			peak.Store(max(peak.Load(), measure()-before))
			time.Sleep(20 * time.Millisecond)
		}
	}()
	return func() limit.Bytes { return limit.Bytes(peak.Load()) }
}

// The records are few and wide, so their number does not show that they are too large for memory.
func TestWideRecordsTakeEffectInParts(t *testing.T) {
	testenv.OnlyInConformance(t)
	const records, width = 300, 400_000
	for kind, definition := range map[string]string{
		"stream": "CREATE TABLE r (id int, text text) WITH (append_only)",
		"table":  "CREATE TABLE r (id int PRIMARY KEY, text text)",
	} {
		for _, isDeclaredLater := range []bool{false, true} {
			t.Run(fmt.Sprint(kind, " declared later ", isDeclaredLater), func(t *testing.T) {
				s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
				c, producer := latest(t, s), newProducer(t, s, kgo.TransactionalID("wide"))
				define := func() {
					nodetest.Exec(t, c, definition, "CREATE MATERIALIZED VIEW total AS SELECT count(*), sum(length(text)) FROM r")
				}
				if isDeclaredLater {
					_, err := kadm.NewClient(producer).CreateTopic(t.Context(), 1, 1, nil, "r")
					fixture.MustSucceed(t, err)
				} else {
					define()
				}
				fixture.MustSucceed(t, producer.BeginTransaction())
				for i := range records {
					send(t, producer, "r", 0, fmt.Sprintf(`{"id": %d, "text": "%s"}`, i, strings.Repeat("x", width)))
				}
				growth := watchHeap(t)
				fixture.MustSucceed(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
				if isDeclaredLater {
					define()
				}
				nodetest.Eventually(t, c, "TABLE total", fmt.Sprint(records, "|", records*width))
				if growth() > records*width*3/4 {
					t.Errorf("the heap grew by %v", growth())
				}
			})
		}
	}
}

// A Kafka transaction whose rows are too many to list fails the open writers of its table and of the referenced one, and no other
// transaction. A later writer sees its rows.
func TestLargeKafkaTransactionOvertakesWriters(t *testing.T) {
	var slow heldViews
	s := nodetest.StartWith(t, node.Config{BeforeStep: slow.wait, Spill: node.Spill{Tick: 10, Transaction: limit.KiB}})
	t.Cleanup(slow.open)
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE parent (id int PRIMARY KEY)", "INSERT INTO parent VALUES (1)", "CREATE TABLE other (id int)",
		"CREATE TABLE r (id int PRIMARY KEY, n int, parent int REFERENCES parent) WITH (partitions = 1)", "INSERT INTO r VALUES (1, 0), (2, 0)")
	open := func(statement string) *pgx.Conn {
		session := s.Connect(t)
		nodetest.Exec(t, session, "BEGIN", statement)
		return session
	}
	writer, remover, reader, unrelated := open("UPDATE r SET n = 7 WHERE id = 1"), open("DELETE FROM parent"), open("TABLE r"), open("INSERT INTO other VALUES (1)")
	producer := newProducer(t, s, kgo.TransactionalID("large"))
	fixture.MustSucceed(t, producer.BeginTransaction())
	for i := range 50 {
		send(t, producer, "r", 0, fmt.Sprintf(`{"id": %d, "n": 100, "parent": 1}`, i))
	}
	slow.hold(findView(s, "parent"))
	fixture.MustSucceed(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	later := background(s.Connect(t), "UPDATE r SET n = n + 1 WHERE id = 2")
	nodetest.Exec(t, unrelated, "COMMIT")
	slow.open()
	fails(t, writer, "COMMIT", "40001")
	fails(t, remover, "COMMIT", "40001")
	nodetest.Exec(t, reader, "COMMIT")
	fixture.MustSucceed(t, <-later)
	answers(t, c, "SELECT count(*), sum(n), (SELECT count(*) FROM parent) FROM r", "50|5001|1")
}

// holdLargeAppend commits a transaction into the stream s, which stays behind until finish is called. Two appends follow it.
func holdLargeAppend(t *testing.T, config node.Config, bySQL bool) (s *nodetest.Server, c *pgx.Conn, finish func()) {
	var slow heldViews
	config.BeforeStep, config.Spill.Tick, config.Spill.Transaction = slow.wait, 50, limit.KiB
	s = nodetest.StartWith(t, config)
	t.Cleanup(slow.open)
	c = latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE s (ts timestamptz) WITH (append_only, partitions = 2, event_time = 'ts', watermark = '5 s', idle_timeout = '1 hour')",
		"CREATE MATERIALIZED VIEW older WITH (emit = 'on_window_close') AS "+fixture.ByMinutes,
		"CREATE TABLE events (id int) WITH (append_only)", "CREATE MATERIALIZED VIEW other AS SELECT count(*) FROM events")
	saveCheckpoint(t, s)
	slow.hold(findView(s, "s"))
	if bySQL {
		nodetest.Exec(t, s.Connect(t), "INSERT INTO s SELECT '2026-01-01T10:00:30Z'::timestamptz + i / 20 * interval '1 minute' FROM generate_series(0, 59) i")
	} else {
		producer := newProducer(t, s, kgo.TransactionalID("large"))
		fixture.MustSucceed(t, producer.BeginTransaction())
		for i := range 60 {
			send(t, producer, "s", i%2, fmt.Sprintf(`{"ts": "2026-01-01T10:%02d:30Z"}`, i/20))
		}
		fixture.MustSucceed(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	}
	producer := newProducer(t, s)
	send(t, producer, "s", 0, `{"ts": "2026-01-01T10:09:30Z"}`)
	send(t, producer, "s", 1, `{"ts": "no time"}`)
	nodetest.Exec(t, c, "INSERT INTO events VALUES (1)", "CREATE TABLE later (id int)", "INSERT INTO events VALUES (2)")
	answers(t, c, "SELECT count, (SELECT max(id) FROM events) FROM other", "2|2")
	return s, c, slow.open
}

// expectLargeAppend checks the result of holdLargeAppend. Partition 1 holds back the last window of the transaction, also in a new view.
func expectLargeAppend(t *testing.T, c *pgx.Conn) {
	t.Helper()
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW IF NOT EXISTS newer WITH (emit = 'on_window_close') AS "+fixture.ByMinutes)
	answers(t, c, "SELECT count(*), (SELECT count(*) FROM s__rejected) FROM s", "61|1")
	answers(t, c, "SELECT sum(n), (SELECT sum(n) FROM newer), (SELECT sum(late_rows) FROM miracledb_views) FROM older", "40|40|0")
}

func TestLargeAppendToAStreamDelaysNoOtherRelation(t *testing.T) {
	for _, bySQL := range []bool{false, true} {
		s, c, finish := holdLargeAppend(t, node.Config{}, bySQL)
		waits(t, c, "TABLE s")
		waits(t, c, "TABLE older")
		created := background(s.Connect(t), "CREATE MATERIALIZED VIEW newer WITH (emit = 'on_window_close') AS "+fixture.ByMinutes)
		nodetest.Exec(t, c, "INSERT INTO events VALUES (3)")
		answers(t, c, "TABLE other", "3")
		finish()
		fixture.MustSucceed(t, <-created)
		expectLargeAppend(t, c)
	}
}

func TestCrashWhileAStreamIsBehind(t *testing.T) {
	for _, bySQL := range []bool{false, true} {
		disk := vfs.NewCrashableMem()
		s, _, finish := holdLargeAppend(t, node.Config{Data: "/data", Host: node.Host{FS: disk}}, bySQL)
		crashed := flushAndCopy(t, s, disk)
		finish()
		expectLargeAppend(t, latest(t, nodetest.StartWith(t, node.Config{Data: crashed})))
	}
}

// A few records of a large transaction break a constraint, and wait for its end. They do not keep the other rows in memory.
func TestWaitingRecordsHoldNoOtherRows(t *testing.T) {
	const records, width = 12_000, 5000
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c, producer := latest(t, s), newProducer(t, s, kgo.TransactionalID("large"), kgo.MaxBufferedRecords(100))
	nodetest.Exec(t, c, "CREATE TABLE r (id int PRIMARY KEY, u int UNIQUE, text text) WITH (partitions = 1)")
	fixture.MustSucceed(t, producer.BeginTransaction())
	for i := range records {
		value := fmt.Appendf(nil, `{"id": %d, "u": %d, "text": "%s"}`, i, i*min(i%50, 1), strings.Repeat("x", width))
		producer.Produce(t.Context(), &kgo.Record{Topic: "r", Value: value}, nil)
	}
	fixture.MustSucceed(t, producer.Flush(t.Context()))
	growth := watchHeap(t)
	fixture.MustSucceed(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	nodetest.Eventually(t, c, "SELECT count(*) FROM r__rejected", fmt.Sprint(records/50-1))
	if growth() > records*width {
		t.Errorf("the heap grew by %v", growth())
	}
}

// While a stream is behind, a transaction turns out to be too large for memory halfway. Its invalid record is still rejected.
func TestRejectedRecordOfAWideTransaction(t *testing.T) {
	for range 2 { // The records take effect in the order of their topics' random ids, and some table must come before the stream.
		s, c, finish := holdLargeAppend(t, node.Config{Memory: node.LeastMemory, Spill: node.Spill{Changes: 2000}}, false)
		producer := newProducer(t, s, kgo.TransactionalID("wide"))
		var tables []string
		for i := range 8 {
			tables = append(tables, fmt.Sprint("wide", i))
			nodetest.Exec(t, c, "CREATE TABLE "+tables[i]+" (id int PRIMARY KEY, text text) WITH (partitions = 1)")
		}
		fixture.MustSucceed(t, producer.BeginTransaction())
		for _, table := range tables {
			for i := range 5 {
				send(t, producer, table, 0, fmt.Sprintf(`{"id": %d, "text": "%s"}`, i, strings.Repeat("x", 500_000)))
			}
		}
		send(t, producer, "s", 1, "no JSON")
		fixture.MustSucceed(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
		nodetest.Eventually(t, c, "SELECT count(*) FROM wide7", "5")
		finish()
		answers(t, c, "SELECT count(*) FROM s__rejected", "2")
	}
}

// Every record of a large transaction waits for its end. A third reference the last record, a third reference each other in pairs, and
// the rest reference no row.
func TestWaitingRecordsOutgrowMemory(t *testing.T) {
	const records, width = 18_000, 5000
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c, producer := latest(t, s), newProducer(t, s, kgo.TransactionalID("large"), kgo.MaxBufferedRecords(100))
	nodetest.Exec(t, c, "CREATE TABLE r (id int PRIMARY KEY, parent int REFERENCES r, text text) WITH (partitions = 1)")
	fixture.MustSucceed(t, producer.BeginTransaction())
	for i := range records {
		parent := []int{records, i ^ 1, -1}[i/2%3]
		value := fmt.Appendf(nil, `{"id": %d, "parent": %d, "text": "%s"}`, i, parent, strings.Repeat("x", width))
		producer.Produce(t.Context(), &kgo.Record{Topic: "r", Value: value}, nil)
	}
	send(t, producer, "r", 0, fmt.Sprintf(`{"id": %d}`, records))
	growth := watchHeap(t)
	fixture.MustSucceed(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	nodetest.Eventually(t, c, "SELECT count(*) FROM r__rejected", fmt.Sprint(records/3))
	if growth() > records*width {
		t.Errorf("the heap grew by %v", growth())
	}
	answers(t, c, "SELECT count(*), count(*) FILTER (WHERE parent = 18000) FROM r", "12001|6000")
	answers(t, c, `SELECT count(*) FROM r__rejected WHERE _value LIKE '{"id": ' || _offset || ', "parent": -1,%'`, "6000")
}

// The records are small, but the rows that they replace or delete are not. The appends are sent at once, so that some share a tick.
func TestSmallRecordsReplaceWideRows(t *testing.T) {
	testenv.OnlyInConformance(t)
	const count, width = 600, 300_000
	s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
	c, producer := latest(t, s), newProducer(t, s, kgo.ProducerBatchMaxBytes(8000))
	nodetest.Exec(t, c, "CREATE TABLE r (id int PRIMARY KEY, u int UNIQUE, text text) WITH (partitions = 1)",
		"CREATE MATERIALIZED VIEW total AS SELECT count(*), sum(length(text)) FROM r")
	for from := 0; from < count; from += 10 {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO r SELECT i, i, repeat('x', %d) FROM generate_series(%d, %d) i", width, from, from+9))
	}
	nodetest.Exec(t, c, "INSERT INTO r VALUES (-1, -1, '')", "TABLE total")
	saveCheckpoint(t, s)
	var records []*kgo.Record
	for i := range count {
		records = append(records, &kgo.Record{Topic: "r", Key: fmt.Append(nil, i)})
		if i%10 == 0 {
			records[i].Value = fmt.Appendf(nil, `{"id": %d, "u": %d, "text": "y"}`, i, i+count)
		}
	}
	growth := watchHeap(t)
	fixture.MustSucceed(t, producer.ProduceSync(t.Context(), records...).FirstErr())
	answers(t, c, "TABLE total", "61|60")
	if growth() > count*width/3 {
		t.Errorf("the heap grew by %v", growth())
	}
	answers(t, c, "SELECT (SELECT id FROM r WHERE u = 610), (SELECT id FROM r WHERE u = 10), count(*) FROM r", "10||61")
}

func TestStatementDeletesWideRows(t *testing.T) {
	testenv.OnlyInConformance(t)
	const count, width = 5000, 30_000
	c := latest(t, nodetest.StartWith(t, node.Config{Memory: node.LeastMemory}))
	nodetest.Exec(t, c, "CREATE TABLE r (id int PRIMARY KEY, text text)",
		fmt.Sprintf("INSERT INTO r SELECT i, repeat('x', %d) FROM generate_series(1, %d) i", width, count), "SELECT count(*) FROM r")
	growth := watchHeap(t)
	nodetest.Exec(t, c, "DELETE FROM r")
	answers(t, c, "SELECT count(*) FROM r", "0")
	if growth() > count*width*2/3 {
		t.Errorf("the heap grew by %v", growth())
	}
}

// One record changes more rows through foreign keys than fit in memory. It is rejected as a whole while the last of them is referenced.
func TestCascadeOutgrowsMemory(t *testing.T) {
	const count, width = 500, 100_000
	for action, want := range map[string]string{"CASCADE": "0|0", "SET NULL": "500|0"} {
		t.Run(action, func(t *testing.T) {
			s := nodetest.StartWith(t, node.Config{Memory: node.LeastMemory})
			c, producer := latest(t, s), newProducer(t, s)
			nodetest.Exec(t, c, "CREATE TABLE p (id int PRIMARY KEY) WITH (partitions = 1)", "INSERT INTO p VALUES (0)",
				"CREATE TABLE r (id int PRIMARY KEY, p int REFERENCES p ON DELETE "+action+", text text, UNIQUE (id, p))",
				"CREATE TABLE guard (id int, p int, FOREIGN KEY (id, p) REFERENCES r (id, p))")
			for from := 0; from < count; from += 20 {
				nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO r SELECT i, 0, repeat('x', %d) FROM generate_series(%d, %d) i", width, from, from+19))
			}
			nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO guard VALUES (%d, 0)", count-1))
			saveCheckpoint(t, s)
			growth := watchHeap(t)
			remove := func(want string) {
				fixture.MustSucceed(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "p", Key: []byte("0")}).FirstErr())
				answers(t, c, "SELECT count(*), (SELECT count(*) FROM p__rejected) FROM p", want)
			}
			remove("1|1")
			answers(t, c, "SELECT p FROM r WHERE id = 0", "0")
			nodetest.Exec(t, c, "DELETE FROM guard")
			remove("0|1")
			if growth() > count*width/2 {
				t.Errorf("the heap grew by %v", growth())
			}
			answers(t, c, "SELECT count(*), count(p) FROM r", want)
		})
	}
}

// countInColumns returns the number of rows that the column store has of a relation, once it has reached the log's end.
func countInColumns(t *testing.T, s *nodetest.Server, id delta.RelationID) int64 {
	t.Helper()
	held, err := s.Versions.Acquire(t.Context(), s.Log.End())
	fixture.MustSucceed(t, err)
	defer func() { _ = held.Release() }()
	stored, err := held.Value.Columns(t.Context(), id)
	fixture.MustSucceed(t, err)
	return stored.Rows
}

// A flush may save a part of a tick. If a later append undoes that part, a replay that takes both in one tick must still repair the row.
func TestReplayRepairsAPartThatWasUndone(t *testing.T) {
	for _, changes := range []limit.Bytes{0, 1} {
		disk := vfs.NewCrashableMem()
		s := nodetest.StartWith(t, node.Config{Data: "/data", Host: node.Host{FS: disk}})
		c := latest(t, s)
		nodetest.Exec(t, c, "CREATE TABLE r (id int PRIMARY KEY, n int)", "INSERT INTO r SELECT generate_series(1, 50), 0")
		rel, _ := s.Catalog.Current().Lookup("public", "r")
		before, next := countInColumns(t, s, rel.ID), s.Log.End()
		next.Sequence++
		part := columnar.RelationChange{Relation: rel.ID, Deletes: [][]byte{rows.Key(nil, rel, row.Row{row.NewInt(1), row.Null})}}
		fixture.MustSucceed(t, errors.Join(s.Columnar.ApplyPart(next, part), s.Columnar.Flush()))
		nodetest.Exec(t, c, "DELETE FROM r WHERE id = 1", "INSERT INTO r VALUES (1, 0)", "UPDATE r SET n = 1 WHERE id > 1", "TABLE r")
		fixture.MustSucceed(t, s.Tables.Flush())
		s = nodetest.StartWith(t, node.Config{Data: copyCrashed(t, disk), Spill: node.Spill{Changes: changes}})
		if after := countInColumns(t, s, rel.ID); after != before {
			t.Errorf("with %v for changes, the column store has %d rows, want %d", changes, after, before)
		}
	}
}

// A change that is too large for memory is read from the table's undo records, which a DROP TABLE removes.
func TestLargeChangeOfATableThatIsBehindAndThenDropped(t *testing.T) {
	var slow heldViews
	s := nodetest.StartWith(t, node.Config{BeforeStep: slow.wait, Spill: node.Spill{Tick: 50, Changes: 1}})
	t.Cleanup(slow.open)
	c := latest(t, s)
	nodetest.Exec(t, c, "CREATE TABLE s (id int) WITH (append_only, partitions = 1)", "CREATE TABLE r (id int PRIMARY KEY) WITH (partitions = 1)")
	table, producer := findView(s, "r"), newProducer(t, s, kgo.TransactionalID("large"))
	slow.hold(findView(s, "s")) // The column store then takes no later change of the table either.
	for _, topic := range []string{"s", "r"} {
		fixture.MustSucceed(t, producer.BeginTransaction())
		for i := range 60 {
			send(t, producer, topic, 0, fmt.Sprintf(`{"id": %d}`, i))
		}
		fixture.MustSucceed(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	}
	var records []*kgo.Record
	for i := range 30 {
		records = append(records, &kgo.Record{Topic: "r", Value: fmt.Appendf(nil, `{"id": %d}`, 100+i)})
	}
	fixture.MustSucceed(t, newProducer(t, s).ProduceSync(t.Context(), records...).FirstErr())
	held, err := s.Versions.Acquire(t.Context(), s.Log.End())
	fixture.MustSucceed(t, err)
	defer func() { _ = held.Release() }()
	before := s.Log.End()
	dropped := background(s.Connect(t), "DROP TABLE r")
	for s.Log.End() == before {
		time.Sleep(time.Millisecond)
	}
	slow.open()
	fixture.MustSucceed(t, <-dropped)
	stored, err := held.Value.Columns(t.Context(), table)
	fixture.MustSucceed(t, err)
	if stored.Rows != 90 {
		t.Errorf("before it was dropped, the table had %d rows in the column store, want 90", stored.Rows)
	}
}

// A transaction that has spilled, but has few records, shares its tick with an append to a table that is behind. Its write buffer is gone
// when the background takes that tick.
func TestSpilledTransactionBesideATableThatIsBehind(t *testing.T) {
	var slow heldViews
	s := nodetest.StartWith(t, node.Config{BeforeStep: slow.wait, Spill: node.Spill{Tick: 50, Transaction: limit.KiB}})
	t.Cleanup(slow.open)
	c, producer := latest(t, s), newProducer(t, s)
	nodetest.Exec(t, c, "CREATE TABLE behind (id int PRIMARY KEY) WITH (partitions = 1)", "CREATE TABLE wide (text text)")
	slow.hold(findView(s, "behind"))
	large := make([]*kgo.Record, 60)
	for i := range large {
		large[i] = &kgo.Record{Topic: "behind", Value: fmt.Appendf(nil, `{"id": %d}`, i)}
	}
	transactional := newProducer(t, s, kgo.TransactionalID("large"))
	fixture.MustSucceed(t, transactional.BeginTransaction())
	fixture.MustSucceed(t, transactional.ProduceSync(t.Context(), large...).FirstErr())
	fixture.MustSucceed(t, transactional.EndTransaction(t.Context(), kgo.TryCommit))
	inserted := background(s.Connect(t), strings.Repeat("INSERT INTO wide SELECT repeat('x', 1000) FROM generate_series(1, 5); COMMIT;", 100))
	for len(inserted) == 0 {
		send(t, producer, "behind", 0, `{"id": 60}`)
	}
	fixture.MustSucceed(t, <-inserted)
	slow.open()
	answers(t, c, "SELECT count(*), (SELECT count(*) FROM wide) FROM behind", "61|500")
}
