package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// laggingLog is the leader's log as a follower has it: up to a Position that the test moves, without attachments, and in pieces of any size.
type laggingLog struct {
	*broker.Broker
	end   atomic.Pointer[log.Position]
	piece func() int
}

func (l *laggingLog) End() log.Position              { return *l.end.Load() }
func (l *laggingLog) Pin(string, log.Position) error { return nil }

func (l *laggingLog) ReadFrom(ctx context.Context, after log.Position, maxBytes int) ([]log.Entry, error) {
	for !after.Less(l.End()) {
		if !clock.Sleep(ctx, time.Millisecond) {
			return nil, ctx.Err()
		}
	}
	entries, err := l.Broker.ReadFrom(ctx, after, maxBytes)
	entries = entries[:min(len(entries), l.piece())]
	for i := range entries {
		if entries[i].Attachment = nil; l.End().Less(entries[i].Position) {
			return entries[:i], err
		}
	}
	return entries, err
}

// shadow is a follower's stores, runner and feed over the log of a leader in the same process.
type shadow struct {
	leader *fixture.FakeRoles
	log    *laggingLog
	fs     *pebblevfs.MemFS
	memory *limit.Pool

	o      runner.Options
	runner *runner.Runner
	bus    *bus.Bus
	// stop ends the shadow; only with a checkpoint is it an orderly stop.
	stop func(checkpoint bool)
}

// startShadow starts one at the log's beginning. Its ticks have at most piece() appends.
func startShadow(t *testing.T, leader *fixture.FakeRoles, piece func() int) *shadow {
	t.Helper()
	fixture.MustSucceed(t, leader.Broker.Pin("shadows", log.Position{}))
	s := &shadow{leader: leader, log: &laggingLog{Broker: leader.Broker, piece: piece}, fs: vfs.NewMem()}
	s.log.end.Store(&log.Position{})
	s.start(t)
	t.Cleanup(func() { s.stop(false) })
	return s
}

func (s *shadow) start(t *testing.T) {
	t.Helper()
	o, fo := s.leader.MemberOptions()
	o.FS, o.Dir, o.Log, o.Versions, o.Memory, o.Pace = s.fs, "circuits", s.log, &views.Latest[*version.Version]{}, s.memory, time.Microsecond
	var faults [4]error
	o.Tables, faults[0] = heap.Open(heap.Options{FS: s.fs, Dir: "tables", Cache: limit.MiB, MemTable: 4 * limit.MiB})
	o.Views, faults[1] = heap.Open(heap.Options{FS: s.fs, Dir: "views", Cache: limit.MiB, MemTable: 4 * limit.MiB})
	o.Columnar, faults[2] = columnar.Open(columnar.Options{FS: s.fs, Dir: "columnar", Bind: o.Catalog.Bind})
	o.Mirrors, faults[3] = columnar.Open(columnar.Options{FS: s.fs, Dir: "mirrors"})
	fixture.MustSucceed(t, errors.Join(faults[:]...))
	r, err := runner.Open(o)
	fixture.MustSucceed(t, err)
	fo.Log, fo.Catalog, fo.Tables, fo.Views, fo.Versions = s.log, o.Catalog, o.Tables, o.Views, o.Versions
	fo.Tally = o.Spill.NewTally
	s.o, s.runner, s.bus = o, r, &bus.Bus{Feed: feed.New(fo), Log: s.log, Versions: o.Versions}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		err := r.Run(ctx)
		if err != nil {
			t.Errorf("the follower's runner: %v", err)
		}
		done <- o.Versions.Close()
	}()
	var once sync.Once
	s.stop = func(checkpoint bool) {
		once.Do(func() {
			cancel()
			err := <-done
			if checkpoint {
				err = cmp.Or(err, r.Close())
			}
			fixture.MustSucceed(t, errors.Join(err, o.Columnar.Close(), o.Mirrors.Close(), o.Tables.Close(), o.Views.Close()))
		})
	}
}

// reach lets the shadow apply the log up to a Position, and waits for its version.
func (s *shadow) reach(t *testing.T, at log.Position) {
	t.Helper()
	s.log.end.Store(&at)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	held, err := s.o.Versions.Acquire(ctx, at)
	fixture.MustSucceed(t, err)
	fixture.MustSucceed(t, held.Release())
}

// crash restarts the shadow from what a power cut leaves.
func (s *shadow) crash(t *testing.T) {
	t.Helper()
	left := s.fs.CrashClone(crashOnlySynced)
	s.stop(false)
	s.fs = left
	s.start(t)
	s.reach(t, s.log.End())
}

// stumble goes to a Position in a few steps, between which stores are flushed alone, and the shadow stops or crashes.
func (s *shadow) stumble(t *testing.T, r *rand.Rand, to log.Position) {
	t.Helper()
	for at := s.log.End(); at.Less(to); {
		at = log.Position{Epoch: to.Epoch, Sequence: min(to.Sequence, at.Sequence+1+r.Uint64N(12))}
		switch s.reach(t, at); r.IntN(12) {
		case 0, 1:
			fixture.MustSucceed(t, s.o.Tables.Flush())
		case 2:
			fixture.MustSucceed(t, s.o.Views.Flush())
		case 3:
			fixture.MustSucceed(t, s.o.Columnar.Flush())
		case 4:
			fixture.MustSucceed(t, s.runner.Checkpoint(t.Context()))
		case 5, 6:
			s.crash(t)
		case 7:
			s.stop(true)
			s.start(t)
			s.reach(t, at)
		}
	}
}

var crashOnlySynced = vfs.CrashCloneCfg{}

// takeFolder replaces a store of a stopped shadow by an earlier copy.
func (s *shadow) takeFolder(t *testing.T, from vfs.FS, folder string) {
	t.Helper()
	fixture.MustSucceed(t, s.fs.RemoveAll(folder))
	_, err := pebblevfs.Clone(from, s.fs, folder, folder, pebblevfs.CloneSync)
	fixture.MustSucceed(t, err)
}

func withSeed(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }
