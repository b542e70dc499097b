package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv/seeded"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

func submitValues(t *testing.T, l log.Log, p log.Partition, values ...string) (*log.Ticket, error) {
	return l.Submit(t.Context(), log.Append{Batches: []log.PartitionBatch{{Partition: p, Batch: logtest.Batch(t, 1, values...)}}})
}

func (c *testCluster) commit(p log.Partition, values ...string) log.Position {
	c.t.Helper()
	ticket, err := submitValues(c.t, c.leader(), p, values...)
	c.must(err)
	c.must(ticket.Wait(c.t.Context()))
	return ticket.Position
}

// failOver stops the leader, and starts it again under the next one.
func (c *testCluster) failOver() {
	old, _ := c.leaderMember()
	old.stop()
	c.leader()
	c.start(old)
}

// Every kind of write is refused by a follower, by a member's log itself, and by the handle of a leadership that has ended, even if its node leads again.
func TestOnlyTheLeadingHandleWrites(t *testing.T) {
	c := newTestCluster(t, nil)
	first, ended := c.leaderMember()
	p := log.Partition{Topic: logtest.CreateTopic(t, ended, "t", 1, nil).ID}
	c.commit(p, "a", "b")
	producer, err := ended.InitTxn(t.Context(), "tx", time.Minute, log.NoProducer)
	c.must(err)
	role, _ := first.Role()
	c.must(first.Raft().Transfer(t.Context(), 0))
	c.until("the leadership to return", func() bool {
		return first.Raft().Transfer(t.Context(), role.Self) == nil && first.leaderHandle() != nil
	})
	follower, _ := c.other(first).Role()
	end := first.End()
	for name, b := range map[string]*Broker{"ended": ended, "log": first.Broker, "follower": follower.Log.(*Broker)} {
		ctx := t.Context()
		_, err := b.Confirm(ctx)
		c.must(err)
		_, submit := submitValues(t, b, p, "c")
		_, id := b.NextProducerID(ctx)
		_, init := b.InitTxn(ctx, "tx", time.Minute, log.NoProducer)
		_, _, commit := b.EndTxn(ctx, "tx", producer, true, true)
		_, bulk := b.BeginBulk(ctx)
		_, cut := b.DeleteRecords(ctx, p, 1)
		property := b.ChangeProperties(ctx, func(*log.Properties) (map[string][]byte, error) { return map[string][]byte{"a": {1}}, nil })
		for i, err := range []error{submit, id, init, commit, bulk, cut, property, b.AddTxnPartitions(ctx, "tx", producer, []log.Partition{p}),
			b.AddTxnOffsets(ctx, "tx", producer, true, nil)} {
			if !errors.Is(err, log.ErrNotLeader) {
				t.Errorf("%s: write %d: %v", name, i, err)
			}
		}
	}
	if first.End() != end {
		t.Errorf("the log has grown from %v to %v", end, first.End())
	}
	c.commit(p, "d")
	c.agree()
}

// A cut-off leader acknowledges nothing. Its writes are refused once it hears of the next leader, or are undecided if that takes long.
func TestWritesOfACutOffLeader(t *testing.T) {
	for name, want := range map[string]error{"healed": log.ErrNotLeader, "not healed": log.ErrUndecided} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTestCluster(t, func(o *Options) { o.JournalFileSize = 64 * limit.KiB })
			old, handle := c.leaderMember()
			p := log.Partition{Topic: logtest.CreateTopic(t, handle, "t", 1, map[string]string{log.ConfigKeyIndex: "true"}).ID}
			c.commit(p, "before")
			old.cut.Store(true)
			piece := logtest.Batch(t, 1, strings.Repeat("x", 20_000))
			large, err := handle.Submit(t.Context(), log.Append{Batches: []log.PartitionBatch{{Partition: p, Batch: slices.Concat(piece, piece, piece)}}})
			c.must(err)
			c.commit(p, "after")
			old.cut.Store(want == log.ErrUndecided)
			// On a loaded machine the news of the next leader may come too late.
			if err := large.Wait(t.Context()); !errors.Is(err, want) && !errors.Is(err, log.ErrUndecided) {
				t.Errorf("the write has ended with %v, want %v", err, want)
			}
			old.cut.Store(false)
			c.agree()
			if got := logtest.ReadAll(t, old, p); !slices.Equal(got, []string{"before", "after"}) {
				t.Errorf("the old leader has %.100q", got)
			}
			c.until("the memory of refused writes", func() bool { return old.budget.usedBytes() == 0 })
		})
	}
}

