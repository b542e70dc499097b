package backup

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// archiver is driven by the test, with small blocks.
func (s *source) archiver(store Store, keep time.Duration) *Archiver {
	o := s.options(store, false)
	o.blockSize = 16 << 10
	o.Snapshot = func(ctx context.Context) (*Image, error) {
		dir := s.t.TempDir()
		l, err := s.Link(ctx, filepath.Join(dir, LogFolder))
		at := Position{l.At}
		return &Image{Snapshot: Snapshot{At: at, From: at, Time: s.clock.Now(), Log: true}, Dir: dir, Files: l.Files, Close: func() error { return os.RemoveAll(dir) }}, err
	}
	return NewArchiver(ArchiveOptions{Backup: o, Every: time.Millisecond, SnapshotEvery: time.Hour, Keep: keep})
}

// step is one turn of Run, without its snapshots.
func (a *Archiver) step() error {
	err := a.Upload(ctx)
	if errs.Is(err, errs.NotFound) {
		if err = a.begin(ctx); err == nil {
			err = a.Upload(ctx)
		}
	}
	return err
}

func tryRestore(t *testing.T, store Store, target Target) (*Result, string, error) {
	data := filepath.Join(t.TempDir(), "data")
	r, err := Restore(ctx, RestoreOptions{Store: store, Data: data, Target: target})
	return r, data, err
}

// flaky fails its nth next change, before or after making it, and every later one: the writer was killed there.
type flaky struct {
	Store
	left  atomic.Int64
	after bool
}

var errKilled = errs.New(errs.Unavailable, "killed")

func (f *flaky) change(do func() error) error {
	switch left := f.left.Add(-1); {
	case left >= 0:
		return do()
	case left == -1 && f.after:
		_ = do()
	}
	return errKilled
}

func (f *flaky) Put(ctx context.Context, name string, data []byte) error {
	return f.change(func() error { return f.Store.Put(ctx, name, data) })
}

func (f *flaky) Create(ctx context.Context, name string, data []byte) error {
	return f.change(func() error { return f.Store.Create(ctx, name, data) })
}

func (f *flaky) Delete(ctx context.Context, name string) error {
	return f.change(func() error { return f.Store.Delete(ctx, name) })
}

// Two leaders take turns, and are killed in uploads, snapshots and prunes. Every time and offset of the advertised range restores exactly.
func TestArchiveAtRandom(t *testing.T) {
	const keep = 60 * time.Second
	for seed := range testenv.Repeats(1, 2, 2) {
		rng := rand.New(rand.NewPCG(seed, 11))
		plain, _ := repository(t)
		store, s := &flaky{Store: plain}, startSource(t)
		a, b := s.fill(5)
		leaders := [2]*Archiver{s.archiver(store, keep), s.archiver(store, keep)}
		values := map[uint64]string{} // a property, by the append after which it was set
		for round := range 30 {
			s.more(a, b, rng.IntN(20))
			if rng.IntN(3) == 0 {
				values[s.End().Sequence] = fmt.Sprint(round)
				must(t, s.ChangeProperties(ctx, func(*log.Properties) (map[string][]byte, error) {
					return map[string][]byte{"p": []byte(fmt.Sprint(round))}, nil
				}))
			}
			s.clock.Advance(time.Millisecond)
			store.left.Store(1 << 30)
			leader := leaders[rng.IntN(2)]
			killed := rng.IntN(3) == 0
			if store.after = rng.IntN(2) == 0; killed {
				store.left.Store(rng.Int64N(14))
			}
			err := leader.step()
			if err == nil && rng.IntN(3) == 0 {
				s.append(b, 0, "not yet in a segment")
				err = leader.Snapshot(ctx)
			}
			if err != nil && !(killed && strings.Contains(err.Error(), "killed")) {
				t.Fatalf("seed %d, round %d: %v", seed, round, err)
			}
		}
		store.left.Store(1 << 30)
		last := s.archiver(store, keep)
		must(t, errors.Join(last.step(), last.Snapshot(ctx)))
		s.more(a, b, 4)
		must(t, last.step())
		checkRange(t, s, store, last.Status(), values)
		if from := last.Status().From; s.clock.Now().Sub(from) < keep || s.clock.Now().Sub(from) > 4*keep {
			t.Fatalf("the range begins at %v, now is %v", from, s.clock.Now())
		}
	}
}

