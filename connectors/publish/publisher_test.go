package publish

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// emptyLog has no topics.
type emptyLog struct{ log.Log }

func (emptyLog) Topic(string) (log.Topic, bool) { return log.Topic{}, false }

func TestAPanicIsReportedAndRetried(t *testing.T) {
	p, err := Open(Options{Log: emptyLog{}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	j, attempts := &job{Publisher: p, publication: &catalog.Publication{}}, 0
	j.repeat(t.Context(), func(context.Context) error {
		if attempts++; attempts == 1 {
			panic("a bad change")
		}
		return nil
	}, &j.writeFault)
	if fault := j.writeFault.Load(); attempts != 2 || fault == nil || !strings.Contains((*fault).Error(), "a bad change") {
		t.Errorf("%d attempts, fault %v", attempts, fault)
	}
}

func TestRetryAfterAStalledRound(t *testing.T) {
	for _, c := range []struct{ took, every, want time.Duration }{
		{time.Second, time.Second, firstPause + time.Second}, {5 * time.Minute, time.Second, longestPause}, {5 * time.Minute, time.Minute, time.Minute},
	} {
		if wait := retryAfter(&clock.Backoff{First: firstPause}, c.took, c.every); wait != c.want {
			t.Errorf("after a round of %v, with commits every %v, the export waits %v, want %v", c.took, c.every, wait, c.want)
		}
	}
}
