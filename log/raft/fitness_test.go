package raft

import (
	"slices"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
)

const month = 30 * 24 * time.Hour

// leading reports whether a host takes writes.
func (h *host) leading() bool { return h.up() && h.leads() }

// A member whose clock is wrong never takes writes, even if it alone has the newest entries and must win the election.
func TestSkewedMemberNeverLeads(t *testing.T) {
	for seed := range uint64(24) {
		scenario(t, seed, 3+2*int(seed%2), func(w *world, h []*host) {
			skewed := h[1]
			skewed.kill()
			skewed.skew = []time.Duration{month, -month, 2 * time.Minute}[seed%3]
			skewed.start()
			w.pass(2 * w.timing.election)
			for _, x := range h {
				if v := x.verdict(skewed.id()); v.Fitness != Skewed {
					t.Fatalf("seed %d: member %d judges the skewed member %+v", seed, x.id(), v)
				}
			}
			if err := h[0].transfer(skewed.id()); !errs.Is(err, errs.Conflict) {
				t.Errorf("seed %d: a transfer to the skewed member: %v", seed, err)
			}
			for _, x := range h[2:] {
				w.cut[[2]*host{h[0], x}] = seed%4 < 2
			}
			w.busy(3)
			h[0].kill()
			w.until("a fit member leads", 5, func() bool {
				if skewed.leading() {
					t.Fatalf("seed %d: the skewed member leads", seed)
				}
				return slices.ContainsFunc(h[2:], (*host).leading)
			})
		})
	}
}

func TestLeaderWhoseClockJumps(t *testing.T) {
	scenario(t, 1, 3, func(w *world, h []*host) {
		h[1].report.Damage, h[2].report.Full = "a file", true // either is better than a wrong clock
		h[0].skew = month
		if w.pass(2 * w.timing.heartbeat); h[0].leading() {
			t.Fatal("the leader takes writes after its clock has jumped")
		}
		w.until("the fittest member leads", 2, h[1].leading)
	})
	scenario(t, 1, 3, func(w *world, h []*host) {
		for _, x := range h { // one after the other, as when a time server is corrected
			x.skew = month
			w.pass(w.timing.election / 2)
		}
		w.settle()
	})
}

// Two members that disagree cannot tell which is right. The slower clock expires nothing early.
func TestSlowerOfTwoClocksLeads(t *testing.T) {
	scenario(t, 1, 2, func(w *world, h []*host) {
		h[0].skew = month
		w.until("the slower clock leads", 3, h[1].leading)
	})
	scenario(t, 1, 2, func(w *world, h []*host) {
		h[0].skew, h[0].report.Late = -month, true
		w.until("the clock that agrees with the log leads", 3, h[1].leading)
	})
}

func TestDamagedLeaderHandsOver(t *testing.T) {
	scenario(t, 1, 3, func(w *world, h []*host) {
		h[1].report.Damage, h[2].report.Full = "a file", true
		w.pass(2 * w.timing.heartbeat)
		h[0].report.Damage = "a file"
		if w.pass(3 * w.timing.election); !h[0].leading() {
			t.Fatal("the leader has handed over to a member that is no fitter")
		}
		h[2].report.Full = false
		w.until("the sound member leads", 2, h[2].leading)
	})
}

func TestFullVoters(t *testing.T) {
	scenario(t, 1, 3, func(w *world, h []*host) {
		want := func(why string, ids ...uint64) {
			t.Helper()
			if w.pass(w.timing.election + 2*w.timing.heartbeat); !slices.Equal(h[0].fullVoters(), ids) {
				t.Errorf("%s: the full voters are %v, want %v", why, h[0].fullVoters(), ids)
			}
		}
		h[1].report.Full = true
		want("a majority has room")
		h[2].report.Unfit = fullDisk
		want("the other follower, of an earlier release, is full too", 2, 3)
		h[2].kill()
		want("the other follower is down", 2)
		if h[0].shortage(false) == nil || h[0].shortage(true) != nil {
			t.Error("only a write that frees space may use the reserve")
		}
		if h[0].peers[2].note.Report.Exhausted = true; h[0].shortage(true) == nil {
			t.Error("a write is admitted that no majority can put into its journal")
		}
	})
}