func checkRange(t *testing.T, s *source, store Store, status ArchiveStatus, values map[uint64]string) {
	if r := verify(t, store, Sandbox); len(r.Faults) > 0 || r.Unused > 0 {
		t.Fatalf("%+v", r)
	}
	all, value := logtest.Entries(t, s, log.Position{}), ""
	if status.Position != s.End() || status.Until.Before(all[len(all)-1].Time) {
		t.Fatalf("%+v", status)
	}
	for i, e := range all {
		if v, ok := values[e.Position.Sequence]; ok {
			value = v
		}
		first := e.Batches[0]
		topic, _ := s.TopicByID(first.Partition.Topic)
		for _, target := range []Target{{Time: e.Time}, {Offsets: []TargetOffset{{topic.Name, first.Partition.Index, first.BaseOffset + int64(first.Records) - 1}}}} {
			if i < 3 || i%3 != 0 { // the topics were created at one time
				continue
			}
			r, err := Restore(ctx, RestoreOptions{Store: store, Data: filepath.Join(t.TempDir(), "data"), Target: target, DryRun: true})
			if err == nil && r.Position.Position != e.Position || err != nil && (!errs.Is(err, errs.NotFound) || !e.Time.Before(status.From)) {
				t.Fatalf("%v, append %v: %+v, %v", target, e.Position, r, err)
			}
		}
		if e.Time.Before(status.From) || i%29 != 0 && i != len(all)-1 {
			continue
		}
		_, data := restore(t, store, Target{Time: e.Time})
		same(t, data, all[:i+1])
		restored := openSource(t, data, s.clock.Now())
		if got := string(restored.History().Properties["p"]); got != value {
			t.Fatalf("at %v the property is %q, want %q", e.Position, got, value)
		}
		restored.stop()
	}
	_, _, err := tryRestore(t, store, Target{Time: all[4].Time})
	wantError(t, err, errs.NotFound, "the history in the repository begins at")
}

func TestRestorePoints(t *testing.T) {
	store, _ := repository(t)
	s := startSource(t)
	a, b := s.fill(3)
	times := logtest.CreateTopic(t, s.Broker, catalog.TimeTopic, 1, nil)
	archiver := s.archiver(store, 0)
	point := func(name string) log.Position {
		var batch record.Builder
		batch.Add(0, []byte(catalog.RestorePointKey+name), nil)
		data, err := batch.Build()
		must(t, err)
		got, err := log.Commit(ctx, s.Broker, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: times.ID}, Batch: data}}})
		must(t, err)
		s.more(a, b, 40)
		must(t, errors.Join(archiver.step(), archiver.Snapshot(ctx)))
		return got.Position
	}
	must(t, archiver.step())
	want := map[string]log.Position{}
	for _, name := range []string{"one", "twice", "two", "twice", "three"} {
		want[name] = point(name)
	}
	for name, at := range want {
		if r, _ := restore(t, store, Target{Point: name}); r.Position.Position != at || (name == "twice") != (len(r.Warnings) == 1) {
			t.Errorf("%s: %+v, want %v", name, r, at)
		}
	}
	_, _, err := tryRestore(t, store, Target{Point: "four"})
	wantError(t, err, errs.NotFound, `no restore point "four"`)
}

