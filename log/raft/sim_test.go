package raft

import (
	"cmp"
	crand "crypto/rand"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
)

var (
	firstSeed = flag.Uint64("seed", 0, "the first history of the simulation")
	histories = flag.Uint64("histories", 0, "the number of histories; default 500, or 30,000 for conformance")
)

// simulate runs f, and returns the violation or panic that has ended it. Raft draws its timeouts from crypto/rand, so that is seeded too,
// and no other test may run meanwhile.
func simulate(seed uint64, f func()) (failure string) {
	var key [32]byte
	binary.BigEndian.PutUint64(key[:], seed)
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // the heap is tiny
	real := crand.Reader
	crand.Reader = rand.NewChaCha8(key)
	defer func() {
		crand.Reader = real
		switch v := recover().(type) {
		case nil:
		case violation:
			failure = string(v)
		default:
			failure = fmt.Sprintf("panic: %v\n%s", v, debug.Stack())
		}
	}()
	f()
	return ""
}

// history is a cluster of one to five voters that meets random faults, and then must recover.
func history(seed uint64, c canary, stale bool) (w *world, failure string) {
	failure = simulate(seed, func() {
		w = newWorld(seed, timing{tick: 200 * time.Millisecond, heartbeat: 2, election: 8})
		w.grow([]int{1, 2, 3, 3, 3, 3, 3, 5, 5, 5}[seed%10])
		pick := func(percentages ...int) int { return percentages[w.rng.IntN(len(percentages))] }
		w.loss, w.duplicates, w.delays = pick(0, 2, 15), pick(0, 10), pick(0, 5, 30)
		w.slowness, w.crashAfterVote, w.canary, w.lenient = pick(0, 20, 45), pick(0, 60), c, stale
		for _, h := range w.hosts {
			h.keep = limit.Bytes(pick(1, 2, 50)) * simFileSize
		}
		faults, changes := pick(5, 15, 40), pick(0, 5, 15)
		var copies []host
		for range 250 {
			if w.tick(); w.chance(faults) {
				w.fault()
			}
			if w.chance(changes) {
				w.operate()
			}
			if w.load(); stale && w.chance(5) {
				copies = w.restore(copies)
			}
		}
		if w.heal(); stale {
			return
		}
		w.settle()
		w.until("the members are as configured", 60, w.converged)
		w.settle()
	})
	return w, failure
}

func (w *world) any() *host { return w.hosts[w.rng.IntN(len(w.hosts))] }

// victim prefers the leader.
func (w *world) victim() *host {
	if leader := w.leader(); leader != nil && w.chance(50) {
		return leader
	}
	return w.any()
}

// load is what clients and machines do, and how faults end.
func (w *world) load() {
	for _, h := range w.hosts {
		if w.chance(8) {
			h.full, h.hanging, h.blocked, h.report = false, false, false, Report{}
		}
		if h.stored.State == nil && w.chance(20) {
			h.join()
		} else if !h.up() && w.chance(10) {
			h.start()
		}
		if h.up() && h.leads() && w.chance(70) {
			payloads := make([][]byte, 1+w.rng.IntN(3))
			for i := range payloads {
				payloads[i] = fmt.Appendf(nil, "%d%*s", w.rng.Uint64(), w.rng.IntN(500), "")
			}
			h.propose(payloads...)
		}
		if h.up() && w.chance(15) {
			h.do(func() { h.confirms = append(h.confirms, [2]uint64{h.confirm(), uint64(len(w.truth))}) })
		}
		if h.up() && w.chance(6) {
			h.save(h.applied - w.rng.Uint64N(1+min(3, h.applied-h.stored.Index)))
		}
	}
	if w.chance(5) {
		clear(w.cut)
	}
}

func (w *world) fault() {
	switch h := w.victim(); w.rng.IntN(13) {
	case 0:
		h.kill()
	case 1:
		h.powerCut()
	case 2:
		h.cutIn = 1 + w.rng.IntN(12)
	case 3:
		for _, h := range w.hosts {
			h.powerCut()
		}
		for _, h := range w.hosts {
			if w.chance(80) {
				h.start()
			}
		}
	case 4, 5: // a partition, which may work one way only
		side, both := map[*host]bool{h: true, w.any(): w.chance(50)}, w.chance(70)
		side[h] = true
		for _, a := range w.hosts {
			for _, b := range w.hosts {
				w.cut[[2]*host{a, b}] = side[a] != side[b] && (both || side[a])
			}
		}
	case 6:
		w.cut[[2]*host{w.any(), h}] = true
	case 7:
		h.full = true
	case 8:
		h.hanging = true
	case 9:
		h.blocked = true
	case 10:
		h.report.Unfit = "test"
	case 11:
		h.report.Damage = "test"
	case 12:
		if h.stored.State != nil { // a node with such a clock cannot join
			h.skew = time.Duration(w.rng.IntN(5)-2) * time.Hour
		}
	}
}

