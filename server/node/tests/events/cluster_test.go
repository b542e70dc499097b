package events_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// racer appends events with the revision that it expects, and repeats each until the stream has it.
type racer struct {
	cluster  *nodetest.Cluster
	conn     *pgx.Conn
	producer *kgo.Client
}

// try reads a key's revision and appends the next event, which notes that revision in n.
func (r *racer) try(ctx context.Context, protocol int, key, id string, attempt int) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if r.conn == nil || r.conn.IsClosed() {
		if r.conn, err = pgx.Connect(ctx, r.cluster.DSN()); err != nil {
			time.Sleep(50 * time.Millisecond)
			return err
		}
	}
	// An attempt with an unknown outcome may have stored the event, and the next would have other content.
	var seen int
	var stored bool
	const state = "SELECT coalesce(max(_revision), 0), count(*) FILTER (WHERE id = $2) > 0 FROM e WHERE k = $1"
	if err := r.conn.QueryRow(ctx, state, key, id).Scan(&seen, &stored); err != nil || stored {
		return err
	}
	value := fmt.Sprintf(`{"k": %q, "id": %q, "n": %d}`, key, id, seen)
	switch protocol {
	case 0:
		_, err = r.conn.Exec(ctx, "INSERT INTO e (k, id, n, _revision) VALUES ($1, $2, $3, $4)", key, id, seen, seen+1)
	case 1:
		err = r.producer.ProduceSync(ctx, event(int32(attempt%3), value, strconv.Itoa(seen))).FirstErr()
	default:
		body := fmt.Sprintf(`{"records": [{"topic": "e", "value": %s, "expected_revision": %d}]}`, value, seen)
		if status, answer := fixture.Ask(r.cluster.Members[attempt%3].HTTP, "POST", "/v1/append", body); status != 200 {
			err = errors.New(answer)
		}
	}
	return err
}

func TestRacingWritersWithFailovers(t *testing.T) {
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 3})
	nodetest.Exec(t, cluster.Connect(t), createEvents)
	var acknowledged atomic.Int64
	var stop atomic.Bool
	var writers sync.WaitGroup
	for w := range 6 {
		r := &racer{cluster: cluster, producer: fixture.NewProducer(t, cluster.Brokers()[0], kgo.SeedBrokers(cluster.Brokers()...),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.MetadataMinAge(100*time.Millisecond))}
		writers.Go(func() {
			for i := 0; !stop.Load() && t.Context().Err() == nil; i++ {
				for attempt := i; r.try(t.Context(), w%3, strconv.Itoa(i%4), fmt.Sprint(w%3, w, i), attempt) != nil && t.Context().Err() == nil; attempt++ {
				}
				acknowledged.Add(1)
			}
		})
	}
	for round := range 3 {
		goal := acknowledged.Load() + 200
		nodetest.Until(t, "more events", func() bool { return acknowledged.Load() > goal })
		if leader := cluster.Leader(t); round < 2 {
			leader.Kill()
			leader.Restart(t)
		}
	}
	stop.Store(true)
	writers.Wait()
	c := cluster.Connect(t)
	nodetest.Expect(t, c, `SELECT count(*), count(DISTINCT id), count(DISTINCT left(id, 1)), bool_and(_revision = arrival AND n = arrival - 1)
FROM (SELECT id, n, _revision, row_number() OVER (PARTITION BY k ORDER BY _position) AS arrival FROM e) x`, fmt.Sprintf("%d|%[1]d|3|t", acknowledged.Load()))
	cluster.Check(t)
}

func TestErasureOnEveryMember(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 3, Data: dirs})
	c, leader := cluster.Connect(t), cluster.Leader(t)
	nodetest.Exec(t, c, createEvents)
	populate(t, c, leader.Kafka)
	absent := cluster.Others(leader)[0]
	absent.Stop(t)
	id := nodetest.Text(t, c, eraseBoth)
	nodetest.Eventually(t, c, "SELECT string_agg(p->>'part', ' ') FROM jsonb_array_elements(erasure_status("+id+")->'pending') p", "replica")
	absent.Restart(t)
	awaitErasure(t, c, id)
	nodetest.Expect(t, c, remains, remaining)
	cluster.Check(t)
	for i, m := range cluster.Members {
		m.Signal(syscall.SIGSTOP)
		wantErased(t, dirs[i])
		m.Signal(syscall.SIGCONT)
	}
}
