package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// Each restore begins a timeline, and several may be backed up into one repository. This file decides which of them a target means.

// timeline names the backup's timeline. The restores of a release that recorded none differ by their epochs at best.
func (m *Manifest) timeline() string {
	return cmp.Or(m.Timeline, fmt.Sprint("epoch ", max(m.To.Epoch, 1)))
}

// timelineAt names the timeline that wrote the append with a sequence; empty: the first.
func (m *Manifest) timelineAt(sequence uint64) string {
	for _, f := range slices.Backward(m.Forks) {
		if f.At.After < sequence {
			return f.Timeline
		}
	}
	return ""
}

// began is when the timeline was first written; zero: it is the first, or that is not known.
func (m *Manifest) began() time.Time {
	if len(m.Forks) == 0 {
		return time.Time{}
	}
	return m.Forks[len(m.Forks)-1].Resumed
}

// idle reports whether the backup is of a copy that was paused, or never started.
func (m *Manifest) idle() bool { return m.Paused || len(m.Forks) > 0 && m.began().IsZero() }

// descends reports whether m's timeline was restored from that of other, directly or not.
func (m *Manifest) descends(other *Manifest) bool {
	return m.timeline() != other.timeline() &&
		(other.Timeline == "" && other.To.Epoch < m.To.Epoch || slices.ContainsFunc(m.Forks, func(f log.Fork) bool { return f.Timeline == other.Timeline }))
}

// rehearses reports whether m is of a copy that ran beside main, which went on.
func (m *Manifest) rehearses(main *Manifest) bool {
	return m.timeline() != main.timeline() && (m.idle() || m.descends(main) && main.Covered.After(m.began()))
}

// preferred returns the newest of the backups that is not of an idle copy, and the newest backup of each other timeline that was
// alive beside it and is not its own copy. With such rivals the repository does not tell which server is the real one.
func preferred(newestFirst []*Manifest) (main *Manifest, rivals []*Manifest) {
	main = newestFirst[max(0, slices.IndexFunc(newestFirst, func(m *Manifest) bool { return !m.idle() }))]
	seen := map[string]bool{main.timeline(): true}
	for _, m := range newestFirst {
		if !seen[m.timeline()] && !m.rehearses(main) && !main.began().IsZero() && m.Covered.After(main.began()) {
			seen[m.timeline()], rivals = true, append(rivals, m)
		}
	}
	return main, rivals
}

// ambiguous refuses to choose between servers that ran side by side.
func ambiguous(backups ...*Manifest) error {
	var texts []string
	for _, m := range backups {
		origin := "the original"
		if n := len(m.Forks); n > 0 {
			origin = fmt.Sprintf("a copy of %s, started at %s", instant(m.Forks[n-1].At.Time), instant(m.began()))
		}
		texts = append(texts, fmt.Sprintf("%s (backup %s, which reaches %s)", origin, m.ID, instant(m.Covered)))
	}
	return errs.New(errs.Conflict, "the repository has timelines of servers that ran side by side: %s", strings.Join(texts, "; ")).
		WithHint("Choose one with --backup ID, and use a separate repository for a test copy.")
}

// shares reports whether the snapshot of base was taken on m's timeline, or on an ancestor before m's left it.
func (m *Manifest) shares(base *Manifest) bool {
	parent := ""
	for _, f := range m.Forks {
		if parent == base.Timeline {
			return base.To.Sequence <= f.At.After && !base.Covered.After(f.At.Time)
		}
		parent = f.Timeline
	}
	return parent == base.Timeline
}
