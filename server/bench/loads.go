package bench

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"
)

// load is slow work on some relations. In its statements, $rows stands for NeighboursOptions.Rows, "PRODUCE n" for a Kafka client that
// sends n records to the topic big as fast as it can, and "BACKUP" for a backup.
type load struct {
	name         string
	prepare, run []string
}

const (
	bigTable  = "CREATE TABLE big (id int PRIMARY KEY, k int, note text); INSERT INTO big SELECT i, i % 5000, md5(i::text) FROM generate_series(1, $rows) i"
	bigStream = `CREATE TABLE big (id int, k int, ts timestamptz) WITH (append_only, event_time = 'ts', watermark = '1 second');
		INSERT INTO big SELECT i, i % 5000, '2026-01-01'::timestamptz + i * interval '1 second' FROM generate_series(1, $rows) i`
	countByKey = "CREATE MATERIALIZED VIEW heavy AS SELECT k, count(*) FROM big GROUP BY k"
	readHeavy  = "SELECT * FROM heavy LIMIT 1"
	// rankAll is a view that every write of the probes keeps busy, because it reads the view that they read.
	rankAll   = "CREATE MATERIALIZED VIEW heavy AS SELECT id, rank() OVER (ORDER BY id + last % 2) FROM big, (SELECT max(last) AS last FROM last_readings) l WHERE id % 10 = 0"
	keepTopic = "ALTER TABLE big SET (keep_topic); DROP TABLE big"
)

