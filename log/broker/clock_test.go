package broker

import (
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/logtest"
)

const day = 24 * time.Hour

// machine has a wall clock that can be set, and an uptime that cannot.
type machine struct{ clockReading }

func (m *machine) pass(d time.Duration) { m.Wall, m.Uptime = m.Wall.Add(d), m.Uptime+d }

func (m *machine) watch(dir string) *watchedClock {
	return openClock(vfs.Default, dir, func() time.Time { return m.Wall }, func() clockReading { return m.clockReading })
}

func newMachine() *machine {
	return &machine{clockReading{time.Date(2026, 11, 24, 9, 0, 0, 0, time.UTC), "first", time.Hour}}
}

// A lone node that is stopped with a record of a minute, and started again, removes the record only if a week has really passed.
func TestJumpOfALoneClock(t *testing.T) {
	for name, c := range map[string]struct {
		stopped func(*machine)
		held    bool
	}{
		"the server was stopped": {func(m *machine) { m.pass(30 * day) }, false},
		"the clock was set":      {func(m *machine) { m.Wall = m.Wall.Add(30 * day) }, true},
		"after a reboot":         {func(m *machine) { m.Wall, m.Boot, m.Uptime = m.Wall.Add(30*day), "second", 0 }, true},
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMachine(), t.TempDir()
			opts, _ := cleaning(t, dir)
			restart := func(stop func() error, meanwhile func(*machine)) (*Broker, func() error) {
				if err := stop(); err != nil {
					t.Fatal(err)
				}
				meanwhile(m)
				opts.Clock = m.watch(dir)
				return start(t, opts)
			}
			b, stop := restart(func() error { return nil }, func(*machine) {})
			topic := logtest.CreateTopic(t, b, "visits", 1, nil)
			commit(t, b, oneBatch(topic, logtest.Batch(t, m.Wall.UnixMilli(), "x")))
			for _, meanwhile := range []func(*machine){c.stopped, func(m *machine) { m.pass(6 * day) }} {
				b, stop = restart(stop, meanwhile)
				settle(t, b)
				if kept, alarm := startOf(t, b, topic) == 0, b.ClockJump().By == 30*day; kept != c.held || alarm != c.held || b.History().RetentionSuspendedSince().IsZero() == c.held {
					t.Fatalf("the record is kept: %v; the jump is %+v", kept, b.ClockJump())
				}
			}
			b, _ = restart(stop, func(m *machine) { m.pass(2 * day) })
			if settle(t, b); startOf(t, b, topic) != 1 {
				t.Error("the record is kept a whole retention after the jump")
			}
		})
	}
}

// A member's time goes on evenly over a jump of its clock, until a majority has the new time.
func TestJumpOfAMembersClock(t *testing.T) {
	m := newMachine()
	w, before := m.watch(t.TempDir()), m.Wall
	w.setClustered(true)
	m.Wall = m.Wall.Add(30 * day)
	w.check() // which Now does by the monotonic reading, that a test cannot give a time
	w.mu.skippedAt = w.mu.skippedAt.Add(-confirmAfter)
	if w.confirm(func() bool { return false }); !w.Now().Equal(before) {
		t.Errorf("the time has moved by %v", w.Now().Sub(before))
	}
	if w.confirm(func() bool { return true }); !w.Now().Equal(m.Wall) || !w.mu.Jump.At.IsZero() {
		t.Errorf("the confirmed time is %v behind, with the jump %+v", m.Wall.Sub(w.Now()), w.mu.Jump)
	}
}
