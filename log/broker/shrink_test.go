package broker

import (
	"strings"
	"testing"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// The journal keeps its files while bursts recur, and returns them afterwards. A power cut at any stage loses nothing.
func TestJournalFollowsTheLoad(t *testing.T) {
	fs := pebblevfs.NewCrashableMem()
	opts := small(fs, "data")
	opts.JournalFileSize, opts.SegmentSize, opts.TailBytes = 8*limit.MiB, 0, 0
	opts.minDirectWriteBytes = limit.GiB
	b, _ := start(t, opts)
	topic := logtest.CreateTopic(t, b, "a", 1, nil)
	acked := map[string]log.Appended{}
	for round, c := range []struct {
		appends     int
		least, most limit.Bytes
	}{{36, 17 * limit.MiB, 24 * limit.MiB}, {1, 0, 4 * limit.MiB}, {1, 0, 4 * limit.MiB}} {
		for i := range c.appends {
			name := string([]byte{byte('a' + round), byte('A' + i)})
			acked[name] = commit(t, b, oneBatch(topic, logtest.Batch(t, 1, name+":"+strings.Repeat("x", 500_000))))
		}
		for range shrinkPasses {
			if err := b.cleaner.shrinkJournal(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, "the journal has shrunk", func() bool { return b.journal.Size() <= c.most })
		if size := b.journal.Size(); size < c.least {
			t.Fatalf("round %d: the journal has %v, want at least %v", round, size, c.least)
		}
		after := opts
		after.FS = fs.CrashClone(pebblevfs.CrashCloneCfg{})
		restarted, stop := start(t, after)
		checkAcked(t, restarted, acked)
		if err := stop(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestJournalOfALightLoadHoldsOnlyRecentWrites(t *testing.T) {
	opts := small(pebblevfs.NewMem(), "data")
	opts.JournalFileSize, opts.SegmentSize, opts.TailBytes = 0, 0, 0
	opts.minDirectWriteBytes = limit.GiB
	b, _ := start(t, opts)
	topic := logtest.CreateTopic(t, b, "a", 1, nil)
	for range 50 {
		commit(t, b, oneBatch(topic, logtest.Batch(t, 1, strings.Repeat("x", 100_000))))
	}
	for range shrinkPasses {
		if err := b.cleaner.shrinkJournal(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the journal has shrunk", func() bool { return b.journal.Size() <= 4*limit.MiB })
}