// operate does what an operator does.
func (w *world) operate() {
	leader, h := w.leader(), w.any()
	switch choice := w.rng.IntN(7); {
	case choice == 0 && len(w.hosts) < 7:
		w.addHost().self.Follow = w.chance(20)
	case choice == 1 && h.stored.State != nil:
		h.kill()
		h.self.Follow = !h.self.Follow
		h.start()
	case choice == 2 && leader != nil && h != leader && w.counts["moves"] == 0:
		w.counts["moves"]++
		h.kill()
		h.move()
		h.start()
	case leader == nil:
	case choice == 3:
		leader.do(func() { leader.remove(h.id()) })
	case h.id() != leader.id():
		leader.do(func() { leader.transfer(h.id()) })
	}
}

// restore copies a host's directory, or puts an earlier copy back.
func (w *world) restore(copies []host) []host {
	if h := w.any(); len(copies) == 0 || w.chance(60) {
		c := *h
		c.fs = h.torn()
		return append(copies, c)
	}
	i := w.rng.IntN(len(copies))
	c := copies[i]
	h := w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.nonce == c.nonce })]
	h.kill()
	h.fs, h.stored, h.digest, h.wreck = c.fs, c.stored, c.digest, nil
	h.start()
	return slices.Delete(copies, i, i+1)
}

func (w *world) heal() {
	w.loss, w.duplicates, w.delays, w.slowness, w.crashAfterVote = 0, 0, 0, 0, 0
	clear(w.cut)
	for _, h := range w.hosts {
		h.full, h.hanging, h.blocked, h.cutIn, h.report, h.skew = false, false, false, 0, Report{}, 0
		h.start()
	}
}

// converged reports whether all hosts have joined, the removed ones have stopped, every read has its answer, and each record is up to date.
func (w *world) converged() bool {
	leader := w.leader()
	for _, h := range w.hosts {
		if h.stored.State == nil {
			h.join()
		}
		if leader == nil || h.stored.State == nil {
			return false
		}
		x, present := leader.members.find(h.id())
		if present && h.ended != nil {
			w.violate("member %d has stopped: %v", x.ID, h.ended)
		}
		soleVoter := h == leader && len(leader.members.confState().Voters) == 1
		if present != h.up() || present && (x.Addresses != h.self.Addresses || x.Voter == h.self.Follow && !soleVoter || len(h.confirms) > 0) {
			return false
		}
	}
	return true
}

func TestSimulation(t *testing.T) {
	n := cmp.Or(*histories, testenv.Repeats(100, 200, 30_000))
	counts := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+n; seed++ {
		w, failure := history(seed, noCanary, false)
		if failure != "" {
			t.Fatalf("go test ./log/raft -run TestSimulation -seed %d -histories 1\n%s", seed, failure)
		}
		for what, n := range w.counts {
			counts[what] += n
		}
		counts["entries"] += len(w.truth)
		counts["leaders"] += len(w.leaders)
		for _, h := range w.hosts {
			if h.ended != nil {
				counts["removals"]++
			}
		}
	}
	t.Log(counts)
	for _, what := range []string{"clones", "torn sectors", "reads", "reads of the journal for the machine", "leaders", "removals", "moves"} {
		if counts[what] < int(n/20) {
			t.Errorf("%d histories had only %d %s", n, counts[what], what)
		}
	}
}

// In this history a leader whose clock has been wrong becomes the only voter. It must get a new term to take writes again.
func TestOnlyVoterLeadsAfterItsClockWasWrong(t *testing.T) {
	if _, failure := history(636, noCanary, false); failure != "" {
		t.Fatal(failure)
	}
}

func TestSimulationIsDeterministic(t *testing.T) {
	for seed := range uint64(10) {
		a, _ := history(seed, noCanary, false)
		if b, _ := history(seed, noCanary, false); a.trace != b.trace || a.now != b.now {
			t.Errorf("two runs of history %d differ", seed)
		}
	}
}

func TestSimulationCatchesCanaries(t *testing.T) {
	for _, c := range []struct {
		canary
		name, finding string
	}{
		{acknowledgeBeforeSync, "acknowledging before the sync", "lacks the acknowledged entry"},
		{forgetVote, "forgetting the vote", "votes for"},
		{applyUncommitted, "applying uncommitted entries", "differ"},
	} {
		caught := false
		for seed := uint64(0); seed < 500 && !caught; seed++ {
			_, failure := history(seed, c.canary, false)
			if caught = strings.Contains(failure, c.finding); caught {
				t.Logf("%s: history %d: %s", c.name, seed, failure)
			}
		}
		if !caught {
			t.Errorf("no history notices %s", c.name)
		}
	}
}

// Older copies of several directories can lose what was acknowledged. Even then a member runs on or is refused, and Raft never panics.
func TestSimulationWithStaleDirectories(t *testing.T) {
	refused := 0
	for seed := *firstSeed; seed < *firstSeed+max(*histories, 60); seed++ {
		w, failure := history(seed, noCanary, true)
		if failure != "" {
			t.Fatalf("history %d: %s", seed, failure)
		}
		for _, h := range w.hosts {
			if h.ended != nil && !errs.Is(h.ended, errs.Denied) {
				t.Fatalf("history %d: %v", seed, h.ended)
			} else if h.ended != nil {
				refused++
			}
		}
	}
	if refused == 0 {
		t.Error("no directory was refused")
	}
}