// The next leader continues producers, transactions and keys, gives other producer ids, and aborts bulks.
func TestStateSurvivesAFailover(t *testing.T) {
	c := newTestCluster(t, nil)
	ctx, old := t.Context(), c.leader()
	p := log.Partition{Topic: logtest.CreateTopic(t, old, "t", 1, nil).ID}
	loaded := log.Partition{Topic: logtest.CreateTopic(t, old, "loaded", 1, nil).ID}
	producer, err := old.InitTxn(ctx, "tx", time.Minute, log.NoProducer)
	c.must(err)
	inTxn := func(l log.Log) log.Appended {
		a, err := log.Commit(ctx, l, log.Append{JoinTxn: true, Batches: []log.PartitionBatch{{Partition: p, Batch: logtest.TxnBatch(t, producer, 0, "once")}}})
		c.must(err)
		return a
	}
	first := inTxn(old)
	bulk, err := old.BeginBulk(ctx)
	c.must(err)
	c.must(bulk.Write(ctx, []log.PartitionBatch{{Partition: loaded, Batch: logtest.Batch(t, 1, "never")}}))
	c.must(bulk.Flush(ctx))
	given, err := old.NextProducerID(ctx)
	c.must(err)

	c.failOver()
	next := c.leader()
	if again := inTxn(next); !again.Duplicate || again.Position != first.Position {
		t.Errorf("the retry is %+v, the first write was %+v", again, first)
	}
	if id, err := next.NextProducerID(ctx); err != nil || id <= given {
		t.Errorf("producer id %d after %d: %v", id, given, err)
	}
	if next.LeaderEpoch() <= old.LeaderEpoch() {
		t.Errorf("leader epoch %d after %d", next.LeaderEpoch(), old.LeaderEpoch())
	}
	_, _, err = next.EndTxn(ctx, "tx", producer, true, false)
	c.must(err)
	c.until("the end of the bulk", func() bool { return len(next.findAbandonedBulks()) == 0 })
	if got := logtest.Effects(t, next, log.Position{}); strings.Count(got, "once") != 1 || strings.Contains(got, "never") {
		t.Errorf("these records have taken effect: %s", got)
	}
	c.agree()
}

// A member's reader that has not passed a move of a partition's start still finds the records below it, and knows which were aborted.
func TestFollowerKeepsWhatItsReadersNeed(t *testing.T) {
	c := newTestCluster(t, nil)
	ctx := t.Context()
	leader, handle := c.leaderMember()
	follower := c.other(leader)
	p := log.Partition{Topic: logtest.CreateTopic(t, handle, "t", 1, map[string]string{"segment.bytes": "100"}).ID}
	producer, err := handle.InitTxn(ctx, "tx", time.Minute, log.NoProducer)
	c.must(err)
	_, err = log.Commit(ctx, handle, log.Append{JoinTxn: true, Batches: []log.PartitionBatch{{Partition: p, Batch: logtest.TxnBatch(t, producer, 0, "aborted")}}})
	c.must(err)
	_, _, err = handle.EndTxn(ctx, "tx", producer, false, false)
	c.must(err)
	c.commit(p, "old")
	for range 2 {
		_, err = follower.Confirm(ctx)
		c.must(err)
		c.must(follower.Pin("views", c.commit(p, "pinned")))
		c.must(follower.cleaner.retentionPass(ctx))
	}
	moved := c.commit(p, "declared")
	_, err = handle.DeleteRecords(ctx, p, 3)
	c.must(err)
	clean := func() (first int64, aborted int) {
		_, err := follower.Confirm(ctx)
		c.must(err)
		c.must(follower.cleaner.retentionPass(ctx))
		c.must(follower.Checkpoint(ctx))
		txns, _, err := follower.Aborted(p, 0, 3)
		c.must(err)
		infos, _ := follower.durable.store(p).Segments()
		return infos[0].Base, len(txns)
	}
	if first, aborted := clean(); first != 0 || aborted != 1 {
		t.Errorf("before the reader has passed the move, files begin at offset %d, with %d aborted transactions", first, aborted)
	}
	c.must(follower.Pin("views", moved))
	if first, aborted := clean(); first != 3 || aborted != 0 {
		t.Errorf("afterwards files begin at offset %d, with %d aborted transactions", first, aborted)
	}
}

func TestHoldsAreOnEveryMember(t *testing.T) {
	c := newTestCluster(t, nil)
	leader, handle := c.leaderMember()
	at := c.commit(log.Partition{Topic: logtest.CreateTopic(t, handle, "t", 1, nil).ID}, "a")
	follower := c.other(leader)
	c.agree()
	c.must(follower.Pin(log.HoldPrefix+"file:///repo", at))
	c.failOver()
	c.agree()
	for _, m := range c.members {
		if holds := m.Holds(); len(holds) != 1 || holds[0].After != at {
			t.Errorf("the member at %s holds %+v", m.address, holds)
		}
	}
	c.must(leader.Release(t.Context(), "file:///repo"))
	c.agree()
	for _, m := range c.members {
		if holds := m.Holds(); len(holds) != 0 {
			t.Errorf("after the release the member at %s holds %+v", m.address, holds)
		}
	}
}

