package zk

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/cli"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// TestMain lets the test binary be the command line too, for TestPage.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "miracledb" {
		os.Exit(cli.Main(context.Background(), os.Args[1:], os.Stdout, os.Stderr))
	}
	nodetest.Main(m)
}

// verdict is what zk verify prints of a text.
func verdict(t *testing.T, text, key string) string {
	t.Helper()
	var out bytes.Buffer
	if err := verify(&out, []byte(text), key, nil, ""); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return out.String()
}

func code(t *testing.T, c *pgx.Conn, query string) string {
	t.Helper()
	_, err := nodetest.TextErr(t.Context(), c, query)
	var e *pgconn.PgError
	if !errors.As(err, &e) {
		t.Fatalf("%s: %v", query, err)
	}
	return e.Code
}

func TestLogRoot(t *testing.T) {
	dir := t.TempDir()
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE payments (id int PRIMARY KEY, payee text)", "INSERT INTO payments VALUES (1, 'ann'), (2, 'bob')")
	key := nodetest.Text(t, c, "SELECT key FROM log_root('payments')")
	monday := nodetest.Text(t, c, "SELECT checkpoint FROM log_root('payments')")
	if v := verdict(t, monday+"\n", key); !strings.Contains(v, "2 records") {
		t.Errorf("the root: %s", v)
	}
	if all := nodetest.Text(t, c, "SELECT checkpoint FROM log_root() WHERE topic = 'payments'"); all != monday {
		t.Errorf("log_root() gives\n%s\nand log_root('payments')\n%s", all, monday)
	}
	if v := verdict(t, nodetest.Text(t, c, "SELECT log_proof('payments', 0, 1)"), key); !strings.Contains(v, `"payee\":\"bob`) {
		t.Errorf("the record: %s", v)
	}
	s.Stop(t)

	c = nodetest.StartOn(t, dir).Connect(t)
	nodetest.Exec(t, c, "DELETE FROM payments WHERE id = 1")
	text, err := pgx.CollectExactlyOneRow(rows(t, c, "SELECT log_consistency($1)", monday), pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	if v := verdict(t, text, key); !strings.Contains(v, "over 3 records") || !strings.Contains(v, "all 2 records of the earlier root") {
		t.Errorf("after a restart: %s", v)
	}
	for query, want := range map[string]string{
		"SELECT * FROM log_root('nowhere')":     "42P01",
		"SELECT log_proof('payments', 1, 0)":    "22023",
		"SELECT log_proof('payments', 0, 5, 4)": "22023",
		"SELECT log_consistency('not a root')":  "22023",
	} {
		if got := code(t, c, query); got != want {
			t.Errorf("%s: SQLSTATE %s, want %s", query, got, want)
		}
	}
}

func rows(t *testing.T, c *pgx.Conn, query string, args ...any) pgx.Rows {
	t.Helper()
	r, err := c.Query(t.Context(), query, args...)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestCancelledRoot(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE many (id int) WITH (append_only)")
	topic, ok := s.Log.Topic("many")
	if !ok {
		t.Fatal("no topic")
	}
	for range 30 {
		var b record.Builder
		for range 20_000 {
			b.Add(0, nil, []byte(`{"id":1}`))
		}
		batch, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := log.Commit(t.Context(), s.Log, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}}); err != nil {
			t.Fatal(err)
		}
	}
	nodetest.Exec(t, c, "SET statement_timeout = '20ms'")
	if got := code(t, c, "SELECT records FROM log_root('many')"); got != "57014" {
		t.Errorf("a cancelled call: SQLSTATE %s", got)
	}
	nodetest.Exec(t, c, "SET statement_timeout = 0")
	if n := nodetest.Text(t, c, "SELECT records FROM log_root('many')"); n != "600000" {
		t.Errorf("%s records", n)
	}
}
