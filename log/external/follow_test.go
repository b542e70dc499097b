package external

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// follow runs a follower until stop is called or the test ends.
func follow(t *testing.T, o Options) (f *Follower, stop func()) {
	t.Helper()
	f, err := OpenFollower(t.Context(), o)
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		must(t, errors.Join(<-done, f.Close()))
	})
	t.Cleanup(stop)
	return f, stop
}

// confirm fails the test unless Confirm returns well before the cluster would time a transaction out.
func confirm(t *testing.T, f *Follower) log.Position {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), transactionTimeout*2/3)
	defer cancel()
	at, err := f.Confirm(ctx)
	must(t, err)
	return at
}

func write(t *testing.T, l log.Log, p log.Partition, values ...string) log.Position {
	t.Helper()
	at, err := log.Commit(t.Context(), l, log.Append{Batches: []log.PartitionBatch{{Partition: p, Batch: logtest.Batch(t, 1, values...)}}})
	must(t, err)
	return at.Position
}

// sameLog compares a follower that has confirmed with a writer that is idle.
func sameLog(t *testing.T, f *Follower, l *Log) {
	t.Helper()
	if at := confirm(t, f); at != l.End() {
		t.Fatalf("the follower has confirmed %v, the writer is at %v", at, l.End())
	}
	state := func(l log.Log) []any {
		all := []any{l.Topics(), l.Properties(), l.History()}
		for _, topic := range l.Topics() {
			for i := range topic.Partitions {
				b, err := l.Bounds(log.Partition{Topic: topic.ID, Index: i})
				all = append(all, b, err)
			}
		}
		for _, e := range logtest.Entries(t, l, log.Position{}) {
			all = append(all, e)
		}
		return all
	}
	got, want := state(f), state(l)
	for i := range want {
		if len(got) != len(want) || !reflect.DeepEqual(got[i], want[i]) {
			t.Fatalf("the follower has %d parts, the writer %d; part %d is\n%+v, not\n%+v", len(got), len(want), i, got[min(i, len(got)-1)], want[i])
		}
	}
}

// A follower has the writer's entries, whoever produced them, across restarts of both. Its directory can become the writer's.
func TestFollowerHasTheWritersLog(t *testing.T) {
	in := &instance{t: t, brokers: broker(t), name: "shop"}
	o := in.options()
	if _, err := OpenFollower(t.Context(), o); !errs.Is(err, errs.NotFound) {
		t.Errorf("a follower without a database: %v", err)
	}
	o.Dir = t.TempDir()
	l := in.start(t)
	f, stop := follow(t, o)
	topic := logtest.CreateTopic(t, l, "f", 2, nil)
	p, woken := log.Partition{Topic: topic.ID}, make(chan struct{}, 1)
	defer f.Notify([]log.Partition{p}, woken)()
	manual := kgo.RecordPartitioner(kgo.ManualPartitioner())
	plain, txn := stock(t, in.brokers, manual), stock(t, in.brokers, manual, kgo.TransactionalID("theirs"))
	for i := range 12 {
		must(t, txn.BeginTransaction())
		put(t, txn, "f", "k", fmt.Sprint("t", i))
		if at := write(t, l, p, "ours", "too"); confirm(t, f).Less(at) {
			t.Fatalf("round %d: the follower lacks the append at %v", i, at)
		}
		must(t, txn.EndTransaction(t.Context(), i%3 > 0))
		put(t, plain, "f", "k", fmt.Sprint("p", i))
		confirm(t, f)
		if got := logtest.Effects(t, f, log.Position{}); !strings.Contains(got, fmt.Sprint("p", i)) || strings.Contains(got, fmt.Sprint("t", i)) != (i%3 > 0) {
			t.Fatalf("round %d: the follower has\n%s", i, got)
		}
		must(t, l.ChangeProperties(t.Context(), func(*log.Properties) (map[string][]byte, error) { return map[string][]byte{"round": {byte(i)}}, nil }))
		switch i {
		case 3:
			stop()
			logtest.CreateTopic(t, l, "meanwhile", 1, nil)
			f, stop = follow(t, o)
		case 6:
			in.Stop()
			l = in.start(t)
		case 9:
			k, err := l.BeginBulk(t.Context())
			must(t, err)
			batches := []log.PartitionBatch{{Partition: p, Batch: logtest.Batch(t, 1, "bulk")}}
			must(t, errors.Join(k.Write(t.Context(), batches), k.Flush(t.Context())))
			ticket, err := k.Commit(log.Append{})
			must(t, err)
			must(t, ticket.Wait(t.Context()))
		}
	}
	if len(woken) == 0 {
		t.Error("the follower has not announced records")
	}
	must(t, l.CatchUp(t.Context()))
	sameLog(t, f, l)
	_, err := log.Commit(t.Context(), l, log.Append{Batches: []log.PartitionBatch{logtest.Catalog(t, log.TopicRecord{ID: topic.ID.String(), Name: "f", Dropped: true})}})
	must(t, err)
	in.Stop()
	l = in.start(t) // it reads its entries from the cluster too
	sameLog(t, f, l)
	stop()
	in.Stop()
	promoted, err := Open(t.Context(), o)
	must(t, err)
	if promoted.End() != l.End() || !reflect.DeepEqual(promoted.Topics(), l.Topics()) {
		t.Errorf("a writer on the follower's directory is at %v with %v", promoted.End(), promoted.Topics())
	}
	must(t, promoted.Close())
}

