package events_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// drawRecord returns a JSON object in which each field is absent, null or one of its values.
func drawRecord(random *rand.Rand, id int) []byte {
	fields := []string{fmt.Sprintf(`"id":%d`, id)}
	for _, field := range [][]string{{"n", "1", "7", "3", "4", "5", `"bad"`}, {"at", "0", "86400"}, {"late", "7", "8"}, {"sure", "true", "false"}, {"note", `""`, `"a"`},
		{"list", "[]", "[1,null]", "[2]"}, {"spot", `{"x":1}`, `{"x":2,"y":"b"}`}, {"doc", `{"a":1}`, "3"}, {"price", "1.50", "2"}, {"real", `"NaN"`, "0.5"}} {
		if i := random.IntN(len(field) + 1); i == 0 {
			fields = append(fields, fmt.Sprintf("%q:null", field[0]))
		} else if i < len(field) {
			fields = append(fields, fmt.Sprintf("%q:%s", field[0], field[i]))
		}
	}
	return []byte("{" + strings.Join(fields, ",") + "}")
}

// Large batches are decoded again as columns, and small ones by the record.
func TestRecordsAreReadAgainAlikeInBatchesOfAnySize(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	producer := fixture.NewProducer(t, s.Kafka, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing())
	nodetest.Exec(t, c, "CREATE TYPE spot AS (x int, y text)")
	for stream, size := range map[string]int{"small": 3, "large": 300} {
		nodetest.Exec(t, c, "CREATE TABLE "+stream+" (id int, n int DEFAULT 7, note text, list int[], at timestamptz OPTIONS (epoch_unit 'milliseconds')) WITH (append_only, partitions = 2)")
		random := rand.New(rand.NewPCG(1, 2))
		for id := range 1200 {
			producer.Produce(t.Context(), &kgo.Record{Topic: stream, Partition: int32(id / 300 % 2), Value: drawRecord(random, id)}, nil)
			if id%size == size-1 {
				fixture.MustSucceed(t, producer.Flush(t.Context()))
			}
		}
	}
	for _, step := range []struct{ statement, changes string }{
		{"SELECT reprocess('@')", ""},
		{"ALTER TABLE @ ADD unsent int DEFAULT 2", ""},
		{"ALTER TABLE @ ADD late int DEFAULT 7", "late = 8"},
		{"SELECT remove_events('@', 'id % 5 = 0')", ""},
		{"ALTER TABLE @ ADD sure bool, ADD spot spot, ADD doc jsonb, ADD price numeric(4, 2), ADD real float8", "sure AND (spot).y = 'b' AND price = 1.5"},
		{"ALTER TABLE @ ALTER n SET DEFAULT 9; SELECT reprocess('@')", ""},
		{"ALTER TABLE @ ALTER at SET (epoch_unit = 'seconds'); SELECT reprocess('@')", "at = '1970-01-02Z'"},
	} {
		results := map[string]string{}
		for _, stream := range []string{"small", "large"} {
			own := strings.NewReplacer("@", stream).Replace
			nodetest.Exec(t, c, own(step.statement))
			results[stream] = nodetest.Text(t, c, own("SELECT r::text FROM @ r ORDER BY id"))
			nodetest.Expect(t, c, own("SELECT reprocess('@')->'events', count(*) > 0, count(*) FILTER (WHERE n = 9) FROM @ WHERE id >= 0 AND "+cmp.Or(step.changes, "true")), "0|t|0")
		}
		if results["small"] != results["large"] {
			t.Fatalf("after %s the streams differ", step.statement)
		}
	}
	s.CheckReplay(t)
}

// The column store would otherwise compute the events again, while all relations wait.
func TestCommitWaitsUntilTheStoreHasTakenItsEvents(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE plain (n int) WITH (append_only)", "INSERT INTO plain VALUES (1)")
	for range 30 {
		nodetest.Exec(t, c, "ALTER TABLE plain ALTER n TYPE int USING n + 1")
		if stream, _ := s.Catalog.Current().Lookup("public", "plain"); !s.Columnar.IsRewritten(stream.ID, stream.Since) {
			t.Fatal("the statement has ended before its events were stored")
		}
	}
}
