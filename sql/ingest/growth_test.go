package ingest_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestRecordsCannotGrowWithoutBound(t *testing.T) {
	s := start(t)
	const columns = "(i int, n numeric, ns numeric[], j jsonb, js jsonb[], at timestamptz OPTIONS (epoch_unit 'seconds'))"
	s.exec("CREATE TABLE flat (i int, n numeric, ns numeric[], j jsonb, js jsonb[]) WITH (append_only)", "CREATE TABLE optioned "+columns,
		"CREATE TABLE keyed (k jsonb PRIMARY KEY)", "CREATE TABLE nulls (ns int[], n numeric) WITH (append_only, format = 'avro')")
	forms := []string{`{"n":%s}`, `{"n":"%s"}`, `{"ns":[[%s]]}`, `{"ns":"{%s}"}`, `{"j":{"a":%s}}`, `{"js":[{"a":%s}]}`, `{"js":"{%s}"}`}
	for _, topic := range []string{"flat", "optioned"} {
		for _, form := range forms {
			s.send(message(topic, "", fmt.Sprintf(form, "1e308")), message(topic, "", fmt.Sprintf(form, "1e100000")), message(topic, "", fmt.Sprintf(form, "1e-16000")))
		}
		s.produce(topic, "", `{"i":1e100000}`)
		s.expect(fmt.Sprintf("SELECT count(*), (SELECT count(*) FROM %s__rejected WHERE reason LIKE '%%too many digits%%') FROM %[1]s", topic), "7|15")
	}
	s.produce("keyed", "[1e100000]", "")
	s.expect("SELECT count(*) FROM keyed__rejected WHERE reason LIKE '%too many digits%'", "1")

	empties := s.register("a", schema.Avro, `{"type":"record","name":"A","fields":[{"name":"ns","type":{"type":"array","items":"null"}}]}`)
	scaled := s.register("b", schema.Avro, `{"type":"record","name":"B","fields":[{"name":"n","type":{"type":"bytes","logicalType":"big-decimal"}}]}`)
	s.send(message("nulls", "", empties+longs(30000, 0)), message("nulls", "", scaled+longs(5, 1, 1, -16000)))
	s.expect("SELECT count(*) FROM nulls__rejected WHERE reason ~ 'too many (digits|elements)'", "2")
}

func TestABatchTooLargeForMemoryIsRefused(t *testing.T) {
	s := connect(t, nodetest.StartWith(t, node.Config{Memory: 128 * limit.MiB}))
	s.exec("CREATE TABLE wide (id int PRIMARY KEY, c char(1000000))")
	var b record.Builder
	for i := range 1000 {
		b.Add(0, nil, fmt.Appendf(nil, `{"id":%d,"c":""}`, i))
	}
	batch, err := b.Build()
	s.check(err)
	topic, _ := s.Log.Topic("wide")
	_, err = s.Log.Produce(t.Context(), log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}})
	if !errs.Is(err, errs.Limit) {
		t.Errorf("1 GB of rows: %v", err)
	}
	s.produce("wide", "", `{"id":1,"c":""}`)
	s.expect("SELECT count(*) FROM wide", "1")
}

func TestStatementsCannotGrowWithoutBound(t *testing.T) {
	s := start(t)
	s.exec("CREATE TABLE t (n numeric)")
	const n, binary = 500, "\x00\x01\x60\x00\x00\x00\x00\x00\x00\x01" // 1e98304
	c, marks := s.conn.PgConn(), make([]string, n)
	for i := range marks {
		marks[i] = fmt.Sprintf("($%d)", i+1)
	}
	bind := func(value string, format int16) error {
		return c.ExecParams(t.Context(), "INSERT INTO t VALUES "+strings.Join(marks, ","), slices.Repeat([][]byte{[]byte(value)}, n), nil, []int16{format}, nil).Read().Err
	}
	load := func(options, data string) error {
		_, err := c.CopyFrom(t.Context(), strings.NewReader(data), "COPY t FROM STDIN "+options)
		return err
	}
	constants := func(value string) error {
		return c.Exec(t.Context(), "INSERT INTO t VALUES (0)"+strings.Repeat(", ("+value+")", n)).Close()
	}
	for name, err := range map[string]error{
		"numbers":           constants("1e100000"),
		"strings":           constants("'1e100000'"),
		"text parameters":   bind("1e100000", 0),
		"binary parameters": bind(binary, 1),
		"COPY":              load("", strings.Repeat("1e100000\n", n)),
		"binary COPY":       load("BINARY", "PGCOPY\n\xff\r\n\x00"+strings.Repeat("\x00", 8)+strings.Repeat("\x00\x01\x00\x00\x00\x0a"+binary, n)+"\xff\xff"),
	} {
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != "54000" {
			t.Errorf("%s: %v", name, err)
		}
	}
	s.check(errors.Join(bind("1e308", 0), load("", "1e131071\n")))
	s.expect("SELECT count(*), max(length(n::text)) FROM t", "501|131072")
}
