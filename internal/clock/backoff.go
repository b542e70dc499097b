package clock

import (
	"context"
	"time"
)

// Backoff gives the pauses between attempts, which double from First to Longest.
type Backoff struct {
	First, Longest time.Duration
	last           time.Duration
}

// Next returns the pause after another failure.
func (b *Backoff) Next() time.Duration {
	b.last = max(min(2*b.last, b.Longest), b.First)
	return b.last
}

// Sleep waits for the next pause, and reports whether the pause has passed before ctx ended.
func (b *Backoff) Sleep(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Last returns the latest pause, or 0 if there was none since Reset.
func (b *Backoff) Last() time.Duration { return b.last }

// Reset follows a success: the next pause is First.
func (b *Backoff) Reset() { b.last = 0 }
