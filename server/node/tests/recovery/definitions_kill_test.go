package recovery_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A server is killed while several clients define, write and produce: it starts again, its stores agree, views equal their queries,
// and the log alone gives the same.
func TestKillAmongDefinitions(t *testing.T) {
	t.Parallel()
	seeds, kills := 1, 4
	if testenv.Conformance() {
		seeds = 40
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			p := nodetest.StartProcess(t, dir)
			c, r := p.Connect(t), rand.New(rand.NewPCG(uint64(seed), 3))
			for i := range 3 {
				nodetest.Exec(t, c, fmt.Sprintf("CREATE TABLE t%d (id int PRIMARY KEY, u int)", i))
			}
			for kill := range kills {
				ctx, cancel := context.WithCancel(t.Context())
				var wg sync.WaitGroup
				for w := range 2 {
					wg.Add(1)
					go func() {
						defer wg.Done()
						defineUntil(ctx, p, rand.New(rand.NewPCG(uint64(seed), uint64(10*kill+w))))
					}()
				}
				// Not waited for: a client does not give up records of a transaction whose outcome it cannot learn.
				go produceTransactions(ctx, p, rand.New(rand.NewPCG(uint64(seed), uint64(10*kill+2))))
				time.Sleep(time.Duration(300+r.IntN(700)) * time.Millisecond)
				p.Kill()
				cancel()
				wg.Wait()
				p = nodetest.StartProcess(t, dir)
				before := defined(t, p.Connect(t))
				if kill%2 == 0 {
					continue
				}
				p = fixture.RestartFromLog(t, p, dir)
				if after := defined(t, p.Connect(t)); after != before {
					t.Fatalf("after kill %d the log alone gives\n%s", kill, difference(after, before))
				}
			}
		})
	}
}

// defineUntil runs random transactions until the server is gone.
func defineUntil(ctx context.Context, p *nodetest.Process, r *rand.Rand) {
	c, err := pgx.Connect(ctx, p.DSN())
	if err != nil {
		return
	}
	defer func() { _ = c.Close(context.Background()) }()
	run := func(statement string) bool {
		_, err := c.Exec(ctx, statement)
		return err == nil
	}
	for i := 0; ctx.Err() == nil && !c.IsClosed(); i++ {
		run("BEGIN")
		for range 1 + r.IntN(4) {
			run("SAVEPOINT s")
			statement := randomDefinition(r)
			if i < 3 {
				statement = randomView(r, fmt.Sprint("m", r.IntN(5)))
			}
			if !run(statement) {
				run("ROLLBACK TO s")
			}
		}
		if !run("COMMIT") {
			run("ROLLBACK")
		}
	}
}

func produceTransactions(ctx context.Context, p *nodetest.Process, r *rand.Rand) {
	for ctx.Err() == nil {
		k, err := kgo.NewClient(kgo.SeedBrokers(p.Kafka), kgo.UnknownTopicRetries(0), kgo.TransactionalID("random"))
		if err != nil {
			return
		}
		if k.BeginTransaction() == nil {
			for range 3 {
				_ = k.ProduceSync(ctx, randomProduced(r)).FirstErr() // there may be no such topic
			}
			_ = k.EndTransaction(ctx, kgo.TransactionEndTry(r.IntN(2) == 0))
		}
		k.Close()
	}
}
