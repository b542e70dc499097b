package pgwire_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// users is a server whose roles are changed by SQL and by Kafka's admin call.
type users struct {
	*nodetest.Server
	t     *testing.T
	root  *pgx.Conn
	admin *kadm.Client
}

func startUsers(t *testing.T) *users {
	u := &users{Server: nodetest.Start(t), t: t}
	u.root = u.Connect(t)
	nodetest.Exec(t, u.root, "CREATE USER ann PASSWORD 'old'", "CREATE USER bob PASSWORD 'old'", "ALTER ROLE miracledb PASSWORD 'old'")
	u.admin = kadm.NewClient(u.kafka("miracledb"))
	return u
}

func (u *users) kafka(name string) *kgo.Client {
	c, err := kgo.NewClient(kgo.SeedBrokers(u.Kafka), kgo.RequestRetries(0), kgo.SASL(scram.Auth{User: name, Pass: "old"}.AsSha256Mechanism()))
	if err != nil {
		u.t.Fatal(err)
	}
	u.t.Cleanup(c.Close)
	return c
}

func (u *users) upsert(admin *kadm.Client, name string) error {
	altered, err := admin.AlterUserSCRAMs(u.t.Context(), nil, []kadm.UpsertSCRAM{{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "new"}})
	return errors.Join(err, altered.Error())
}

func (u *users) set(name string) {
	u.t.Helper()
	if err := u.upsert(u.admin, name); err != nil {
		u.t.Fatal(err)
	}
}

func (u *users) delete(name string) {
	u.t.Helper()
	altered, err := u.admin.AlterUserSCRAMs(u.t.Context(), []kadm.DeleteSCRAM{{User: name, Mechanism: kadm.ScramSha256}, {User: name, Mechanism: kadm.ScramSha512}}, nil)
	if err = errors.Join(err, altered.Error()); err != nil {
		u.t.Fatal(err)
	}
}

func (u *users) opens(name, password string, want bool) {
	u.t.Helper()
	c, err := pgx.Connect(u.t.Context(), "postgres://"+name+":"+password+"@"+u.PG+"/miracledb?sslmode=disable")
	if err == nil {
		_ = c.Close(context.Background())
	}
	if (err == nil) != want {
		u.t.Errorf("%s with the password %s: %v", name, password, err)
	}
}

func TestCommitKeepsCredentialChanges(t *testing.T) {
	u := startUsers(t)
	nodetest.Exec(t, u.root, "BEGIN", "CREATE USER other")
	u.set("ann")
	u.set("carl")
	u.delete("bob")
	nodetest.Exec(t, u.root, "COMMENT ON ROLE other IS 'x'", "COMMIT")
	u.opens("ann", "new", true)
	u.opens("carl", "new", true)
	u.opens("bob", "old", false)
	u.opens("other", "", true)
	for statement, name := range map[string]string{"ALTER ROLE ann CREATEDB": "ann", "GRANT other TO bob": "bob", "CREATE ROLE dora": "dora", "ALTER ROLE carl RENAME TO eve": "eve"} {
		nodetest.Exec(t, u.root, "BEGIN", statement)
		u.set(name)
		nodetest.Refused(t, u.root, "COMMIT", "40001")
		u.opens(name, "new", true)
	}
}

func TestKafkaConnectionEndsWithItsUser(t *testing.T) {
	u := startUsers(t)
	for name, again := range map[string]func(){
		"ann": func() { nodetest.Exec(t, u.root, "DROP ROLE ann", "CREATE USER ann PASSWORD 'new'") },
		"bob": func() { u.delete("bob"); u.set("bob") },
	} {
		broker := u.kafka(name).SeedBrokers()[0]
		ask := func() error { _, err := broker.Request(t.Context(), kmsg.NewPtrMetadataRequest()); return err }
		nodetest.Exec(t, u.root, "ALTER ROLE "+name+" CREATEDB")
		if err := ask(); err != nil {
			t.Fatal(err)
		}
		if again(); ask() == nil {
			t.Errorf("the connection of %s speaks for the next user of that name", name)
		}
	}
}

