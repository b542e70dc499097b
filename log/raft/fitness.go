package raft

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// Raft may elect any member with an up-to-date log, even one with a full disk, damaged data or a wrong clock. This file rates each member
// (Verdict) from the status reports (notes) that members exchange at every heartbeat. An unfit leader hands over to a fitter member
// (leader.go). Clocks matter because the leader's time decides when data expires.

// MaxSkew is the difference from the majority's clock at which a member may neither join nor lead.
const MaxSkew = time.Minute

// fullDisk is the reason that goes with Full.
const fullDisk = "its disk is full"

// Fitness ranks how unsuitable a member is as a leader, from Fit to the worst. A leader hands over to a member that is fitter.
type Fitness int

// The degrees of fitness.
const (
	Fit Fitness = iota
	// Damaged members have a file that fails its checksum, or a stopped view. They can write, and answer for the rest of the data.
	Damaged
	// Unable members cannot write: their disk is full or does not answer, or they run with --follow.
	Unable
	// Skewed members have a clock that the majority contradicts. They would expire data early, so they never lead.
	Skewed
)

// Verdict is a member's fitness, with the reason unless it is Fit. Elections, transfers, the status and readiness all go by it.
type Verdict struct {
	Fitness Fitness
	Reason  string
}

// verdict returns the worst problem in a member's report.
func (r *Report) verdict() Verdict {
	switch {
	case r.Unfit != "":
		return Verdict{cmp.Or(r.Fitness, Unable), r.Unfit}
	case r.Full:
		return Verdict{Unable, fullDisk}
	case r.Damage != "":
		return Verdict{Damaged, "its data is damaged: " + r.Damage}
	case r.Lacks != "":
		return Verdict{Damaged, r.Lacks}
	}
	return Verdict{}
}

// clocks is what a member knows of the cluster's time.
type clocks struct {
	// read is the last reading of this member's clock.
	read time.Time
	// reference is how far the cluster's reference clock (see judgeClocks) is ahead of this member's.
	reference time.Duration
	// compared is set once this member has seen the clocks of a majority. It does not lead before that.
	compared bool
	// barred is the term in which this member was the leader while its clock differed from the majority's. It does not lead in that term
	// again.
	barred uint64
}

// verdict judges a member by what this member knows: its own state, or the other's last status report.
func (c *core) verdict(id uint64) Verdict {
	offset, known := c.offset(id)
	switch off := (offset - c.reference).Abs(); {
	case !known:
		return Verdict{}
	case off >= MaxSkew:
		return Verdict{Skewed, fmt.Sprintf("its clock differs from the majority's by %s", off.Round(time.Minute))}
	case id != c.self.ID:
		return c.peers[id].note.Report.verdict()
	case c.full:
		return Verdict{Unable, fullDisk}
	case c.stalled():
		return Verdict{Unable, "its disk does not answer"}
	case c.self.Follow:
		return Verdict{Unable, "it runs with --follow"}
	}
	return c.report.verdict()
}

// offset returns how far a member's clock was ahead of this member's at its last status report.
func (c *core) offset(id uint64) (_ time.Duration, known bool) {
	if id == c.self.ID {
		return 0, true
	}
	if p := c.peers[id]; p != nil && p.note != nil {
		return p.offset, true
	}
	return 0, false
}

// readClock records a reading of this member's clock. If the clock has jumped, it corrects the stored offsets of the other members. Otherwise
// the stale offsets of members that are down would seem to confirm the new time.
func (c *core) readClock(now time.Time) {
	// The first difference is by the wall clock, the second by the monotonic one.
	if jump := now.Round(0).Sub(c.read.Round(0)) - now.Sub(c.read); !c.read.IsZero() && jump.Abs() >= WarnSkew {
		for _, p := range c.peers {
			p.offset -= jump
		}
	}
	c.read = now
}

// judgeClocks chooses the reference: the clock of the live voter that most voters agree with. Voters that are down count by their last
// status report. A tie goes to the slowest clock that is not behind the log, which expires nothing early. So at least one live voter is
// always allowed to lead.
func (c *core) judgeClocks() {
	var offsets []time.Duration
	voters, most := 0, 0
	for _, x := range c.members.Members {
		if offset, known := c.offset(x.ID); x.Voter {
			voters++
			if known {
				offsets = append(offsets, offset)
			}
		}
	}
	for _, x := range c.members.Members {
		if !x.Voter || !c.live(x.ID) {
			continue
		}
		candidate, _ := c.offset(x.ID)
		agreeing := 0 // each agreeing voter counts 2, and not being behind the log breaks ties with 1
		isLate := c.report.Late
		if x.ID != c.self.ID {
			isLate = c.peers[x.ID].note.Report.Late
		}
		if !isLate {
			agreeing++
		}
		for _, other := range offsets {
			if (other - candidate).Abs() < MaxSkew {
				agreeing += 2
			}
		}
		if agreeing > most || agreeing == most && candidate < c.reference {
			most, c.reference = agreeing, candidate
		}
	}
	c.compared = c.compared || len(offsets) > voters/2
	if c.isLeader() && c.reference.Abs() >= MaxSkew {
		c.barred = c.vote.Term
	}
}

// clockConfirmed reports whether a majority of the voters is live and has this member's time.
func (c *core) clockConfirmed() bool {
	return c.majority(func(id uint64) bool {
		offset, _ := c.offset(id)
		return c.live(id) && offset.Abs() < MaxSkew
	})
}

// majority reports whether more than half of the voters have a property.
func (c *core) majority(has func(id uint64) bool) bool {
	balance := 0
	for _, x := range c.members.Members {
		if x.Voter && has(x.ID) {
			balance++
		} else if x.Voter {
			balance--
		}
	}
	return balance > 0
}

// fullVoters returns the other voters whose disks are full, if the rest is no live majority. A write would then take the space that they
// have reserved for recovering, and finally hang.
func (c *core) fullVoters() (ids []uint64) {
	full := func(id uint64) bool {
		if id == c.self.ID || !c.live(id) {
			return false
		}
		report := &c.peers[id].note.Report
		return report.Full || report.Unfit == fullDisk
	}
	if c.majority(func(id uint64) bool { return c.live(id) && !full(id) }) {
		return nil
	}
	for _, x := range c.members.Members {
		if x.Voter && full(x.ID) {
			ids = append(ids, x.ID)
		}
	}
	return ids
}

// shortage returns the error of a write for which no majority has room, or nil. A write that frees space may use the members' reserves.
func (c *core) shortage(freesSpace bool) error {
	var names []string
	for _, id := range c.fullVoters() {
		names = append(names, fmt.Sprint("member ", id))
	}
	reserves := c.majority(func(id uint64) bool { return id == c.self.ID || c.live(id) && !c.peers[id].note.Report.Exhausted })
	if names == nil || reserves && freesSpace {
		return nil
	}
	e := errs.New(errs.Unavailable, "the disk is full on %s, so no majority can write", strings.Join(names, " and "))
	e.State = codes.DiskFull
	if reserves {
		return e.WithHint("Free space there, DROP a table, or TRUNCATE one that has keep_topic = false; no restart is needed.")
	}
	return e.WithHint("Free space there, or start the members that are down. Not even a DROP can be written until then.")
}
