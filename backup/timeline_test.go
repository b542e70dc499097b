package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// A restored copy has taken over, and the original has stayed up. Whichever manifest or index is lost, no restore takes the original's
// state for the copy's, and each refusal names times that can be restored.
func TestOneBadObjectOfTwoTimelines(t *testing.T) {
	store, dir := repository(t)
	old := startSource(t)
	a, b := old.fill(5)
	first := old.archiver(store, time.Hour)
	must(t, first.step())
	old.more(a, b, 2)
	good, shared := old.clock.Now(), old.End()
	old.more(a, b, 3)
	must(t, first.step())
	_, data := restore(t, store, Target{Time: good})
	copied := openSource(t, data, old.clock.Now().Add(time.Minute))
	second := copied.archiver(store, time.Hour)
	must(t, second.step())
	takeover := copied.clock.Now()
	copied.more(a, b, 7)
	later := copied.clock.Now()
	must(t, second.step())
	old.clock.Advance(10 * time.Minute)
	must(t, first.step())

	backups, _, err := readManifests(ctx, store)
	must(t, err)
	for _, m := range backups {
		for _, bad := range []string{m.object(), m.indexObject()} {
			for _, deleted := range []bool{true, false} {
				path := filepath.Join(dir, bad)
				whole := mustRead(t, path)
				if mustWrite(t, path, flip(whole, len(whole)/2)); deleted {
					must(t, os.Remove(path))
				}
				for _, target := range []Target{{Latest: true}, {Time: later}} {
					r, data, err := tryRestore(t, store, target)
					if m.Timeline == "" { // the live timeline is whole
						if err != nil || r.Incomplete {
							t.Fatalf("%s, %v: %+v, %v", bad, target, r, err)
						}
						same(t, data, logtest.Entries(t, copied, log.Position{}))
						continue
					}
					wantError(t, err, errs.Corrupt, "The repository can restore 2")
					_, ranges, _ := strings.Cut(err.Error(), "The repository can restore ")
					for _, text := range instants.FindAllString(ranges, -1) {
						at, _ := time.Parse(time.RFC3339Nano, text)
						if restore(t, store, Target{Time: at}); at.After(takeover) {
							t.Fatalf("%s: the range passes the takeover at %v: %v", bad, takeover, err)
						}
					}
					r, err = Restore(ctx, RestoreOptions{Store: store, Data: t.TempDir(), Target: target, AllowIncomplete: true, DryRun: true})
					if err != nil || !r.Incomplete || r.Position.Less(shared) {
						t.Fatalf("%s, %v, incomplete: %+v, %v", bad, target, r, err)
					}
				}
				mustWrite(t, path, whole)
			}
		}
	}
}

// An earlier release has recorded no window. A copy with a short one leaves that archive alone until it is retired.
func TestACopyDoesNotPruneAnUnrecordedWindow(t *testing.T) {
	store, dir := repository(t)
	old := startSource(t)
	a, b := old.fill(5)
	first := old.archiver(store, 0)
	must(t, first.step())
	old.more(a, b, 1)
	early := old.clock.Now()
	for range 3 {
		old.more(a, b, 2)
		must(t, first.step())
		must(t, first.Snapshot(ctx))
	}
	must(t, os.RemoveAll(filepath.Join(dir, registerFolder)))
	want, _ := restore(t, store, Target{Time: early})
	_, data := restore(t, store, Target{Latest: true})
	second := openSource(t, data, old.clock.Now().Add(48*time.Hour)).archiver(store, time.Second)
	must(t, second.step())
	countAfterPrune := func() (n int) {
		must(t, second.Prune(ctx))
		backups, _, err := readManifests(ctx, store)
		must(t, err)
		for _, m := range backups {
			if m.Timeline == "" {
				n++
			}
		}
		return n
	}
	if n := countAfterPrune(); n != 4 {
		t.Fatalf("%d of 4 snapshots are left", n)
	}
	if got, _ := restore(t, store, Target{Time: early}); got.Position != want.Position {
		t.Fatalf("%+v, want %+v", got, want)
	}
	_, err := Retire(ctx, store, OriginalTimeline, false)
	if must(t, err); countAfterPrune() != 0 {
		t.Fatal("a retired timeline is kept")
	}
}

// The original has records that the copy has not. An offset among them gets a warning, and a copy that has taken over without a
// backup is not passed over in silence.
func TestTheSupersededTimelineIsNamed(t *testing.T) {
	store, _ := repository(t)
	old := startSource(t)
	a, b := old.fill(5)
	first := old.archiver(store, time.Hour)
	must(t, first.step())
	good := old.clock.Now()
	old.more(a, b, 5)
	must(t, first.step())
	all := logtest.Entries(t, old, log.Position{})
	last := all[len(all)-1].Batches[0]
	topic, _ := old.TopicByID(last.Partition.Topic)
	_, data := restore(t, store, Target{Time: good})
	copied := openSource(t, data, old.clock.Now().Add(time.Minute))
	second := copied.archiver(store, time.Hour)
	wantError(t, second.Upload(ctx), errs.NotFound, "no whole archive") // it has claimed the repository

	_, _, err := tryRestore(t, store, Target{Latest: true})
	wantError(t, err, errs.Corrupt, "backup retire --timeline "+TimelineOf(copied))
	r, err := Restore(ctx, RestoreOptions{Store: store, Data: t.TempDir(), Target: Target{Latest: true}, AllowIncomplete: true, DryRun: true})
	if err != nil || !r.Incomplete || r.Position.Position != old.End() {
		t.Fatalf("%+v, %v", r, err)
	}
	for _, undo := range []bool{false, true} {
		_, err = Retire(ctx, store, TimelineOf(copied), undo)
		if must(t, err); !undo {
			restore(t, store, Target{Latest: true})
		}
	}

	must(t, second.step())
	r, _ = restore(t, store, Target{Offsets: []TargetOffset{{topic.Name, last.Partition.Index, last.BaseOffset + int64(last.Records) - 1}}})
	if !strings.Contains(strings.Join(r.Warnings, " "), "is on timeline original") {
		t.Fatalf("%+v", r)
	}
}