func TestDamagedArchive(t *testing.T) {
	for name, damage := range map[string]func(dir string, c *chain){
		"missing segment": func(dir string, _ *chain) { must(t, os.Remove(filepath.Join(dir, segmentObject("", 2)))) },
		"damaged segment": func(dir string, _ *chain) {
			path := filepath.Join(dir, segmentObject("", 3))
			mustWrite(t, path, flip(mustRead(t, path), 150))
		},
		"misplaced segment": func(dir string, _ *chain) {
			mustWrite(t, filepath.Join(dir, segmentObject("", 3)), mustRead(t, filepath.Join(dir, segmentObject("", 2))))
		},
		"missing block":  func(dir string, c *chain) { must(t, os.Remove(filepath.Join(dir, c.blocks[1].object()))) },
		"missing backup": func(dir string, c *chain) { must(t, os.Remove(filepath.Join(dir, c.base.object()))) },
	} {
		t.Run(name, func(t *testing.T) {
			store, dir := repository(t)
			s := startSource(t)
			a, b := s.fill(3)
			archiver := s.archiver(store, 0)
			must(t, archiver.step())
			for range 4 {
				s.more(a, b, 3)
				must(t, archiver.step())
			}
			damage(dir, archiver.mu.chain)
			if r, _, err := tryRestore(t, store, Target{Latest: true}); !errs.Is(err, errs.Corrupt) || len(verify(t, store, Quick).Faults) == 0 {
				t.Fatalf("%+v, %v", r, err)
			}
			if strings.HasSuffix(name, "segment") {
				r, err := Restore(ctx, RestoreOptions{Store: store, Target: Target{Latest: true}, AllowIncomplete: true, DryRun: true, Data: t.TempDir()})
				if err != nil || !r.Incomplete || len(r.Warnings) == 0 {
					t.Fatalf("what is left: %+v, %v", r, err)
				}
			}
			// The next snapshot finds the damage, and the archive begins again.
			s.append(b, 0, "x")
			if err := archiver.Snapshot(ctx); !errs.Is(err, errs.Corrupt) {
				t.Fatal(err)
			}
			must(t, archiver.step())
			s.more(a, b, 3)
			must(t, archiver.step())
			_, data := restore(t, store, Target{Latest: true})
			if same(t, data, logtest.Entries(t, s, log.Position{})); archiver.Status().Restarted.IsZero() {
				t.Error("the status does not say that the archive has begun again")
			}
		})
	}
}

func TestTwoServersOnOneArchive(t *testing.T) {
	store, _ := repository(t)
	s := startSource(t)
	a, b := s.fill(5)
	must(t, s.archiver(store, 0).step())
	s.stop()
	copied := t.TempDir()
	must(t, os.CopyFS(copied, os.DirFS(filepath.Dir(s.dir))))
	s, twin := openSource(t, filepath.Dir(s.dir), s.clock.Now()), openSource(t, copied, s.clock.Now().Add(time.Millisecond))
	first, second := s.archiver(store, time.Hour), twin.archiver(store, 0)
	must(t, errors.Join(first.step(), second.step()))
	s.more(a, b, 2)
	must(t, first.step())
	for range 3 { // behind, level and ahead
		twin.append(b, 0, "other")
		wantError(t, second.step(), errs.Conflict, "another server writes it")
	}
	wantError(t, second.Snapshot(ctx), errs.Conflict, "another server writes it")
	stranger := startSource(t)
	stranger.fill(1)
	foreign := stranger.archiver(store, 0)
	foreign.o.Backup.ClusterID = "other"
	wantError(t, foreign.step(), errs.Conflict, "holds backups of cluster")
	_, data := restore(t, store, Target{Latest: true})
	same(t, data, logtest.Entries(t, s, log.Position{}))

	// A restored copy continues the repository on a timeline of its own.
	next := openSource(t, data, s.clock.Now().Add(time.Minute))
	next.more(a, b, 2)
	third := next.archiver(store, time.Hour)
	must(t, third.step())
	next.clock.Advance(2 * runningArchive)
	next.more(a, b, 2)
	must(t, errors.Join(third.step(), third.Snapshot(ctx)))
	_, data = restore(t, store, Target{Latest: true})
	same(t, data, logtest.Entries(t, next, log.Position{}))
	if objects, err := store.List(ctx, archiveFolder+firstTimeline+"/"); err != nil || len(objects) > 0 || len(verify(t, store, Full).Faults) > 0 {
		t.Fatal("the ended timeline was not pruned:", objects, err)
	}
}

