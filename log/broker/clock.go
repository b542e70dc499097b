package broker

import (
	"context"
	"encoding/json"
	"io"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/raft"
)

// A system clock that jumps forward would make retention delete records early. This file detects jumps by comparing the wall clock with the
// machine's uptime. It saves the last reading in a file, so it also detects a jump while the server was stopped.

const (
	// clockName is the file that has the last reading of the clock, and its last jump.
	clockName = "clock"
	// largeJump is the smallest forward jump of the clock after which a single node suspends retention by age.
	largeJump = 10 * time.Minute
	// largeGap is the smallest forward jump across a reboot that suspends retention by age. It is larger than largeJump, because a wrong clock
	// cannot be told from the time for which the machine was off.
	largeGap = 24 * time.Hour
	// saveClockEvery is the interval at which a reading of the clock is saved to disk.
	saveClockEvery = 10 * time.Minute
	// confirmAfter is how long a cluster member waits after a jump of its clock before it may accept the new time. Raft compares that time with the
	// other members' clocks meanwhile.
	confirmAfter = 2 * time.Second
)

// clockReading pairs the wall clock with the machine's uptime, which nobody can set.
type clockReading struct {
	Wall time.Time `json:"wall"`
	// Boot identifies the machine's last boot, and Uptime is the time since then. Uptime includes the time in which the machine was suspended.
	Boot   string        `json:"boot"`
	Uptime time.Duration `json:"uptime"`
}

// ClockJump is a large forward step of a single node's clock. The zero value means that there was none.
type ClockJump struct {
	// At is the clock's time right after the step, and By the step's size.
	At time.Time     `json:"at,omitzero"`
	By time.Duration `json:"by,omitempty"`
	// Rebooted is set if the machine was rebooted across the step. The step may then be real downtime instead of a wrong clock.
	Rebooted bool `json:"rebooted,omitempty"`
}

// savedClock is the content of the file clockName.
type savedClock struct {
	Last clockReading `json:"last"`
	Jump ClockJump    `json:"jump,omitzero"`
}

// watchedClock is the machine's clock, watched so that a jump cannot expire data. After a large forward jump, a single node follows the
// clock and suspends retention. A member of a cluster ignores the jump until a majority has the same time.
type watchedClock struct {
	fs   vfs.FS
	path string
	now  func() time.Time
	read func() clockReading

	mu struct {
		sync.Mutex
		savedClock
		// isClustered is set while the cluster has other members.
		isClustered bool
		// skipped is the total of the clock's jumps that a majority of the cluster has not confirmed yet. Now subtracts it from the system's time.
		// skippedAt is when the last jump was noticed.
		skipped   time.Duration
		skippedAt time.Time
	}
}

// openClock returns a watchedClock that continues from the reading saved in dir. If that file is missing or invalid, a jump while the server was
// stopped goes undetected.
func openClock(fs vfs.FS, dir string, now func() time.Time, read func() clockReading) *watchedClock {
	w := &watchedClock{fs: fs, path: fs.PathJoin(dir, clockName), now: now, read: read}
	if f, err := fs.Open(w.path); err == nil {
		if p, err := io.ReadAll(f); err != nil || json.Unmarshal(p, &w.mu.savedClock) != nil {
			w.mu.savedClock = savedClock{}
		}
		_ = f.Close()
	}
	w.check()
	return w
}

// Now implements clock.Clock. It checks for a jump on each call, so it never returns a time after a jump without having recorded that jump.
func (w *watchedClock) Now() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, last := w.now(), w.mu.Last.Wall
	// Round(0) strips the monotonic reading, so this compares the elapsed wall-clock time with the elapsed monotonic time. They differ after a
	// jump.
	if (now.Round(0).Sub(last.Round(0)) - now.Sub(last)).Abs() >= raft.MaxSkew {
		now = w.checkLocked()
	}
	return now.Add(-w.mu.skipped)
}

