package raft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
)

// numbered returns n payloads of a size.
func numbered(prefix string, n, size int) (payloads []string) {
	for i := range n {
		payloads = append(payloads, fmt.Sprintf("%s%*d", prefix, size, i))
	}
	return payloads
}

func (n *testNode) inject(f func(errorfs.Op) error) {
	n.opts.Journal.FS = vfs.WithErrors(n.opts.Journal.FS, errorfs.InjectorFunc(f))
}

func TestOneSyncForEachCommit(t *testing.T) {
	var syncs atomic.Int64
	nodes := startCluster(t, 3, func(n *testNode) {
		n.inject(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileSync {
				syncs.Add(1)
			}
			return nil
		})
	})
	leader, want := leaderOf(t, nodes...), numbered("", 51, 10)
	for i := range want {
		leader.write(want[i])
		if wantPayloads(t, want[:i+1], nodes...); i == 0 {
			syncs.Store(0)
		}
	}
	if n := syncs.Load(); n != 3*50 {
		t.Errorf("three members sync %d times for 50 commits", n)
	}
}

func TestLaggingMemberReadsKeptFilesOrClones(t *testing.T) {
	nodes := startCluster(t, 3, func(n *testNode) { n.opts.Keep = 512 * limit.KiB })
	must(t, nodes[2].stop())
	want := numbered("kept", 30, 10_000)
	leaderOf(t, nodes[:2]...).write(want...)
	for _, n := range nodes[:2] {
		wantPayloads(t, want, n)
		n.checkpoint()
	}
	for _, n := range nodes[:2] {
		must(t, n.stop())
		n.start()
	}
	wantPayloads(t, want, nodes[2].start())

	must(t, nodes[2].stop())
	leader := leaderOf(t, nodes[:2]...)
	want = append(want, numbered("released", 100, 10_000)...)
	leader.write(want[30:]...)
	release := leader.Hold()
	defer release()
	leader.checkpoint()
	if base, _ := leader.log.Bounds(); base.Index > nodes[2].mu.Index {
		t.Fatal("held entries were released")
	}
	release()
	for _, n := range nodes[:2] {
		wantPayloads(t, want, n)
		n.checkpoint()
	}
	eventually(t, "no entries wait for the member's connection", func() (none bool) {
		leader.locked(func(*core) { none = leader.Node.mu.links[3].entries.queued.Load() == 0 })
		return none
	})
	lagging := nodes[2].start()
	eventually(t, "the member is told to clone", func() (told bool) {
		lagging.with(func() { told = lagging.mu.behind.Addresses.Cluster == leader.address() })
		return told
	})
	must(t, lagging.stop())
	own, needed, err := lagging.Adopt(leader.stored.Checkpoint)
	if err != nil || !needed {
		t.Fatalf("needed %v: %v", needed, err)
	}
	lagging.stored, lagging.opts.Journal.FS = image{own, leader.stored.payloads}, vfs.NewMem()
	leader.write("after")
	wantPayloads(t, append(want, "after"), lagging.start())
	must(t, lagging.stop())
	if _, needed, _ := lagging.Adopt(leader.stored.Checkpoint); needed {
		t.Error("a clone would replace a log that is ahead of it")
	}
}

func TestBlockedMachineHoldsNobodyUp(t *testing.T) {
	nodes := startCluster(t, 3)
	gate := make(chan struct{})
	open := sync.OnceFunc(func() { close(gate) })
	defer open()
	for _, n := range nodes[:2] {
		n.with(func() { n.mu.gate = gate })
	}
	want := numbered("", 10, 10)
	for _, p := range want {
		must(t, nodes[0].Propose(within(t), nodes[0].state().Term, [][]byte{[]byte(p)}))
	}
	eventually(t, "the third member has all", func() bool { return len(nodes[2].payloads()) == len(want) })
	must(t, nodes[1].Transfer(within(t), 3))
	eventually(t, "the blocked leader hears that it is none", func() bool { return !nodes[0].state().Leads })
	short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	wantError(t, nodes[1].Confirm(short), context.DeadlineExceeded, "")
	open()
	wantPayloads(t, want, nodes...)
}

func TestFullLeaderHandsOverAndCatchesUp(t *testing.T) {
	var full atomic.Bool
	first := true
	nodes := startCluster(t, 3, func(n *testNode) {
		if first {
			n.inject(func(op errorfs.Op) error {
				if full.Load() && op.Kind == errorfs.OpFileWriteAt {
					return syscall.ENOSPC
				}
				return nil
			})
		}
		first = false
	})
	full.Store(true)
	must(t, nodes[0].Propose(within(t), nodes[0].state().Term, [][]byte{[]byte("a")}))
	leaderOf(t, nodes[1:]...).write("b")
	eventually(t, "the others know why", func() bool {
		s, _ := nodes[1].Status(t.Context())
		return s.Members[0].Report.Unfit == "its disk is full"
	})
	if got := nodes[0].payloads(); len(got) > 0 {
		t.Errorf("%q was applied before it was synced", got)
	}
	full.Store(false)
	wantPayloads(t, []string{"a", "b"}, nodes...)
}