func TestArchiveGap(t *testing.T) {
	store, _ := repository(t)
	s := startSource(t)
	a, b := s.fill(5)
	archiver := s.archiver(store, 0)
	must(t, archiver.step())
	s.more(a, b, 6)
	inside := s.clock.Now()
	s.append(a, 0, "x")
	must(t, s.Release(ctx, store.URL()))
	_, err := s.DeleteRecords(ctx, log.Partition{Topic: b.ID}, -1)
	must(t, errors.Join(err, s.Checkpoint(ctx)))
	s.stop() // so that the appends are not in memory
	s = openSource(t, filepath.Dir(s.dir), s.clock.Now())
	archiver = s.archiver(store, 0)
	must(t, archiver.step())
	if status := archiver.Status(); status.Gap.IsZero() || !status.Until.Before(inside) || !archiver.snapshotDue() {
		t.Fatalf("%+v", status)
	}
	must(t, archiver.Snapshot(ctx))
	s.more(a, b, 3)
	must(t, archiver.step())
	_, _, err = tryRestore(t, store, Target{Time: inside})
	wantError(t, err, errs.NotFound, "records of b had expired")
	if r, _ := restore(t, store, Target{Latest: true}); r.Position.Position != s.End() || archiver.snapshotDue() || !archiver.Status().From.After(inside) {
		t.Fatalf("%+v, %+v", r, archiver.Status())
	}
}

// A history is cut at its beginning and grows at its end, also by entries with equal stamps.
func TestSegmentsRebuildTheHistory(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var h log.History
	var state LinkState
	for i := range 2000 {
		for range rng.IntN(3) {
			h.Moves = append(h.Moves, log.StartMove{Stamp: log.Stamp{After: uint64(i / 3), Time: epochStart}, Start: rng.Int64()})
		}
		if len(h.Moves) > 20 {
			h.Moves = h.Moves[len(h.Moves)-20:]
		}
		var s segment
		s.describe(&state, nil, h)
		must(t, s.apply(&state))
		if !slices.EqualFunc(state.History.Moves, h.Moves, func(a, b log.StartMove) bool { return reflect.DeepEqual(a, b) }) {
			t.Fatalf("step %d: %v, want %v", i, state.History.Moves, h.Moves)
		}
	}
}

func FuzzSegment(f *testing.F) {
	f.Add([]byte(`{"number":1,"to":"0/0","kept_moves":1,"history":{}}`))
	// Any contents with a right checksum are added or refused.
	f.Fuzz(func(t *testing.T, body []byte) {
		c := &chain{base: &Manifest{}}
		if err := c.add(fmt.Appendf(nil, `{"format":4,"sha256":%q,"manifest":%s}`, hexSum(body), body)); err == nil && c.Number != 1 {
			t.Fatal(c.Number)
		}
	})
}

// The golden archive is encrypted. It was rekeyed while its archiver ran.
func TestGoldenArchive(t *testing.T) {
	const dir = "testdata/v4"
	write := func(dir string) {
		raw, s := NewDirectory(vfs.Default, dir), startSource(t)
		a, b := s.fill(3)
		archiver := s.archiver(raw, 0)
		archiver.o.Backup.Key = testKey(1)
		must(t, archiver.step())
		store, err := Unlock(ctx, raw, testKey(1), false)
		must(t, errors.Join(err, Rekey(ctx, store, testKey(2))))
		for i := range 3 {
			s.more(a, b, 3)
			if must(t, archiver.step()); i == 1 {
				must(t, archiver.Snapshot(ctx))
			}
		}
		must(t, errors.Join(os.Remove(filepath.Join(dir, lockName)), os.RemoveAll(filepath.Join(dir, unfinishedFolder))))
	}
	if *rewrite {
		must(t, os.RemoveAll(dir))
		write(dir)
	}
	fresh := t.TempDir()
	write(fresh)
	for _, dir := range []string{dir, fresh} {
		store, err := Unlock(ctx, NewDirectory(vfs.Default, dir), testKey(2), false)
		must(t, err)
		if r := verify(t, store, Sandbox); len(r.Faults) > 0 || r.Backups != 2 || r.Position.Sequence != 14 {
			t.Fatalf("%s: %+v", dir, r)
		}
		if r, _ := restore(t, store, Target{Time: epochStart.Add(5 * time.Second)}); r.Position.Sequence != 7 {
			t.Fatalf("%s: %+v", dir, r)
		}
	}
}

