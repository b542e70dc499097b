package ratelimit

import (
	"time"

	"github.com/miracledb/miracledb/internal/clock"
)

// Windows counts the events of each key over a sliding window. It keeps counts for two fixed windows, the current and the previous one, and
// weights the previous count by how much of that window the sliding one still covers.
type Windows struct {
	clock  clock.Clock
	start  time.Time
	length time.Duration
	keys   *table[counts]
}

type counts struct {
	window       int64   // the number of the current fixed window, from 1
	before, here float64 // the events in the previous window and in the current one
}

// NewWindows makes counters over windows of a length. c nil: the machine's clock.
func NewWindows(length time.Duration, c clock.Clock) *Windows {
	if c == nil {
		c = clock.System{}
	}
	return &Windows{clock: c, start: c.Now(), length: length, keys: newTable[counts]()}
}

// Full returns how long to wait until Take would count an event for a key, or 0 if it would now.
func (w *Windows) Full(key string, most int) time.Duration { return w.count(key, most, 0) }

// Take counts an event and returns 0, unless the key would then have more than most. In that case it returns how long to wait.
func (w *Windows) Take(key string, most int) time.Duration { return w.count(key, most, 1) }

// Forget resets the window of a key.
func (w *Windows) Forget(key string) {
	w.do(key, func(c *counts, _ float64) { c.before, c.here = 0, 0 })
}

func (w *Windows) count(key string, most int, events float64) (wait time.Duration) {
	w.do(key, func(c *counts, passed float64) {
		// over is by how much one more event would exceed the limit.
		over := c.before*(1-passed) + c.here - float64(most) + 1
		if over <= 0 {
			c.here += events
			return
		}
		// The excess leaves as the window slides: first the events of the previous fixed window, and then those of the current one.
		if left := c.before * (1 - passed); left >= over {
			wait = time.Duration(over / c.before * float64(w.length))
		} else {
			wait = time.Duration((1 - passed + (over-left)/c.here) * float64(w.length))
		}
		wait = max(wait, time.Millisecond)
	})
	return wait
}

// do advances a key's counts to the current fixed window, and calls change with them and the fraction of that window that has passed.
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
