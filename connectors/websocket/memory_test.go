package websocket_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/sql/session"
)

// Each subscriber gets its large batch while the earlier ones are stalled. Only those beyond the share use the disk.
func TestLargeBatchesSpillBeyondTheShare(t *testing.T) {
	const subscribers, large = 12, 2_000_000
	for name, test := range map[string]struct {
		query       string
		follow      bool
		least, most int
	}{
		"other rows":            {"SELECT body || '%d' FROM e", false, 1, 3},
		"events with many rows": {"SELECT left(body, 1000), n FROM e, generate_series(%d, 2100) n", true, 1, 3},
		"the same row":          {"SELECT body FROM e WHERE id > -%d", false, subscribers, subscribers},
	} {
		t.Run(name, func(t *testing.T) {
			s := nodetest.Start(t)
			nodetest.Exec(t, s.Connect(t), "CREATE TABLE e (id int, body text) WITH (append_only)", fmt.Sprintf("INSERT INTO e VALUES (1, repeat('x', %d))", large))
			space, err := spill.Open(spill.Options{Dir: t.TempDir()})
			if err != nil {
				t.Fatal(err)
			}
			f := feed.New(feed.Options{Log: s.Log, Catalog: s.Catalog, Tables: s.Tables, Views: s.Views, Versions: s.Versions, Idle: 20 * time.Millisecond,
				Spill: space, Memory: 5 * limit.MiB, Query: func(ctx context.Context, q feed.Request) (feed.Query, error) {
					r := session.StandingRequest{User: q.User, Text: q.Query, Follows: q.Follow}
					if q.Follow {
						r.Params = func(row.Format, []row.Type) ([]row.Value, error) { return nil, nil }
					}
					return s.Database().LiveWith(ctx, r)
				}})
			var all sync.WaitGroup
			resume, inMemory := make(chan struct{}), 0
			for i := range subscribers {
				request := feed.Request{User: "miracledb", Query: fmt.Sprintf(test.query, i), Snapshot: !test.follow, Follow: test.follow, From: "0/0"}
				sub, err := f.Open(t.Context(), request)
				if err != nil {
					t.Fatal(err)
				}
				stalls := make(chan bool, 1)
				all.Go(func() {
					defer close(stalls)
					if err := runUntilLarge(t.Context(), sub, large, stalls, resume); !errors.Is(err, io.EOF) {
						t.Errorf("subscriber %d: %v", i, err)
					}
				})
				if !<-stalls {
					t.Errorf("subscriber %d got a heartbeat before its batch", i)
				}
				if space.Bytes() == 0 {
					inMemory++
				}
			}
			if inMemory < test.least || inMemory > test.most {
				t.Errorf("%d subscribers hold a large batch in memory, want %d to %d", inMemory, test.least, test.most)
			}
			close(resume)
			all.Wait()
			if left := space.Bytes(); left != 0 {
				t.Errorf("%v of temporary files are left", left)
			}
		})
	}
}

// runUntilLarge reports whether a large batch comes before a heartbeat. It takes that batch once resume is closed, and ends with io.EOF.
func runUntilLarge(ctx context.Context, sub *feed.Subscription, large int, stalls chan<- bool, resume <-chan struct{}) error {
	var once sync.Once
	return sub.Run(ctx, func(batches ...*feed.Batch) error {
		if len(batches) == 0 {
			once.Do(func() { stalls <- false })
		}
		for _, b := range batches {
			if b.Size() >= large {
				once.Do(func() { stalls <- true })
				<-resume
				return io.EOF
			}
		}
		return nil
	})
}
