package raft

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// scenario runs f on a simulated cluster of voters with the real timeouts, whose first host leads.
func scenario(t *testing.T, seed uint64, voters int, f func(w *world, hosts []*host)) {
	t.Helper()
	failure := simulate(seed, func() {
		w := newWorld(seed, timingOf(defaultTick))
		w.grow(voters)
		w.settle()
		w.pass(2 * w.timing.heartbeat)
		f(w, slices.Clone(w.hosts))
	})
	if failure != "" {
		t.Fatalf("seed %d: %s", seed, failure)
	}
}

func (w *world) pass(ticks int) {
	for range ticks {
		w.tick()
	}
}

// busy lets ticks pass, with a write in each.
func (w *world) busy(ticks int) {
	for range ticks {
		if leader := w.leader(); leader != nil {
			leader.propose([]byte(strings.Repeat("x", 300)))
		}
		w.tick()
	}
}

func (w *world) succeeded(old *host) func() bool {
	return func() bool { return w.leader() != nil && w.leader() != old }
}

func (h *host) warned(text string) bool {
	return slices.ContainsFunc(h.warnings, func(err error) bool { return strings.Contains(err.Error(), text) })
}

func TestFailoverAfterRefusedConnection(t *testing.T) {
	for seed := range uint64(40) {
		scenario(t, seed, 3+2*int(seed%2), func(w *world, h []*host) {
			term := h[0].vote.Term
			w.cut[[2]*host{h[0], h[1]}] = seed%4 < 2 // the first to campaign has the shortest log
			w.busy(1 + int(seed%3))
			h[0].kill()
			if w.slowness = int(seed % 5 * 5); seed%3 > 0 {
				for _, x := range h[1:] { // otherwise each finds out with its next message
					x.do(func() { x.connected(1, errors.New("connection refused")) })
				}
			}
			// A late message of the dead leader costs two heartbeats more. The election timeout is 2 s.
			if took := w.timing.ticks(w.until("another member leads", 5, w.succeeded(h[0]))); took > time.Second || w.leader().vote.Term != term+1 {
				t.Errorf("seed %d: failover took %s and %d terms", seed, took, w.leader().vote.Term-term)
			}
		})
	}
}

func TestNoUnwantedElections(t *testing.T) {
	for name, trouble := range map[string]func(w *world, h []*host){
		"one follower is refused": func(w *world, h []*host) {
			for range 100 {
				h[1].do(func() { h[1].connected(1, errors.New("connection refused")) })
				w.busy(2)
			}
		},
		"one follower is cut off": func(w *world, h []*host) {
			w.cut[[2]*host{h[0], h[1]}] = true
			w.busy(200)
		},
		"all disks pause": func(w *world, h []*host) {
			h[0].hanging, h[1].hanging, h[2].hanging = true, true, true
			w.busy(2 * w.timing.election)
		},
		"all machines block": func(w *world, h []*host) {
			h[0].blocked, h[1].blocked, h[2].blocked = true, true, true
			w.busy(200)
		},
		"all are unfit": func(w *world, h []*host) {
			h[1].report.Unfit, h[2].report.Unfit = "full", "full"
			w.busy(w.timing.heartbeat + 1)
			h[0].report.Unfit = "full"
			w.busy(200)
		},
	} {
		scenario(t, 1, 3, func(w *world, h []*host) {
			term := h[0].vote.Term
			trouble(w, h)
			w.heal()
			if w.settle(); w.leader().vote.Term != term {
				t.Errorf("%s: term %d follows %d", name, w.leader().vote.Term, term)
			}
		})
	}
}

func TestTroubledLeaderIsReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		trouble func(w *world, h []*host)
		within  time.Duration
	}{
		"hanging disk": {func(_ *world, h []*host) { h[0].hanging = true }, 3 * time.Second},
		"hanging disk, unfit followers": {func(_ *world, h []*host) {
			h[0].hanging, h[1].report.Unfit, h[2].report.Unfit = true, "test", "test"
		}, 7 * time.Second},
		"full disk": {func(_ *world, h []*host) { h[0].full = true }, 500 * time.Millisecond},
		"unfit":     {func(_ *world, h []*host) { h[0].report.Unfit = "test" }, 700 * time.Millisecond},
		"cut off": {func(w *world, h []*host) {
			for _, x := range h[1:] {
				w.cut[[2]*host{h[0], x}], w.cut[[2]*host{x, h[0]}] = true, true
			}
		}, 8 * time.Second},
	} {
		scenario(t, 2, 3, func(w *world, h []*host) {
			c.trouble(w, h)
			h[0].propose([]byte("x"))
			if took := w.timing.ticks(w.until(name, 10, func() bool { return w.succeeded(h[0])() && !h[0].leads() })); took > c.within {
				t.Errorf("%s: replaced after %s", name, took)
			}
			term, commit := w.leader().vote.Term, w.leader().commit
			if w.busy(5 * w.timing.election); w.leader().vote.Term != term || w.leader().commit < commit+100 {
				t.Errorf("%s: the others do not go on undisturbed\n%s", name, w)
			}
			w.heal()
			w.settle()
		})
	}
}

