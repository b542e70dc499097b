package maintain

import (
	"testing"
	"time"
)

func TestPauseBetweenCheckpoints(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for _, c := range []struct {
		name                         string
		sinceEnd, sinceRecord, steps time.Duration
		want                         bool
	}{
		{"records keep coming", 20 * time.Second, 0, 15 * time.Second, false},
		{"the pause has passed", 31 * time.Second, 0, 2 * time.Second, true},
		{"the load has ended", 20 * time.Second, time.Second, 15 * time.Second, true},
		{"a replay is cheaper than the checkpoint", 20 * time.Second, time.Second, 2 * time.Second, false},
	} {
		k := checkpoints{workTime: 3 * time.Second, ended: now.Add(-c.sinceEnd), lastRecord: now.Add(-c.sinceRecord)}
		if got := k.isAffordable(now, c.steps); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}
