package ratelimit

import (
	"time"

	"github.com/miracledb/miracledb/internal/clock"
)

// Windows counts events of each key over a sliding window: those of the window under way, and of the one before it the part that the
// sliding one still covers.
type Windows struct {
	clock  clock.Clock
	start  time.Time
	length time.Duration
	keys   *table[counts]
}

type counts struct {
	window       int64 // of now, in windows since the start, from 1 on
	before, here float64
}

// NewWindows makes counters over windows of a length. c nil: the machine's clock.
func NewWindows(length time.Duration, c clock.Clock) *Windows {
	if c == nil {
		c = clock.System{}
	}
	return &Windows{clock: c, start: c.Now(), length: length, keys: newTable[counts]()}
}

// Full returns for how long a key has had at least so many events in its window; 0: it has fewer.
func (w *Windows) Full(key string, most int) time.Duration { return w.count(key, most, 0) }

// Take counts an event, unless there are as many as may be; then it gives how long to wait.
func (w *Windows) Take(key string, most int) time.Duration { return w.count(key, most, 1) }

// Forget resets the window of a key.
func (w *Windows) Forget(key string) {
	w.do(key, func(c *counts, _ float64) { c.before, c.here = 0, 0 })
}

func (w *Windows) count(key string, most int, events float64) (wait time.Duration) {
	w.do(key, func(c *counts, passed float64) {
		// Half an event is not one: a window that covers a little of the last one's events forgives the fraction.
		over := c.before*(1-passed) + c.here - float64(most) + 1
		if over <= 0 {
			c.here += events
			return
		}
		// What is over leaves the window as it slides: first what was before, then what is counted now.
		if left := c.before * (1 - passed); left >= over {
			wait = time.Duration(over / c.before * float64(w.length))
		} else {
			wait = time.Duration((1 - passed + (over-left)/c.here) * float64(w.length))
		}
		wait = max(wait, time.Millisecond)
	})
	return wait
}

func (w *Windows) do(key string, change func(c *counts, passed float64)) {
	now := w.clock.Now().Sub(w.start)
	window := int64(now/w.length) + 1
	w.keys.do(key, now, func(c *counts) bool { return c.window < window-1 || c.before+c.here == 0 }, func(c *counts) {
		switch {
		case c.window == window-1:
			c.before, c.here = c.here, 0
		case c.window < window:
			c.before, c.here = 0, 0
		}
		c.window = window
		change(c, float64(now%w.length)/float64(w.length))
	})
}