// An idle log costs few segments, and still the range reaches nearly to the present.
func TestIdleArchive(t *testing.T) {
	store, _ := repository(t)
	s := startSource(t)
	s.fill(1)
	archiver, began := s.archiver(store, 0), s.clock.Now()
	must(t, archiver.step())
	for range 120 {
		s.clock.Advance(5 * time.Second)
		must(t, archiver.step())
		now, status := s.clock.Now(), archiver.Status()
		if late := now.Sub(status.Until); late > min(now.Sub(began)/4, idleSegment) || status.Lag != 0 {
			t.Fatalf("after %v the archive is %v behind: %+v", now.Sub(began), late, status)
		}
	}
	if n := archiver.mu.chain.Number; n > 25 {
		t.Errorf("%d segments", n)
	}
}

func TestASnapshotFromTheFutureDelaysNoOther(t *testing.T) {
	store, _ := repository(t)
	s := startSource(t)
	s.fill(3)
	archiver, wrong := s.archiver(store, 0), clock.NewManual(s.clock.Now().Add(30*24*time.Hour))
	archiver.o.Backup.Clock = wrong
	if err := archiver.step(); err != nil || archiver.snapshotDue() {
		t.Fatalf("after the first snapshot: %v, due %v", err, archiver.snapshotDue())
	}
	if wrong.Advance(-30 * 24 * time.Hour); archiver.snapshotDue() {
		t.Fatal("a snapshot is due at once")
	}
	if wrong.Advance(time.Hour); !archiver.snapshotDue() {
		t.Fatal("no snapshot is due an hour after the clock was corrected")
	}
	if err := errors.Join(archiver.Snapshot(ctx), archiver.step()); err != nil || archiver.snapshotDue() {
		t.Errorf("after the second snapshot: %v, due %v", err, archiver.snapshotDue())
	}
}

func TestDroppedTopicsLeaveWithTheArchivesWindow(t *testing.T) {
	store, _ := repository(t)
	s := startSource(t)
	a, b := s.fill(5)
	archiver := s.archiver(store, time.Hour)
	must(t, archiver.step())
	s.more(a, b, 5)
	alive := Target{Time: s.clock.Now()}
	s.clock.Advance(time.Second)
	define := func(r log.TopicRecord) {
		_, err := log.Commit(ctx, s, log.Append{Batches: []log.PartitionBatch{logtest.Catalog(t, r)}})
		must(t, errors.Join(err, archiver.step()))
	}
	define(log.TopicRecord{ID: a.ID.String(), Name: "a", Dropped: true})
	records := countRecords(archiver.mu.chain.Topics)
	churn := func(pause time.Duration) {
		for range 8 {
			id := fmt.Sprintf("%032x", records)
			define(log.TopicRecord{ID: id, Name: "passing", Partitions: 1})
			define(log.TopicRecord{ID: id, Name: "passing", Dropped: true})
			records += 2
			s.clock.Advance(pause)
			must(t, errors.Join(archiver.Snapshot(ctx), archiver.step(), archiver.Prune(ctx), archiver.step()))
		}
	}
	churn(time.Second)
	r, _ := restore(t, store, alive)
	if !slices.ContainsFunc(r.Topics, func(one Topic) bool { return one.Name == "a" && one.Dropped == nil }) {
		t.Errorf("a restore to before the drop has %+v", r.Topics)
	}
	churn(time.Hour)
	if topics := archiver.mu.chain.Topics; len(topics) > 8 || countRecords(topics) != records {
		t.Errorf("%d records, want %d, in %+v", countRecords(topics), records, topics)
	}
	if r, _ := restore(t, store, Target{Latest: true}); r.Position.Position != s.End() {
		t.Errorf("a restore ends at %v, want %v", r.Position, s.End())
	}
}
