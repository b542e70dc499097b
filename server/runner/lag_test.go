package runner

import (
	"testing"
	"time"

	"github.com/miracledb/miracledb/log"
)

// A producer that never rests meets views that take 2 records every 10 ms.
func TestThrottleBoundsLagAndKeepsViewsBusy(t *testing.T) {
	var views log.Position
	var admittedAt []time.Time
	throttle, now, worst := NewThrottle(time.Second, func() log.Position { return views }, func() {}), time.Now(), time.Duration(0)
	for range 1000 {
		for i := 0; i < 100 && throttle.reserve(2, now); i++ {
			admittedAt = append(admittedAt, now)
			ticket := &log.Ticket{}
			ticket.Position.Sequence = uint64(len(admittedAt))
			throttle.noteSubmitted(ticket, 2, now)
		}
		if now = now.Add(10 * time.Millisecond); int(views.Sequence) < len(admittedAt) {
			worst = max(worst, now.Sub(admittedAt[views.Sequence]))
			views.Sequence++
		}
	}
	if worst > time.Second || worst < 300*time.Millisecond || views.Sequence < 1000 {
		t.Errorf("the lag reached %v, and the views took %d appends", worst, views.Sequence)
	}
}