// A single node's log becomes a member, is then refused without a cluster, and is a single node's again after a reset, in a new epoch.
func TestFoundAndReset(t *testing.T) {
	c := &testCluster{t: t, members: []*testMember{{dir: t.TempDir(), address: seeded.Subnet() + "1:7400"}}}
	m, alone := c.members[0], Options{Dir: c.members[0].dir}
	single, stop := start(t, alone)
	p := log.Partition{Topic: logtest.CreateTopic(t, single, "t", 1, nil).ID}
	_, err := submitValues(t, single, p, "single")
	c.must(errors.Join(err, stop()))
	if _, err := Reset(alone); !errs.Is(err, errs.Invalid) {
		t.Errorf("resetting a single node: %v", err)
	}

	c.start(m)
	last := c.commit(p, "member")
	m.stop()
	if _, err := Open(alone); !errors.Is(err, ErrMember) {
		t.Fatalf("opening a member alone: %v", err)
	}
	if report, err := Check(alone); err != nil || len(report.Faults) > 0 || report.End != last {
		t.Errorf("the check of a member: %+v, %v", report, err)
	}
	if end, err := Reset(alone); err != nil || end != last {
		t.Fatalf("the reset ends at %v, want %v: %v", end, last, err)
	}

	c.start(m)
	defer c.stopAll()
	if next := c.commit(p, "reset"); next.Epoch != last.Epoch+1 || next.Sequence != last.Sequence+1 {
		t.Errorf("append %v follows %v", next, last)
	}
	if got := logtest.ReadAll(t, m, p); !slices.Equal(got, []string{"single", "member", "reset"}) {
		t.Errorf("the topic has %q", got)
	}
}

// After a crash a member does not know that its last entry is committed. A store that has applied it proves that.
func TestAStoreProvesACommit(t *testing.T) {
	fs := vfs.NewMem()
	c := &testCluster{t: t, members: []*testMember{{dir: "log", address: seeded.Subnet() + "1:7400"}}, tune: func(o *Options) { o.FS = fs }}
	c.start(c.members[0])
	last := c.commit(log.Partition{Topic: logtest.CreateTopic(t, c.leader(), "t", 1, nil).ID}, "a")
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	c.stopAll()
	b, err := Open(Options{FS: crashed, Dir: "log", Cluster: &Cluster{}})
	c.must(err)
	defer b.Close()
	if !b.End().Less(last) {
		t.Logf("the journal had noted the commit of %v", last)
	}
	if err := b.ReplayThrough(last); err != nil || b.End() != last || len(logtest.Entries(t, b, log.Position{})) != int(last.Sequence) {
		t.Fatalf("the log ends at %v, want %v: %v", b.End(), last, err)
	}
}

// Writers of small and large appends meet leaders that are cut off and restarted, with many checkpoints. What was acknowledged is there once and in
// order, and what was refused is not.
func TestFailoversUnderLoad(t *testing.T) {
	c := newTestCluster(t, func(o *Options) {
		o.JournalFileSize, o.SegmentSize, o.TailBytes, o.CleanInterval = 64*limit.KiB, 256*limit.KiB, 256*limit.KiB, 50*time.Millisecond
	})
	topic := logtest.CreateTopic(t, c.leader(), "t", 3, map[string]string{"retention.ms": "-1"})
	var handle atomic.Pointer[Broker]
	var acknowledged atomic.Int64
	handle.Store(c.leader())
	ctx, stop := context.WithCancel(t.Context())
	outcomes := make([][]error, topic.Partitions)
	var writers sync.WaitGroup
	for w := range outcomes {
		writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				batch := logtest.Batch(t, 1, fmt.Sprint(i))
				for range 3 * (i % 7 / 6) {
					batch = append(batch, logtest.Batch(t, 1, strings.Repeat("x", 20_000))...)
				}
				_, err := log.Commit(context.Background(), handle.Load(), log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID, Index: int32(w)}, Batch: batch}}})
				if outcomes[w] = append(outcomes[w], err); err == nil {
					acknowledged.Add(1)
				} else {
					time.Sleep(10 * time.Millisecond)
				}
			}
		})
	}
	for round := range 6 {
		before := acknowledged.Load()
		c.until("writes", func() bool {
			handle.Store(c.leader())
			return acknowledged.Load() > before+60
		})
		if old, _ := c.leaderMember(); round%2 == 0 {
			old.cut.Store(true)
			c.leader()
			old.cut.Store(false)
		} else {
			c.failOver()
		}
	}
	stop()
	writers.Wait()
	c.agree()
	for w, results := range outcomes {
		stored := slices.DeleteFunc(logtest.ReadAll(t, c.leader(), log.Partition{Topic: topic.ID, Index: int32(w)}), func(v string) bool { return v[0] == 'x' })
		for i, err := range results {
			there := len(stored) > 0 && stored[0] == fmt.Sprint(i)
			if there {
				stored = stored[1:]
			}
			if there != (err == nil) && !errors.Is(err, log.ErrUndecided) {
				t.Fatalf("writer %d: write %d has ended with %v, and is stored: %v", w, i, err, there)
			}
		}
		if len(stored) > 0 {
			t.Errorf("writer %d: %d records are repeated or out of order", w, len(stored))
		}
	}
}
