package ratelimit

import (
	"time"

	"github.com/miracledb/miracledb/internal/clock"
)

// Rate is how fast a bucket fills, in tokens a second, and how many it holds; Burst below 1 is 1.
type Rate struct{ PerSecond, Burst float64 }

// Buckets is a token bucket for each key. A new one is full.
type Buckets struct {
	clock clock.Clock
	start time.Time
	keys  *table[bucket]
}

// bucket stores no count of tokens. It stores the time, since Buckets.start, at which it will be full if it refills at rate.
type bucket struct {
	full time.Duration
	rate float64
}

// NewBuckets makes buckets. c nil: the machine's clock.
func NewBuckets(c clock.Clock) *Buckets {
	if c == nil {
		c = clock.System{}
	}
	return &Buckets{clock: c, start: c.Now(), keys: newTable[bucket]()}
}

// Take takes tokens from a key's bucket. If there are too few, it takes none and returns how long to wait for them. A full bucket grants
// any number, and goes into debt. The rate may differ between calls, and a rate that is not positive means no limit.
func (b *Buckets) Take(key string, r Rate, tokens float64) (wait time.Duration) {
	return b.take(key, r, tokens, false)
}

// Charge takes tokens for work that is already done, even into debt. It returns how long to wait until the debt is paid.
func (b *Buckets) Charge(key string, r Rate, tokens float64) (wait time.Duration) {
	return b.take(key, r, tokens, true)
}

// longest bounds the time that a bucket needs to refill.
const longest = time.Hour

// take implements Take, and Charge if owed is set. It measures tokens by the time in which they refill: room is the bucket's capacity, and
// missing is what the bucket lacks to be full.
func (b *Buckets) take(key string, r Rate, tokens float64, owed bool) (wait time.Duration) {
	if !(r.PerSecond > 0) {
		return 0
	}
	now := b.clock.Now().Sub(b.start)
	each := func(n float64) time.Duration {
		return time.Duration(min(n/r.PerSecond, longest.Seconds()) * float64(time.Second))
	}
	room := each(max(r.Burst, 1))
	b.keys.do(key, now, func(one *bucket) bool { return one.full <= now }, func(one *bucket) {
		missing := max(one.full-now, 0)
		if one.rate != r.PerSecond { // The missing tokens refill at the new rate.
			missing = each(missing.Seconds() * one.rate)
		}
		next := missing + each(tokens)
		if wait = next - room; wait <= 0 || owed || missing == 0 {
			missing = min(next, longest)
			if !owed {
				wait = 0
			}
		}
		one.full, one.rate = now+missing, r.PerSecond
	})
	return max(wait, 0)
}
