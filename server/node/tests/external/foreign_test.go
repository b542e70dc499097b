package external_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/connectors/registry"
	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// What other clients of the cluster do: transactions that go on and that abort show nowhere, and a record of a table counts with any
// form of its key, in any partition.
func TestExternalForeign(t *testing.T) {
	t.Parallel()
	brokers := kafkatest.Borrow(t).Brokers[0]
	s := nodetest.StartWith(t, node.Config{Brokers: []string{brokers}, Cluster: node.Cluster{Name: "orders"}})
	c := s.Connect(t)
	nodetest.Exec(t, c,
		"CREATE TABLE clicks (page text, ms int) WITH (append_only)",
		"CREATE TABLE pages (id int PRIMARY KEY, title text) WITH (partitions = 3)",
		"CREATE MATERIALIZED VIEW per_page AS SELECT page, count(*) AS n FROM clicks GROUP BY page")
	if _, err := s.Database().CreateTopic(t.Context(), "raw", 1, nil); err != nil {
		t.Fatal(err)
	}
	client := func(opts ...kgo.Opt) *kgo.Client {
		k, err := kgo.NewClient(append(opts, kgo.SeedBrokers(brokers), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(k.Close)
		return k
	}
	produce := func(k *kgo.Client, topic string, partition int32, key, value string) {
		t.Helper()
		r := &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}
		if key != "" {
			r.Key = []byte(key)
		}
		if err := k.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	home := func(key string) int32 { return ingest.PartitionOf([]byte(key), 3) }

	plain, aborts, commits := client(), client(kgo.TransactionalID("aborts")), client(kgo.TransactionalID("commits"))
	round := func(k *kgo.Client, name string, id int) {
		t.Helper()
		if err := k.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		produce(k, "raw", 0, "", name)
		produce(k, "clicks", 0, "", fmt.Sprintf(`{"page":"%s","ms":1}`, name))
		produce(k, "pages", home(fmt.Sprint(id)), fmt.Sprint(id), fmt.Sprintf(`{"id":%d,"title":"%s"}`, id, name))
	}
	produce(plain, "raw", 0, "", "first")
	round(aborts, "aborted", 1)
	round(commits, "committed", 2)
	produce(plain, "raw", 0, "", "behind")
	produce(plain, "clicks", 0, "", `{"page":"behind","ms":1}`)
	nodetest.Eventually(t, c, "SELECT * FROM per_page ORDER BY page", "behind|1") // past the records of open transactions
	nodetest.Eventually(t, c, "SELECT _value FROM raw ORDER BY _offset", "first") // as far as Kafka's committed reads go
	if err := aborts.EndTransaction(context.Background(), kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	if err := commits.EndTransaction(context.Background(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, c, "SELECT _value FROM raw ORDER BY _offset", "first\ncommitted\nbehind")
	nodetest.Eventually(t, c, "SELECT * FROM per_page ORDER BY page", "behind|1\ncommitted|1")
	nodetest.Eventually(t, c, "SELECT * FROM pages ORDER BY id", "2|committed")

	for _, key := range []string{"7", `{"id":7}`, ""} {
		for partition := range int32(3) {
			title := fmt.Sprint(len(key), partition)
			produce(plain, "pages", partition, key, `{"id":7,"title":"`+title+`"}`)
			nodetest.Eventually(t, c, "SELECT * FROM pages ORDER BY id", "2|committed\n7|"+title)
		}
	}
	produce(plain, "pages", home("7"), "7", `{"id":8}`)
	nodetest.Exec(t, c, "UPDATE pages SET title = 'ours' WHERE id = 7", "DELETE FROM pages WHERE id = 2")
	const want = "7|ours"
	nodetest.Eventually(t, c, "SELECT * FROM pages", want)

	// Another directory computes the same from the cluster.
	s.Stop(t)
	again := nodetest.StartWith(t, node.Config{Brokers: []string{brokers}, Cluster: node.Cluster{Name: "orders"}})
	d := again.Connect(t)
	nodetest.Eventually(t, d, "SELECT * FROM pages", want)
	nodetest.Eventually(t, d, "SELECT count(*) FROM pages__rejected", "1")
	nodetest.Eventually(t, d, "SELECT _value FROM raw ORDER BY _offset", "first\ncommitted\nbehind")

	// So does a node of its own from a backup.
	store := backup.NewDirectory(vfs.Default, filepath.Join(t.TempDir(), "repository"))
	if _, err := backup.Create(t.Context(), backup.CreateOptions{Log: again.Log, Store: store, ClusterID: "c"}); err != nil {
		t.Fatal(err)
	}
	restored := filepath.Join(t.TempDir(), "restored")
	if _, err := node.Restore(t.Context(), backup.RestoreOptions{TakeOver: true, Store: store, Data: restored, Target: backup.Target{Latest: true}}); err != nil {
		t.Fatal(err)
	}
	e := nodetest.StartOn(t, restored).Connect(t)
	nodetest.Eventually(t, e, "SELECT * FROM pages", want)
	nodetest.Eventually(t, e, "SELECT count(*) FROM pages__rejected", "1")
	nodetest.Eventually(t, e, "SELECT _value FROM raw ORDER BY _offset", "first\ncommitted\nbehind")
	again.Stop(t)

	// A directory of this database is no other's.
	_, err := node.Open(node.Config{Data: again.Data, Brokers: []string{brokers}, PG: node.Address{HostPort: "127.0.0.1:0", Asked: true},
		HTTP: node.Address{HostPort: "127.0.0.1:0", Asked: true}, Cluster: node.Cluster{Name: "another"}}, slog.New(slog.DiscardHandler))
	if err == nil || !strings.Contains(err.Error(), "follows another log") || !strings.Contains(err.Error(), "database orders") {
		t.Fatalf("opened as another database: %v", err)
	}
}

// Settings of the Kafka port, which --brokers closes, and of a cluster that is not named, are refused by their names.
func TestExternalSettings(t *testing.T) {
	t.Parallel()
	yes := true
	brokers := []string{"127.0.0.1:1"}
	for says, c := range map[string]node.Config{
		"with --kafka:":                {Brokers: brokers, Kafka: node.Address{HostPort: "127.0.0.1:0", Asked: true}},
		"--kafka-auth":                 {Brokers: brokers, KafkaAuth: "required"},
		"--bootstrap-user":             {Brokers: brokers, BootstrapUser: "u", BootstrapPassword: "p"},
		"--kafka-tls":                  {Brokers: brokers, KafkaTLS: node.Address{HostPort: "127.0.0.1:0"}},
		"--kafka-session":              {Brokers: brokers, KafkaSession: 1},
		"--super-users":                {Brokers: brokers, SuperUsers: []access.Principal{"User:a"}},
		"--allow-everyone-without-acl": {Brokers: brokers, EveryoneWithoutACL: &yes},
		"name it with --brokers":       {Cluster: node.Cluster{Name: "orders"}},
		"1 to 200 characters of":       {Brokers: brokers, Cluster: node.Cluster{Name: "a/b"}},
		"both a user and a password":   {Brokers: brokers, Cluster: node.Cluster{User: "u"}},
		"SCRAM-SHA-512":                {Brokers: brokers, Cluster: node.Cluster{User: "u", Password: "p", Mechanism: "GSSAPI"}},
		"name the cluster with":        {Registry: registry.RemoteOptions{URL: "http://127.0.0.1:1"}},
		"--registry must be":           {Brokers: brokers, Registry: registry.RemoteOptions{URL: "registry:8081"}},
		"--registry-password-file":     {Brokers: brokers, Registry: registry.RemoteOptions{URL: "http://u:p@127.0.0.1:1"}},
		"no certificate authority":     {Brokers: brokers, Cluster: node.Cluster{TLS: certs.Client{Cert: "c", Key: "k"}}},
	} {
		c.Data = filepath.Join(t.TempDir(), "data")
		_, err := node.Open(c, slog.New(slog.DiscardHandler))
		if errs.KindOf(err) != errs.Invalid || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", says, err)
		}
	}
}

// An earlier release let a table of a Kafka cluster have a trigger that its producers pass.
func TestATriggerThatProducersPassIsAnAlarm(t *testing.T) {
	t.Parallel()
	s := nodetest.StartWith(t, node.Config{Brokers: kafkatest.Borrow(t).Brokers})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY) WITH (triggers = 'sql_only')",
		"CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'",
		"CREATE TRIGGER guard BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION guard()", "TABLE t")
	stored, _ := s.Catalog.Current().Lookup("public", "t")
	old := *stored
	old.Options = maps.Clone(old.Options)
	delete(old.Options, catalog.TriggersOption)
	definition := catalog.Record{ID: old.ID, Version: old.Version + 1, Relation: &old}
	value, err := definition.Encode()
	fixture.MustSucceed(t, err)
	_, err = log.Commit(t.Context(), s.Log, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: log.CatalogTopicID}, Batch: fixture.BatchOf(t, string(value))}}})
	fixture.MustSucceed(t, err)
	isRaised := func() bool {
		_, health := fixture.Ask(s.HTTP, "GET", "/v1/health", "")
		return strings.Contains(health, "does not run for the records of Kafka producers")
	}
	nodetest.Until(t, "the alarm", isRaised)
	nodetest.Exec(t, c, "ALTER TABLE t SET (triggers = 'sql_only')")
	nodetest.Until(t, "the end of the alarm", func() bool { return !isRaised() })
}