func (w *watchedClock) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.checkLocked()
}

// checkLocked reads the clock, and records a jump if the wall clock has moved far from what the machine's uptime since the last reading implies. It
// saves the new reading to disk, and returns its wall-clock time.
func (w *watchedClock) checkLocked() time.Time {
	now, last := w.read(), w.mu.Last
	jump := ClockJump{At: now.Wall.Round(0), By: now.Wall.Round(0).Sub(last.Wall.Round(0))}
	jump.Rebooted = now.Boot != last.Boot || now.Uptime < last.Uptime
	threshold := largeGap
	// Without a reboot, the uptime says how much time has really passed, and only the rest of the wall clock's change is a jump.
	if !jump.Rebooted {
		jump.By -= now.Uptime - last.Uptime
		threshold = largeJump
	}
	switch {
	// This is the first reading, so there is nothing to compare it with.
	case last.Wall.IsZero():
	case w.mu.isClustered && jump.By.Abs() >= raft.MaxSkew:
		// A member adds the jump to the amount that Now subtracts. A backward jump reduces that amount, but never below zero.
		w.mu.skipped, w.mu.skippedAt = max(w.mu.skipped+jump.By, 0), time.Now()
	case !w.mu.isClustered && jump.By >= threshold:
		w.mu.Jump = jump
	}
	w.mu.Last = now
	_ = w.saveLocked() // If saving fails, the next start detects the same jump from the older file.
	return now.Wall
}

func (w *watchedClock) saveLocked() error {
	p, err := json.Marshal(w.mu.savedClock)
	if err != nil {
		return err
	}
	return vfs.Replace(w.fs, w.path, p)
}

// run reads and saves the clock every saveClockEvery, until ctx ends.
func (w *watchedClock) run(ctx context.Context) {
	for clock.Sleep(ctx, saveClockEvery) {
		w.check()
	}
}

// setClustered records whether the cluster has other members, whose clocks Raft compares. w may be nil.
func (w *watchedClock) setClustered(shared bool) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.isClustered = shared
	if shared {
		w.mu.Jump = ClockJump{} // One member must not suspend retention alone, because all members must expire the same rows.
	}
}

// confirm makes Now stop subtracting the jumps of a cluster member's clock, once the function confirmed reports that a majority of the members has
// the same time. w may be nil.
func (w *watchedClock) confirm(confirmed func() bool) {
	if w == nil {
		return
	}
	w.mu.Lock()
	at := w.mu.skippedAt
	due := w.mu.skipped > 0 && time.Since(w.mu.skippedAt) >= confirmAfter
	w.mu.Unlock()
	if !due || !confirmed() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	// The confirmation does not cover a further jump that was noticed while the lock was released.
	if w.mu.skippedAt.Equal(at) {
		w.mu.skipped = 0
	}
}

// Now implements clock.Clock with the log's clock. On a member, that clock ignores a jump until a majority has confirmed it.
func (b *Broker) Now() time.Time { return b.opts.Clock.Now() }

// clockIsLate reports whether this node's clock is at least raft.MaxSkew behind the log's last commit time. It supplies raft.Report.Late.
func (b *Broker) clockIsLate() bool {
	now := b.Now()
	b.durable.mu.RLock()
	defer b.durable.mu.RUnlock()
	return time.Unix(0, b.durable.mu.state.time).Sub(now) >= raft.MaxSkew
}

// ClockJump returns the forward jump of a single node's clock that currently suspends retention, or the zero value. A jump is reported for as long
// as its own size, so a jump of an hour is reported for an hour. If the clock is set back afterwards, the log's commit time stays at the time of
// the jump until the clock has reached that time again.
func (b *Broker) ClockJump() ClockJump {
	w := b.clock
	if w == nil {
		return ClockJump{}
	}
	now := w.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if jump := w.mu.Jump; now.Sub(jump.At) < jump.By {
		return jump
	}
	return ClockJump{}
}