var loads = []load{
	{"none", nil, []string{"SELECT pg_sleep($rows / 200000.0)"}},
	{"update", []string{bigTable, "CREATE MATERIALIZED VIEW heavy AS SELECT k, string_agg(note, ',' ORDER BY id) FROM big GROUP BY k"},
		[]string{"UPDATE big SET note = reverse(note)", readHeavy}},
	{"batches", []string{bigTable, countByKey}, slices.Repeat([]string{"UPDATE big SET k = k + 1 WHERE id <= $rows / 12"}, 8)},
	{"wide-rows", []string{strings.ReplaceAll(bigTable, "$rows", "0"), countByKey},
		[]string{"INSERT INTO big SELECT i, i, repeat(md5(i::text), 3000) FROM generate_series(1, $rows / 300) i", readHeavy}},
	{"table-producer", []string{bigTable, countByKey}, []string{"PRODUCE $rows", "PRODUCE $rows", readHeavy}},
	{"stream-producer", []string{"CREATE TABLE big (id int, k int, note text) WITH (append_only)", countByKey}, append(slices.Repeat([]string{"PRODUCE $rows"}, 5), readHeavy)},
	{"final", []string{bigStream},
		[]string{"CREATE MATERIALIZED VIEW heavy WITH (emit = 'on_window_close') AS SELECT id, ts, lag(id) OVER (PARTITION BY k ORDER BY ts) FROM big"}},
	{"stream-load", []string{strings.ReplaceAll(bigStream, "$rows", "1"), countByKey},
		[]string{"INSERT INTO big SELECT i, i % 5000, now() FROM generate_series(1, 4 * $rows) i", readHeavy}},
	{"event-load", []string{"CREATE TABLE big (k int, note text) WITH (append_only, key = 'k')", countByKey},
		[]string{"INSERT INTO big SELECT i % 5000, md5(i::text) FROM generate_series(1, $rows) i", readHeavy}},
	{"copy", []string{bigTable}, []string{"CREATE TABLE heavy AS TABLE big", readHeavy}},
	{"rewrite", []string{bigTable}, []string{"ALTER TABLE big ALTER k TYPE text", "SELECT count(k) FROM big"}},
	{"index", []string{bigTable, "CREATE MATERIALIZED VIEW heavy AS SELECT id, note FROM big"}, []string{"CREATE INDEX ON heavy (note)", readHeavy}},
	{"table-index", []string{bigTable}, []string{"CREATE UNIQUE INDEX CONCURRENTLY ON big (note)", "SELECT id FROM big WHERE note = ''"}},
	{"declaration", []string{strings.ReplaceAll(bigStream, "$rows", "4 * $rows"), keepTopic},
		[]string{"CREATE TABLE big (id int, k int, ts timestamptz) WITH (append_only)", "SELECT count(k) FROM big"}},
	{"table-declaration", []string{bigTable, keepTopic}, []string{"CREATE TABLE big (id int PRIMARY KEY, k int, note text)", "SELECT count(k) FROM big"}},
	{"erasure", []string{"CREATE TABLE big (k int, note text) WITH (append_only, key = 'k'); INSERT INTO big SELECT i % 5000, md5(i::text) FROM generate_series(1, $rows) i",
		"CREATE MATERIALIZED VIEW heavy AS SELECT k, count(DISTINCT note) FROM big GROUP BY k"}, []string{"SELECT erase_key('big', 7)", readHeavy}},
	{"large-erasure", []string{"CREATE TABLE big (k int, note text) WITH (append_only, key = 'k'); INSERT INTO big SELECT i % 2, md5(i::text) FROM generate_series(1, $rows) i",
		"CREATE MATERIALIZED VIEW heavy AS SELECT k, count(*) FROM big GROUP BY k"}, []string{"SELECT erase_key('big', 1)", readHeavy}},
	{"lookup", []string{bigStream, "CREATE TABLE names (k int PRIMARY KEY, name text); INSERT INTO names SELECT i, md5(i::text) FROM generate_series(0, 4999) i"},
		[]string{"CREATE MATERIALIZED VIEW heavy AS SELECT id, name FROM big JOIN lookup(names) n ON n.k = big.k"}},
	// The deleted row has about a quarter of the tree below it.
	{"recursion", []string{"CREATE TABLE big (id int PRIMARY KEY, parent int); INSERT INTO big SELECT i, i / 4 FROM generate_series(1, $rows) i",
		"CREATE MATERIALIZED VIEW heavy AS WITH RECURSIVE below AS (SELECT 1 AS id UNION SELECT big.id FROM big JOIN below ON parent = below.id) SELECT count(*) FROM below"},
		[]string{"DELETE FROM big WHERE id = 4", readHeavy}},
	{"replacement", []string{bigTable, "CREATE MATERIALIZED VIEW heavy AS SELECT id, note FROM big"},
		[]string{"CREATE OR REPLACE MATERIALIZED VIEW heavy AS SELECT id, upper(note) AS note FROM big"}},
	{"reader", []string{bigTable, rankAll}, []string{readHeavy, readHeavy}},
	{"backup", []string{bigTable, rankAll}, []string{readHeavy, "BACKUP"}},
	// The states of these views together exceed the views' share of a small --memory.
	{"eviction", []string{strings.ReplaceAll(bigTable, "$rows", "0"), "CREATE TABLE second (id int PRIMARY KEY, k int, note text)",
		"CREATE MATERIALIZED VIEW heavy AS SELECT k, count(DISTINCT note) FROM big GROUP BY k", "CREATE MATERIALIZED VIEW other AS SELECT k, count(DISTINCT note) FROM second GROUP BY k",
		"INSERT INTO second SELECT i, i % 5000, repeat(md5(i::text), 4) FROM generate_series(1, $rows) i", "SET miracledb.read = latest; TABLE other LIMIT 1"},
		[]string{"INSERT INTO big SELECT i, i % 5000, repeat(md5(i::text), 4) FROM generate_series(1, 3 * $rows) i", readHeavy}},
	{"truncation", []string{bigTable, countByKey}, []string{"TRUNCATE big", readHeavy}},
	{"publication", []string{bigTable}, []string{"CREATE PUBLICATION heavy FOR TABLE big WITH (topic = 'heavy')", "UPDATE big SET k = 0", "DROP TABLE big"}},
}

// execute does the slow work.
func (l load) execute(ctx context.Context, s *server, conn *pgx.Conn, rows *strings.Replacer) error {
	for _, statement := range l.run {
		var records int
		_, err := fmt.Sscanf(rows.Replace(statement), "PRODUCE %d", &records)
		switch {
		case err == nil:
			err = produceBig(ctx, s, records)
		case statement == "BACKUP":
			err = backUp(ctx, s)
		default:
			err = runAll(ctx, conn, rows, statement)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func backUp(ctx context.Context, s *server) error {
	repo, err := os.MkdirTemp("", "miracledb-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(repo) }()
	return runSelf(ctx, "backup", "create", "--server", "http://"+s.http, "--repo", repo)
}

func produceBig(ctx context.Context, s *server, records int) error {
	producer, err := bulkProducer(s.kafka, kgo.DefaultProduceTopic("big"))
	if err != nil {
		return err
	}
	defer producer.Close()
	var sent kgo.FirstErrPromise
	for id := range records {
		value := fmt.Appendf(nil, `{"id":%d,"k":%d,"note":"%032d"}`, id, id%4999, id)
		producer.Produce(ctx, &kgo.Record{Key: []byte(strconv.Itoa(id)), Value: value}, sent.Promise())
	}
	return sent.Err()
}