func TestCommitsNeedAMajorityOfDisks(t *testing.T) {
	scenario(t, 3, 3, func(w *world, h []*host) {
		h[1].full = true
		commit := h[0].commit
		if w.busy(10); h[0].applied <= commit || h[1].applied > commit {
			t.Fatalf("with one full follower\n%s", w)
		}
		h[2].full = true
		w.pass(2)
		commit = h[0].commit
		if w.busy(20); h[0].commit != commit {
			t.Fatalf("with two full followers\n%s", w)
		}
		w.heal()
		w.settle()
	})
}

func TestTransferNeedsAMemberThatHasCaughtUp(t *testing.T) {
	scenario(t, 4, 3, func(w *world, h []*host) {
		h[1].blocked, h[2].report.Lag = true, 7*time.Second
		w.busy(int(6 * time.Second / defaultTick))
		wantError(t, h[0].transfer(2), nil, "member 2 has not caught up")
		wantError(t, h[0].transfer(3), nil, "member 3 has not caught up")
		wantError(t, h[0].transfer(0), nil, "no other member can lead")
		wantError(t, h[0].transfer(9), nil, "no member 9")
		if lag := h[0].followerLag(); lag < 5*time.Second || lag > 6*time.Second {
			t.Errorf("the least lag is %s", lag)
		}
		h[1].blocked, h[1].report.Lag, h[2].report.Lag = false, time.Second, 0
		w.pass(20)
		h[0].do(func() { must(t, h[0].transfer(0)) })
		if h[0].propose([]byte("x")) {
			t.Error("an entry is taken during a transfer")
		}
		if took := w.until("the transfer ends", 1, w.succeeded(h[0])); w.leader() != h[2] || took > 6 {
			t.Errorf("member %d leads after %d ticks", w.leader().id(), took)
		}
	})
}

func TestStaleDirectoryIsRefused(t *testing.T) {
	for name, between := range map[string]func(w *world, h []*host){
		"a follower":      func(*world, []*host) {},
		"the last leader": func(w *world, h []*host) { h[0].do(func() { must(t, h[0].transfer(3)) }) },
		"after a restart of all": func(w *world, h []*host) {
			w.busy(10)
			w.pass(10)
			for _, x := range h[:2] {
				x.save(x.applied)
				x.powerCut()
			}
			h[2].kill()
			h[0].start()
		},
	} {
		scenario(t, 5, 3, func(w *world, h []*host) {
			old := h[2].torn()
			between(w, h)
			w.busy(10)
			w.pass(10)
			h[2].kill()
			h[2].fs, w.lenient = old, true
			h[2].start()
			w.until(name, 2, func() bool { return h[2].ended != nil })
			wantError(t, h[2].ended, ErrStale, "miracledb cluster remove 3")
			w.lenient = false
			w.heal()
			w.settle()
		})
	}
}

// A copy may be longer than what its member has acknowledged since. A heartbeat would commit the entries that were replaced.
func TestStaleDirectoryWithReplacedEntries(t *testing.T) {
	scenario(t, 6, 3, func(w *world, h []*host) {
		w.cut[[2]*host{h[0], h[1]}], w.cut[[2]*host{h[0], h[2]}] = true, true
		w.busy(20)
		w.pass(2)
		old := h[0].torn()
		w.until("another member leads", 5, w.succeeded(h[0]))
		w.heal()
		w.settle()
		w.pass(10)
		h[0].kill()
		h[0].fs, w.lenient = old, true
		h[0].start()
		applied := h[0].applied
		w.until("the copy is refused", 1, func() bool { return h[0].ended != nil || h[0].applied > applied })
		wantError(t, h[0].ended, ErrStale, "")
	})
}

