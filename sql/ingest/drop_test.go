package ingest_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/views/catalog"
)

func TestNoDropDeletesAProducersTopic(t *testing.T) {
	s := start(t)
	const declare = "CREATE TABLE @ (id int PRIMARY KEY, n int)"
	for name, steps := range map[string][]string{
		"plain":       {declare, "DROP TABLE @"},
		"repeated":    {"DROP TABLE IF EXISTS @ CASCADE", declare, "DROP TABLE IF EXISTS @", "DROP TABLE IF EXISTS @"},
		"cascade":     {declare, "CREATE MATERIALIZED VIEW v AS TABLE @", "DROP TABLE @ CASCADE"},
		"uncommitted": {"BEGIN; " + declare + "; DROP TABLE @; COMMIT"},
		"renamed":     {declare, "ALTER TABLE @ RENAME TO other", "DROP TABLE other"},
		"rewritten":   {declare, "ALTER TABLE @ ALTER n TYPE bigint", "DROP TABLE @"},
		"reformatted": {"CREATE TABLE @ (id int) WITH (append_only, format = 'avro')", "ALTER TABLE @ SET (format = 'json')", "DROP TABLE @"},
		"in_schema":   {"CREATE SCHEMA s", "CREATE TABLE s.t (id int) WITH (append_only, topic = '@')", "DROP SCHEMA s CASCADE"},
		"owned_table": {"CREATE ROLE ann", declare, "ALTER TABLE @ OWNER TO ann", "DROP OWNED BY ann", "DROP ROLE ann"},
		"owned_topic": {"CREATE ROLE ann", declare, "ALTER TABLE @ OWNER TO ann", "DROP TABLE @", "DROP OWNED BY ann CASCADE", "DROP ROLE ann"},
	} {
		s.produce(name, "1", `{"n":7}`)
		for _, step := range append(steps, declare) {
			s.exec(strings.ReplaceAll(step, "@", name))
		}
		s.expect("SELECT '"+name+"', * FROM "+name, name+"|1|7")
	}
	s.CheckReplay(t)
}

func TestATopicOutlivesTheDatabaseOfItsTable(t *testing.T) {
	s := start(t)
	s.produce("clicks", "", `{"n":1}`)
	s.produce("views", "", `{"n":2}`)
	s.exec("CREATE DATABASE other")
	config := s.conn.Config()
	config.Database = "other"
	other, err := pgx.ConnectConfig(t.Context(), config)
	s.check(err)
	const declare = "CREATE TABLE %s (n int) WITH (append_only, topic = '%[1]s')"
	nodetest.Exec(t, other, fmt.Sprintf(declare, "clicks"), "DROP TABLE clicks", fmt.Sprintf(declare, "clicks"), "CREATE TABLE own (n int PRIMARY KEY) WITH (topic = 'own')",
		"CREATE ROLE ann", fmt.Sprintf(declare, "views"), "ALTER TABLE views OWNER TO ann", "DROP OWNED BY ann", "DROP ROLE ann",
		"CREATE PUBLICATION p FOR TABLE own WITH (topic = 'sent')")
	s.check(other.Close(t.Context()))
	s.exec("DROP DATABASE other WITH (FORCE)")
	s.expect("SELECT clicks._value, views._value, to_regclass('own'), to_regclass('sent') FROM clicks, views", `{"n":1}|{"n":2}||sent`)
}

func TestTheDeletionOfATopicIsSpelledOut(t *testing.T) {
	s := start(t)
	s.produce("a", "", `{"n":1}`)
	s.produce("b", "", `{"n":1}`)
	s.refused("DROP TABLE a CASCADE", "42809")
	s.exec("CREATE VIEW v AS TABLE a", "CREATE TABLE b (n int) WITH (keep_topic = false)")
	s.refused("DROP FOREIGN TABLE a", "2BP01")
	s.refused("DROP FOREIGN TABLE b", "42809")
	s.exec("DROP FOREIGN TABLE a CASCADE", "DROP TABLE b", "CREATE TABLE a (n int)", "CREATE TABLE b (n int)")
	s.expect("TABLE a UNION ALL TABLE b", "")
}

func TestATableOfSQLIsCreatedAgainEmpty(t *testing.T) {
	s := start(t)
	for _, change := range []string{"ALTER TABLE t SET (format = 'avro'); ALTER TABLE t SET (format = 'json')", "ALTER TABLE t ADD PRIMARY KEY (n)", "TRUNCATE t", "SELECT"} {
		s.exec("CREATE TABLE t (n int)")
		s.expect("TABLE t", "")
		s.exec(change, "INSERT INTO t VALUES (1)", "DROP TABLE t")
	}
}

// The release that wrote this directory recorded neither who created a topic, nor where a declaration began.
func TestDropOfAReleasedTable(t *testing.T) {
	dir := t.TempDir()
	if out, err := exec.Command("tar", "-C", dir, "-xzf", "testdata/released.tar.gz").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	written := time.Date(2026, 12, 25, 21, 0, 0, 0, time.UTC)
	s := connect(t, nodetest.StartWith(t, node.Config{Data: dir, Log: broker.Options{Clock: clock.NewManual(written)}}))
	s.produce("foreign", "", `{"n":1}`)
	s.exec(`CREATE TABLE adopted (n int) WITH (append_only, topic = 'foreign')`)
	rel, _ := s.Catalog.Current().Lookup("public", "adopted")
	released := *rel
	released.Starts = nil
	definition := catalog.Record{ID: rel.ID, Version: rel.Version + 1, Relation: &released,
		Topic: &log.TopicRecord{ID: rel.Topic.String(), Name: rel.TopicName, Partitions: 1}}
	value, err := definition.Encode()
	s.check(err)
	var b record.Builder
	b.Add(written.UnixMilli(), definition.Key(), value)
	batch, err := b.Build()
	s.check(err)
	_, err = log.Commit(t.Context(), s.Log, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: log.CatalogTopicID}, Batch: batch}}})
	s.check(err)

	s.exec("DROP TABLE adopted, account, trips CASCADE")
	s.expect(`SELECT _value, to_regclass('account'), to_regclass('trips') FROM "foreign"`, `{"n":1}||`)
}
