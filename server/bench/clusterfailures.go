package bench

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
)

// outages has the median as Seconds and P50, and the longest as P99.
func outages(ds []time.Duration) Figures {
	return Figures{Seconds: seconds(median(ds)), P50: milliseconds(median(ds)), P99: milliseconds(slices.Max(ds))}
}

// failures measures the time without writes for each way in which a leader ends.
func (b *clusterBench) failures(ctx context.Context) (err error) {
	restart := func(s *server) error {
		_, err := s.start(ctx)
		return err
	}
	signal := func(sig syscall.Signal) func(*server) error {
		return func(s *server) error { return s.cmd.Process.Signal(sig) }
	}
	for _, f := range []struct {
		name         string
		fail, repair func(*server) error
	}{
		{"leader killed, until a commit", func(s *server) error { s.kill(); return nil }, restart},
		{"leader frozen, until a commit", signal(syscall.SIGSTOP), signal(syscall.SIGCONT)},
		{"planned handover, until a commit", func(s *server) error {
			return b.members.others(s)[0].ask(ctx, http.MethodPost, "/v1/cluster/transfer", nil)
		}, func(*server) error { return nil }},
	} {
		var times []time.Duration
		for run := range b.options.Runs {
			b.options.Progress(f.name, int64(run), int64(b.options.Runs))
			took, err := b.replaceLeader(ctx, f.fail, f.repair)
			if err != nil {
				return fmt.Errorf("%s: %w", f.name, err)
			}
			times = append(times, took)
		}
		b.add(Case{Name: f.name, Figures: outages(times)})
	}
	b.failovers, err = b.killLeaders(ctx, "MiracleDB", b.members.brokers(), b.options.Runs, func(address string) (func(), func() error) {
		s := b.members.all[slices.Index(b.members.brokers(), address)]
		return s.kill, func() error {
			if err := restart(s); err != nil {
				return err
			}
			_, _, err := b.members.settled(ctx)
			return err
		}
	})
	if err == nil && b.options.WithoutKafka {
		b.add(Case{Name: "leader killed, until a produce", Figures: outages(b.failovers)})
	}
	return err
}

// replaceLeader returns the time from the start of a failure until another member acknowledges a commit.
func (b *clusterBench) replaceLeader(ctx context.Context, fail, repair func(*server) error) (took time.Duration, err error) {
	leader, _, err := b.members.settled(ctx)
	if err != nil {
		return 0, err
	}
	conn, err := leader.connect(ctx)
	if err != nil {
		return 0, err
	}
	last, err := b.insertEvent(ctx, conn)
	_ = conn.Close(ctx)
	if err != nil {
		return 0, err
	}
	trying, stop := context.WithTimeout(ctx, readyTimeout)
	var writers sync.WaitGroup
	var first sync.Once
	began := time.Now()
	for _, s := range b.members.others(leader) {
		writers.Go(func() {
			if conn := b.awaitCommit(trying, s); conn != nil {
				defer func() { _ = conn.Close(ctx) }()
				first.Do(func() {
					took = time.Since(began)
					b.result.checkCase("a new leader has the last acknowledged commit", fmt.Sprint("row ", last),
						conn.QueryRow(ctx, `SELECT id FROM events WHERE id = $1`, last).Scan(new(int64)))
					stop()
				})
			}
		})
	}
	// The answer to a transfer may be lost with the role of the member that was asked, so an error counts only without a new leader.
	err = fail(leader)
	writers.Wait()
	stop()
	if took == 0 {
		return 0, errs.New(errs.Unavailable, "no other member has accepted a commit: %v, %v", err, ctx.Err())
	}
	return took, repair(leader)
}

// awaitCommit tries to commit on a member until that succeeds, and returns the connection; nil when ctx has ended.
func (b *clusterBench) awaitCommit(ctx context.Context, s *server) *pgx.Conn {
	for ok := true; ok; ok = clock.Sleep(ctx, retryEvery) {
		if conn, err := s.connect(ctx); err == nil {
			if b.insert(ctx, conn) == nil {
				return conn
			}
			_ = conn.Close(ctx) // the member may have closed it
		}
	}
	return nil
}

// killLeaders kills the leader of a partition n times. It returns the times until a producer's next record is acknowledged.
func (b *clusterBench) killLeaders(ctx context.Context, side string, brokers []string, n int, process func(address string) (kill func(), restart func() error)) (times []time.Duration, err error) {
	t, err := createReplicated(ctx, brokers, 1, nil)
	if err != nil {
		return nil, err
	}
	defer t.client.Close()
	produce := func() error {
		ctx, cancel := context.WithTimeout(ctx, readyTimeout)
		defer cancel()
		return t.client.ProduceSync(ctx, kgo.StringRecord("a record")).FirstErr()
	}
	for run := range n {
		b.options.Progress("killing the leader of "+side, int64(run), int64(n))
		leaders, err := t.leaders(ctx)
		if err != nil {
			return nil, err
		}
		for address := range leaders { // there is one
			if err := produce(); err != nil {
				return nil, err
			}
			kill, restart := process(address)
			began := time.Now()
			kill()
			if err := produce(); err != nil {
				return nil, err
			}
			times = append(times, time.Since(began))
			if err := restart(); err != nil {
				return nil, err
			}
		}
	}
	if _, err := t.leaders(ctx); err != nil {
		return nil, err
	}
	b.result.check(side+" has each acknowledged record once", t.has(ctx, int64(2*n)))
	return times, nil
}