func TestReplacingADeadVoter(t *testing.T) {
	scenario(t, 7, 3, func(w *world, h []*host) {
		h[2].kill()
		w.pass(10)
		_, err := h[0].remove(2)
		wantError(t, err, nil, "only 1 of 2 voters would be reachable")

		wiped := w.addHost()
		wiped.self = h[2].self
		wantError(t, wiped.join(), nil, "miracledb cluster remove 3")
		wiped.move()
		w.until("the new member starts", 2, func() bool { wiped.join(); return wiped.up() })
		w.pass(3 * w.timing.election)
		if m := h[1].status().Members[3]; m.Voter || m.Role != RoleLearner || !strings.Contains(m.Problem.Error(), "member 3 is back or removed") {
			t.Errorf("beside a dead voter the new member is %+v", m)
		}
		h[0].do(func() { h[0].remove(3) })
		w.until("the new member votes", 2, func() bool { return slices.Equal(h[1].members.confState().Voters, []uint64{1, 2, 4}) })
		h[2].start()
		w.until("the removed member stops", 1, func() bool { return h[2].ended != nil })
		wantError(t, h[2].ended, ErrRemoved, "empty data directory")
	})
}

func TestOneChangeAtATime(t *testing.T) {
	scenario(t, 8, 5, func(w *world, h []*host) {
		h[0].do(func() { h[0].remove(5) })
		_, err := h[0].remove(4)
		wantError(t, err, nil, "another change")
	})
	scenario(t, 8, 1, func(w *world, h []*host) {
		_, err := h[0].remove(1)
		wantError(t, err, nil, "the only voter")
	})
}

func TestAbandonedJoin(t *testing.T) {
	scenario(t, 9, 1, func(w *world, h []*host) {
		leader, joiner := h[0], w.addHost()
		admitted := func(nonce string) (id uint64) {
			w.until("the admission", 1, func() bool {
				leader.do(func() { id, _ = leader.admit(joiner.self, nonce, 0) })
				return id != 0
			})
			return id
		}
		if first, again, other := admitted("a"), admitted("a"), admitted("b"); first != 2 || again != 2 || other != 3 {
			t.Fatalf("the ids are %d, %d and %d", first, again, other)
		}
		if s := leader.status(); len(s.Members) != 2 || s.Members[1].Role != RoleJoining {
			t.Fatalf("%+v", s)
		}
		patience := int(joinPatience / defaultTick)
		leader.held = true
		if w.pass(patience + 100); len(leader.members.Members) != 2 {
			t.Fatal("a member was removed during its clone")
		}
		leader.held = false
		if w.pass(patience + 100); len(leader.members.Members) != 1 {
			t.Fatal("a member that never started is still there")
		}
		leader.save(leader.applied)
		_, err := Admitted(3, leader.stored)
		wantError(t, err, ErrRemoved, "")
		leader.powerCut()
		leader.start()
		if id := admitted("b"); id != 4 {
			t.Errorf("the id %d is given again", id)
		}
	})
}

func TestNoMemberRunsBesideOneThatIsTwoReleasesOlder(t *testing.T) {
	scenario(t, 10, 3, func(w *world, h []*host) {
		w.lenient = true // The member is meant to fail.
		h[0].kill()
		h[0].self.Level = 3
		h[0].start()
		w.pass(3 * w.timing.election)
		wantError(t, h[0].ended, nil, "too old for a rolling upgrade")
	})
}

func TestLevelFollowsTheOldestProgram(t *testing.T) {
	scenario(t, 10, 3, func(w *world, h []*host) {
		restart := func(x *host, level int) {
			x.kill()
			x.self.Level = level
			x.start()
			w.settle()
			w.pass(w.timing.election)
		}
		restart(h[0], 2)
		restart(h[1], 2)
		restart(h[0], 1) // going back is possible until all have moved
		if restart(h[2], 2); w.leader().state().Level != 1 {
			t.Fatalf("level %d with an old member", w.leader().state().Level)
		}
		if restart(h[0], 2); w.leader().state().Level != 2 {
			t.Fatalf("level %d after the upgrade", w.leader().state().Level)
		}
		restart(h[0], 1)
		wantError(t, h[0].ended, nil, "older than the cluster")
		wantError(t, w.addHost().join(), nil, "older than the cluster")
	})
}