func TestAdminCallObeysRoles(t *testing.T) {
	u := startUsers(t)
	for _, name := range []string{"pg_monitor", "public"} {
		if err := u.upsert(u.admin, name); !errors.Is(err, kerr.UnacceptableCredential) {
			t.Errorf("%s: %v", name, err)
		}
	}
	nodetest.Exec(t, u.root, "ALTER ROLE bob NOLOGIN", "CREATE ROLE boss SUPERUSER", "CREATE USER deputy IN ROLE boss")
	u.set("bob")
	u.opens("bob", "new", false)

	if _, err := u.admin.CreateACLs(t.Context(), kadm.NewACLs().Allow("User:ann").AllowHosts().Clusters().Operations(kadm.OpAlter)); err != nil {
		t.Fatal(err)
	}
	ann := kadm.NewClient(u.kafka("ann"))
	for name, refused := range map[string]bool{"miracledb": true, "boss": true, "deputy": true, "bob": false} {
		if err := u.upsert(ann, name); errors.Is(err, kerr.ClusterAuthorizationFailed) != refused {
			t.Errorf("ann sets the password of %s: %v", name, err)
		}
	}
	config, err := pgx.ParseConfig("postgres://miracledb:old@" + u.PG + "/miracledb")
	if err != nil {
		t.Fatal(err)
	}
	c, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(context.Background()) }()
	nodetest.Exec(t, c, "DROP ROLE bob, ann")
	if _, allowed, _ := access.NewStore(u.Log).Current().Verdict(access.User("ann"), "", access.Alter, access.Cluster, access.ClusterName); allowed {
		t.Error("an ACL has outlived its role")
	}
}

func TestBootstrapLeavesAClosedRole(t *testing.T) {
	config := node.Config{Data: t.TempDir(), BootstrapUser: "miracledb", BootstrapPassword: "old"}
	s := nodetest.StartWith(t, config)
	nodetest.Exec(t, connectAs(t, s, "miracledb:old"), "CREATE USER admin SUPERUSER", "ALTER ROLE miracledb NOLOGIN PASSWORD NULL")
	s.Stop(t)
	u := &users{Server: nodetest.StartWith(t, config), t: t}
	u.opens("miracledb", "old", false)
}

func TestWaitingFetchIsAuthorizedAgain(t *testing.T) {
	u := startUsers(t)
	nodetest.Exec(t, u.root, "CREATE TABLE w (n int) WITH (append_only)", "GRANT SELECT ON w TO ann, bob")
	topics, err := u.admin.ListTopics(t.Context(), "w")
	if err != nil {
		t.Fatal(err)
	}
	answers := make(chan string, 2)
	for _, name := range []string{"ann", "bob"} {
		q, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		p.PartitionMaxBytes, q.MaxWaitMillis, q.MinBytes = 1<<20, 60_000, 1
		q.Topics = []kmsg.FetchRequestTopic{{Topic: "w", TopicID: topics["w"].ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		broker := u.kafka(name).SeedBrokers()[0]
		go func() {
			a, err := q.RequestWith(t.Context(), broker)
			if err != nil {
				answers <- err.Error()
				return
			}
			got := a.Topics[0].Partitions[0]
			answers <- fmt.Sprint(name, " ", got.ErrorCode, " ", len(got.RecordBatches) > 0)
		}()
	}
	nodetest.Exec(t, u.root, "SELECT pg_sleep(1)", "REVOKE SELECT ON w FROM ann", "SELECT pg_sleep(1.1)", "INSERT INTO w VALUES (1)")
	if got := slices.Sorted(slices.Values([]string{<-answers, <-answers})); !slices.Equal(got, []string{"ann 29 false", "bob 0 true"}) {
		t.Errorf("%q", got)
	}
}