// What a dead writer has left unacknowledged does not delay Confirm. A producer's record does, until a writer has ordered it.
func TestConfirmWithoutAWriter(t *testing.T) {
	in := &instance{t: t, brokers: broker(t)}
	l := in.start(t)
	p := log.Partition{Topic: logtest.CreateTopic(t, l, "f", 1, nil).ID}
	last := write(t, l, p, "acknowledged")
	f, _ := follow(t, in.options())
	in.Stop()
	dead, err := Open(t.Context(), in.options())
	must(t, err)
	_, err = dead.writer.producer.produce(t.Context(), map[place][]byte{{"f", 0}: logtest.Batch(t, 1, "never"), {CommitsTopic, 0}: logtest.Batch(t, 1, "never")})
	must(t, errors.Join(err, dead.Close()))
	if at := confirm(t, f); at != last {
		t.Errorf("confirmed %v, not %v", at, last)
	}
	put(t, stock(t, in.brokers), "f", "k", "produced")
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := f.Confirm(ctx); err == nil {
		t.Error("confirmed without a record that the cluster has acknowledged")
	}
	in.start(t)
	confirm(t, f)
	effects(t, f.Log, log.Position{Epoch: epoch, Sequence: 1}, "acknowledged produced")
}

// A follower needs only to read and describe topics. It refuses writes, and reports removed records and a privilege that is taken away.
func TestFollowerOnlyReads(t *testing.T) {
	brokers := testenv.Kafka(t, append([]string{protocol("SASL_PLAINTEXT"), "super.users=User:admin;User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"}, saslSettings...)...)
	in := &instance{t: t, brokers: brokers, security: Security{User: "admin", Password: "admin-secret", Mechanism: "PLAIN"}}
	l := in.start(t)
	p := log.Partition{Topic: logtest.CreateTopic(t, l, "f", 1, nil).ID}
	cut := write(t, l, p, "removed")
	write(t, l, p, "kept")
	var below kadm.Offsets
	below.AddOffset("f", 0, 1, -1)
	_, err := l.cluster.admin.DeleteRecords(t.Context(), below)
	must(t, err)

	lacks := make(chan Lack, 100)
	o := Options{Brokers: []string{brokers}, Security: Security{User: "db", Password: "db-secret", Mechanism: "PLAIN"}, Lacks: func(missing Lack) { lacks <- missing }}
	if _, err := OpenFollower(t.Context(), o); !errs.Is(err, errs.Denied) {
		t.Errorf("a follower without privileges: %v", err)
	}
	grant := func(acls *kadm.ACLBuilder, effective func() bool) {
		t.Helper()
		_, err := l.cluster.admin.CreateACLs(t.Context(), acls.ResourcePatternType(kadm.ACLPatternLiteral))
		must(t, err)
		for until := time.Now().Add(time.Minute); !effective(); time.Sleep(50 * time.Millisecond) {
			if time.Now().After(until) {
				t.Fatal("the ACL has no effect")
			}
		}
	}
	grant(kadm.NewACLs().Allow("User:db").Topics("*").Operations(kadm.OpRead, kadm.OpDescribeConfigs), func() bool {
		f, err := OpenFollower(t.Context(), o)
		return err == nil && f.Close() == nil
	})
	f, _ := follow(t, o)
	write(t, l, p, "later") // the writer is not fenced
	confirm(t, f)
	effects(t, f.Log, log.Position{Epoch: epoch, Sequence: 1}, "kept later")
	if missing := <-lacks; missing.Position != cut || missing.Topic != p.Topic || missing.Compacted {
		t.Errorf("the follower lacks %+v", missing)
	}

	role, _ := f.Role()
	a := log.Append{Batches: []log.PartitionBatch{{Partition: p, Batch: logtest.Batch(t, 1, "never")}}}
	_, submitted := role.Log.Submit(t.Context(), a)
	_, produced := role.Log.Produce(t.Context(), a)
	_, bulk := f.BeginBulk(t.Context())
	changed := role.Log.ChangeProperties(t.Context(), func(*log.Properties) (map[string][]byte, error) { return map[string][]byte{"k": {}}, nil })
	for _, err := range []error{submitted, produced, bulk, changed} {
		if role.Leads || !errors.Is(err, log.ErrNotLeader) {
			t.Errorf("a write: %v", err)
		}
	}
	grant(kadm.NewACLs().Deny("User:db").Topics("f").Operations(kadm.OpRead), func() bool {
		return strings.Contains(fmt.Sprint(f.Alarms()), "denies reading topic f")
	})
}
