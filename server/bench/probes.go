package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/internal/clock"
)

// probeEvery is the pause of each probe between two writes.
const probeEvery = 20 * time.Millisecond

// probedRelations are the relations that the probes write and read.
var probedRelations = []string{readingsTable, readingsView, "CREATE TABLE pings (n int) WITH (append_only)",
	"CREATE TABLE followed (id int PRIMARY KEY, n int); INSERT INTO followed VALUES (1, 0)", "CREATE MATERIALIZED VIEW followed_view AS SELECT max(n) AS n FROM followed",
	"CREATE TABLE published (id int PRIMARY KEY, n int); INSERT INTO published VALUES (1, 0)", "CREATE PUBLICATION probe FOR TABLE published WITH (topic = 'probe')"}

// probes measure the time from a write until a view, a stream, a subscriber and a publication have it.
type probes struct {
	group    *errgroup.Group
	stopping atomic.Bool
	mu       sync.Mutex
	waits    []time.Duration
}

// startProbes returns when each probe has seen its first write, and warmUp has passed. The waits until then are not recorded.
func startProbes(ctx context.Context, d deployment, warmUp time.Duration) (*probes, error) {
	socket, _, err := websocket.Dial(ctx, "ws://"+d.reader.http+"/v1/subscribe?relation=followed_view", nil)
	if err != nil {
		return nil, err
	}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(d.writer.kafka), kgo.ConsumeTopics("probe"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return nil, errors.Join(err, socket.CloseNow())
	}
	p := &probes{}
	p.group, ctx = errgroup.WithContext(ctx)
	context.AfterFunc(ctx, func() {
		consumer.Close()
		_ = socket.CloseNow() // it has told all that was wanted
	})
	var started sync.WaitGroup
	for _, one := range []probe{
		{write: "INSERT INTO readings VALUES (%d, 0, %[1]d)", read: "TABLE last_readings"},
		{write: "INSERT INTO pings VALUES (%d)", read: "SELECT count(*) FROM pings"},
		{write: "UPDATE followed SET n = %d", await: func(n int) error { return awaitChange(ctx, socket, n) }},
		{write: "UPDATE published SET n = %d", await: func(n int) error { return awaitRecord(ctx, consumer, n) }},
	} {
		started.Add(1)
		p.group.Go(func() error { return p.run(ctx, d, one, sync.OnceFunc(started.Done)) })
	}
	started.Wait()
	clock.Sleep(ctx, warmUp)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waits = nil
	return p, nil
}

// probe writes the number of its round. It then runs the query read, or calls await.
type probe struct {
	write, read string
	await       func(n int) error
}

func (p *probes) run(ctx context.Context, d deployment, one probe, started func()) error {
	defer started()
	conn, err := d.writer.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // nothing is under way
	reading := conn
	if d.reader != d.writer {
		if reading, err = d.reader.connect(ctx); err != nil {
			return err
		}
		defer func() { _ = reading.Close(context.WithoutCancel(ctx)) }()
		one.read = "SET miracledb.read = latest; " + one.read
	}
	for n := 1; !p.stopping.Load(); n++ {
		began := time.Now()
		if _, err = answerRows(ctx, conn, fmt.Sprintf(one.write, n)); err == nil && one.await != nil {
			err = one.await(n)
		} else if err == nil {
			_, err = answerRows(ctx, reading, one.read)
		}
		if err != nil {
			return err
		}
		p.mu.Lock()
		p.waits = append(p.waits, time.Since(began))
		p.mu.Unlock()
		started()
		clock.Sleep(ctx, probeEvery)
	}
	return nil
}

// stop returns the waits of all probes, once each has finished its round.
func (p *probes) stop() ([]time.Duration, error) {
	p.stopping.Store(true)
	err := p.group.Wait()
	return p.waits, err
}

// hasNumber reports whether a frame or a record has a row whose column n is at least a number.
func hasNumber(message []byte, n int) bool {
	var row struct {
		N     int
		After struct{ N int }
	}
	return json.Unmarshal(message, &row) == nil && max(row.N, row.After.N) >= n
}

func awaitChange(ctx context.Context, socket *websocket.Conn, n int) error {
	for {
		if _, message, err := socket.Read(ctx); err != nil || hasNumber(message, n) {
			return err
		}
	}
}

func awaitRecord(ctx context.Context, consumer *kgo.Client, n int) error {
	for {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, r := range fetches.Records() {
			if hasNumber(r.Value, n) {
				return nil
			}
		}
	}
}