func TestFailedSyncEndsRun(t *testing.T) {
	var failing atomic.Bool
	n := startCluster(t, 1, func(n *testNode) {
		n.inject(func(op errorfs.Op) error {
			if failing.Load() && op.Kind == errorfs.OpFileSyncData {
				return syscall.ENOSPC
			}
			return nil
		})
	})[0]
	term := leaderOf(t, n).state().Term
	failing.Store(true)
	must(t, n.Propose(within(t), term, [][]byte{[]byte("a")}))
	n.refused(syscall.ENOSPC, "sync failed")
	wantError(t, n.Propose(within(t), term, [][]byte{[]byte("b")}), log.ErrNotLeader, "")
	if len(n.payloads()) > 0 {
		t.Error("an entry was applied")
	}
}

func TestRemove(t *testing.T) {
	nodes := startCluster(t, 4)
	must(t, nodes[3].Remove(within(t), 4))
	nodes[3].refused(ErrRemoved, "member 4 was removed")
	nodes[3].start().refused(ErrRemoved, "empty data directory")
	must(t, nodes[1].Remove(within(t), 1))
	nodes[0].refused(ErrRemoved, "member 1 was removed")
	must(t, leaderOf(t, nodes[1:3]...).Remove(within(t), 2))
	nodes[1].refused(ErrRemoved, "")
	last := leaderOf(t, nodes[2])
	wantError(t, last.Remove(within(t), 3), nil, "the only voter")
	wantError(t, last.Remove(within(t), 7), nil, "no member 7")
	wantError(t, last.Transfer(within(t), 0), nil, "the only voter")
	if id := newTestNode(t).join(last).State().Self; id != 5 {
		t.Errorf("the next member has the id %d", id)
	}
}

func TestMemberMoves(t *testing.T) {
	nodes := startCluster(t, 3)
	moved := nodes[2]
	must(t, moved.stop())
	must(t, nodes[1].stop())
	moved.opts.Self.Addresses = log.Addresses{Cluster: "127.0.0.1:0", PG: "db3:5432"}
	moved.start()
	// The record can change only if the leader finds the member before it has changed.
	eventually(t, "the record is updated", func() bool { return nodes[0].state().Members[2].Addresses == moved.opts.Self.Addresses })
}

func TestWipedMember(t *testing.T) {
	nodes := startCluster(t, 3)
	must(t, nodes[0].stop())
	wiped := newTestNode(t)
	wiped.opts.Self = nodes[0].opts.Self
	leader := leaderOf(t, nodes[1:]...)
	wiped.found().refused(ErrStale, "miracledb cluster remove 1")

	wiped = newTestNode(t)
	wiped.opts.Self = nodes[0].opts.Self
	_, err := wiped.ask(nodes[1], "nonce")
	wantError(t, err, nil, "miracledb cluster remove 1")
	must(t, leader.Remove(within(t), 1))
	awaitVoters(t, 3, wiped.join(leader))
}

func TestJoinOfAnotherClustersMember(t *testing.T) {
	ours := startCluster(t, 1)[0]
	theirs := newTestNode(t).found()
	must(t, theirs.stop())
	theirs.opts.Join = []string{theirs.address(), ours.address()}
	theirs.start().refused(ErrOtherCluster, "empty data directory")
	if theirs.state().Leads {
		t.Error("it has led")
	}
}

func TestLostMajority(t *testing.T) {
	nodes := startCluster(t, 3, func(n *testNode) { n.opts.Tick = 10 * time.Millisecond })
	survivor := leaderOf(t, nodes...)
	survivor.write("a")
	others := slices.DeleteFunc(slices.Clone(nodes), func(n *testNode) bool { return n == survivor })
	must(t, errors.Join(others[0].stop(), others[1].stop()))
	must(t, survivor.Propose(within(t), survivor.state().Term, [][]byte{[]byte("undecided")}))
	eventually(t, "the leader steps down", func() bool { return survivor.state().Leader == 0 })
	if err := survivor.Remove(within(t), others[0].State().Self); !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "no leader") {
		t.Fatal(err)
	}
	term := survivor.state().Term
	must(t, survivor.stop())

	must(t, survivor.open())
	if got := survivor.payloads(); !slices.Equal(got, []string{"a"}) {
		t.Fatalf("a start applies %q", got)
	}
	must(t, survivor.Replay(func() bool { return true }))
	old, _, _, err := Describe(survivor.stored.Checkpoint)
	must(t, err)
	survivor.stored, survivor.opts.Former = image{Found(survivor.End(), survivor.State().Term, survivor.opts.Self), survivor.payloads()}, []string{old}
	must(t, survivor.Close())
	leaderOf(t, survivor.start()).write("b")
	if s := survivor.state(); s.Term <= term || len(s.Members) != 1 {
		t.Errorf("after the reset of term %d: %+v", term, s)
	}
	others[0].start().refused(ErrReset, "empty data directory")
	wantPayloads(t, []string{"a", "undecided", "b"}, survivor, newTestNode(t).join(survivor))
}

func BenchmarkCommit(b *testing.B) {
	for _, size := range []int{100, 1 << 20} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			var nodes []*testNode
			for i := range 3 {
				n := newTestNode(b)
				n.opts.Journal.FS, n.opts.Journal.Dir, n.opts.Journal.FileSize, n.discards = vfs.Default, b.TempDir(), 0, true
				if nodes = append(nodes, n); i == 0 {
					n.found()
				} else {
					n.join(nodes[0])
				}
			}
			awaitVoters(b, 3, nodes...)
			leader, payloads := leaderOf(b, nodes...), [][]byte{make([]byte, size)}
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for term := leader.state().Term; b.Loop(); {
				must(b, leader.Propose(b.Context(), term, payloads))
				must(b, leader.await(b.Context(), func(c *core) (bool, error) { return c.applied == c.storage.last, nil }))
			}
		})
	}
}