func TestClockSkew(t *testing.T) {
	scenario(t, 11, 3, func(w *world, h []*host) {
		w.delays = 10
		if w.pass(300); h[0].warned("clock") {
			t.Errorf("delay is taken for skew: %v", h[0].warnings)
		}
		w.delays, h[1].skew = 0, 3*time.Second
		if w.pass(300); !h[0].warned("clock of member 2 differs from this node's by 3s") || !h[1].warned("clock of member 1") || h[0].warned("member 3") {
			t.Errorf("warnings: %v", h[0].warnings)
		}
		joiner := w.addHost()
		joiner.skew = -2 * time.Minute
		wantError(t, joiner.join(), nil, "clock differs from the leader's by 2m")
	})
}

func TestReadsAreRepeatedAndShared(t *testing.T) {
	scenario(t, 12, 3, func(w *world, h []*host) {
		f := h[1]
		w.cut[[2]*host{f, h[0]}] = true
		var number uint64
		for range 100 {
			f.do(func() { number = f.confirm() })
		}
		if w.pass(3); f.reads.sent != 1 || f.reads.answered != 0 {
			t.Fatalf("%+v", f.reads)
		}
		clear(w.cut)
		w.until("the read is answered", 1, func() bool { return f.reads.answered >= number })
	})
}

// A sole voter recovers a commit index that may be lower than what it has acknowledged.
func TestSoleVoterConfirmsAfterItsFirstCommit(t *testing.T) {
	scenario(t, 13, 1, func(w *world, h []*host) {
		x := h[0]
		x.propose([]byte("acknowledged"))
		w.until("the commit", 1, func() bool { return x.applied == x.storage.last })
		x.kill()
		x.fs = x.fs.CrashClone(vfs.CrashCloneCfg{})
		x.start()
		x.do(func() { x.confirms = append(x.confirms, [2]uint64{x.confirm(), uint64(len(w.truth))}) })
		w.until("the read is answered", 1, func() bool { return len(x.confirms) == 0 })
	})
}

func TestDamagedReleasedFileCostsAClone(t *testing.T) {
	scenario(t, 14, 3, func(w *world, h []*host) {
		h[0].keep = 100 * simFileSize
		h[0].kill()
		h[0].start()
		w.settle()
		if leader := w.leader(); leader != h[0] {
			w.until("the first member leads", 3, func() bool { leader.do(func() { leader.transfer(1) }); return w.leader() == h[0] })
		}
		h[2].kill()
		w.busy(60)
		h[0].save(h[0].applied)
		f, err := h[0].fs.OpenReadWrite(simDir+"/0000000000000004.journal", "")
		must(t, err)
		f.WriteAt([]byte("damage"), 4500)
		must(t, f.Close())
		h[2].start()
		if w.settle(); w.counts["clones"] != 1 || !h[0].warned("0000000000000004.journal is damaged") {
			t.Errorf("%d clones, and the warnings %v", w.counts["clones"], h[0].warnings)
		}
	})
}

func TestStrangersAreRefused(t *testing.T) {
	scenario(t, 15, 3, func(w *world, h []*host) {
		c := h[1].core
		wantError(t, c.greeted(greeting{Cluster: "other", From: 1, To: 2}), nil, "belongs to another cluster")
		wantError(t, c.greeted(greeting{Cluster: c.cluster, From: 1, To: 3}), nil, "is member 2, not member 3")
		if _, _, err := c.adopt(Found(h[0].log.End(), 1, c.self)); !errs.Is(err, errs.Denied) || c.failure != nil {
			t.Errorf("another cluster's clone: %v; failure: %v", err, c.failure)
		}
	})
}

func TestLearnerNoticesThatNobodyLeads(t *testing.T) {
	scenario(t, 16, 3, func(w *world, h []*host) {
		learner := w.addHost()
		learner.self.Follow = true
		w.until("the learner starts", 2, func() bool { learner.join(); return learner.up() && learner.leader == 1 })
		h[1].kill()
		h[2].kill()
		w.until("the learner knows no leader", 5, func() bool { return learner.leader == 0 })
	})
}

// The leader of two loses its commit index and its last entries, which the member that it has just removed has.
func TestRemovedMemberPassesOnTheCommit(t *testing.T) {
	scenario(t, 17, 2, func(w *world, h []*host) {
		h[0].do(func() { h[0].remove(2) })
		removal := h[0].storage.last
		h[0].write()
		h[0].hanging = true
		h[0].propose([]byte("lost"))
		w.until("the second member knows", 1, func() bool { return h[1].commit >= removal && h[1].durable > removal })
		h[0].powerCut()
		h[0].start()
		w.until("the first member leads", 10, func() bool { return h[0].leads() })
	})
}
