package lsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// disk is a file system in memory on which some operations fail while broken is set.
type disk struct {
	vfs.FS
	broken   atomic.Bool
	refusals atomic.Int64
}

func newDisk(cause error, fails func(errorfs.Op) bool) *disk {
	d := &disk{}
	d.FS = vfs.WithErrors(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if !d.broken.Load() || !fails(op) {
			return nil
		}
		d.refusals.Add(1)
		return &fs.PathError{Op: "write", Path: op.Path, Err: cause}
	}))
	return d
}

func writesTo(part string) func(errorfs.Op) bool {
	return func(op errorfs.Op) bool {
		return (op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWrite) && strings.Contains(op.Path, part)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func key(i int) []byte { return fmt.Appendf(nil, "%08d", i) }

// A Map on a full disk returns an error instead of blocking, loses nothing, and goes on when there is space.
func TestMapOnAFullDisk(t *testing.T) {
	cases := map[string]func(errorfs.Op) bool{"all files": writesTo(""), "tables": writesTo(".sst"), "manifest": writesTo("MANIFEST"),
		"runs, all files": writesTo(""), "runs, manifest": writesTo("MANIFEST")}
	for name, fails := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDisk(syscall.ENOSPC, fails)
			open := OpenMap
			if strings.HasPrefix(name, "runs") {
				open = openRuns
			}
			m, err := open(d, "map", 0)
			must(t, err)
			defer func() { must(t, m.Close()) }()
			d.broken.Store(true)
			value, written := bytes.Repeat([]byte("v"), 1000), 0
			for ; err == nil && written < 10_000; written++ {
				err = m.Put(key(written), value)
			}
			if !vfs.Scarce(err) || !errs.Is(err, errs.Unavailable) {
				t.Fatalf("after %d keys: %v", written, err)
			}
			d.broken.Store(false)
			must(t, m.Checkpoint("copy"))
			for i := range written {
				if got, err := m.Get(key(i)); err != nil || !bytes.Equal(got, value) {
					t.Fatalf("key %d of %d has %d bytes: %v", i, written, len(got), err)
				}
			}
		})
	}
}

// A failed sync of the MANIFEST is fatal to Pebble. A disposable store must then fail, and not seem to take writes.
func TestMapAfterAFatalError(t *testing.T) {
	t.Parallel()
	d := newDisk(syscall.EIO, func(op errorfs.Op) bool {
		return op.Kind == errorfs.OpFileSync && strings.Contains(op.Path, "MANIFEST")
	})
	m, err := OpenMap(d, "map", 0)
	must(t, err)
	must(t, m.Put(key(1), nil))
	d.broken.Store(true)
	if err := m.Checkpoint("copy"); !errs.Is(err, errs.Unavailable) {
		t.Fatalf("the checkpoint returns %v", err)
	}
	d.broken.Store(false)
	if err := errors.Join(m.Put(key(2), nil), m.Commit()); err == nil || !strings.Contains(err.Error(), "MANIFEST") {
		t.Errorf("a later write returns %v", err)
	}
	_ = m.Close() // it must return
}

func TestMapResumesOnAFullDisk(t *testing.T) {
	t.Parallel()
	for _, full := range []string{"MANIFEST", ".log", ".dbtmp", "marker", ""} {
		d := newDisk(syscall.ENOSPC, writesTo(full))
		m, err := OpenMap(d, "map", 0)
		must(t, err)
		must(t, errors.Join(m.Put(key(1), []byte("kept")), m.Commit(), m.Suspend()))
		d.broken.Store(true)
		resumed := make(chan error)
		go func() { resumed <- m.Resume() }()
		select {
		case err = <-resumed:
		case <-time.After(30 * time.Second):
			t.Fatalf("without space for %q, Resume has made %d attempts and not returned", full, d.refusals.Load())
		}
		if err != nil && !vfs.Scarce(err) {
			t.Errorf("without space for %q, Resume returns %v", full, err)
		}
		d.broken.Store(false)
		must(t, m.Resume())
		must(t, errors.Join(m.Put(key(2), nil), m.Commit(), m.Suspend(), m.Resume()))
		if value, err := m.Get(key(1)); string(value) != "kept" {
			t.Errorf("after a lack of space for %q, the Map has %q: %v", full, value, err)
		}
		must(t, m.Close())
	}
}

// While flushes fail, Pebble pauses between its attempts without holding the mutex that snapshots need.
func TestFailingFlushesBlockNoSnapshot(t *testing.T) {
	t.Parallel()
	d := newDisk(syscall.ENOSPC, writesTo(".sst"))
	var warnings atomic.Int32
	db, err := Open("db", Options{Pebble: &pebble.Options{FS: d}, Warn: func(error) { warnings.Add(1) }})
	must(t, err)
	defer func() { must(t, db.Close()) }()
	must(t, db.Set(key(1), nil, pebble.NoSync))
	d.broken.Store(true)
	began := time.Now()
	must(t, db.StartFlush())
	snapshots := 0
	for ; d.refusals.Load() < flushAttempts; snapshots++ {
		must(t, db.NewSnapshot().Close())
	}
	// A pause under the mutex lets about one snapshot through for each attempt.
	if snapshots < 100*flushAttempts {
		t.Errorf("only %d snapshots were opened during %d attempts", snapshots, flushAttempts)
	}
	if took := time.Since(began); took < (flushAttempts-2)*retryPause {
		t.Errorf("%d attempts took only %v", flushAttempts, took)
	}
	if !vfs.Scarce(db.Err()) || warnings.Load() != 1 {
		t.Errorf("the error is %v, after %d warnings", db.Err(), warnings.Load())
	}
	d.broken.Store(false)
	must(t, db.Flush())
	must(t, db.Err())
}

// Stores of released versions have this format, and members of those versions read no other.
// Pebble holds its mutex while it reports a failed flush, and has released it since the flush has ended.
func TestFailedFlushDoesNotPauseAfterAnotherJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, began := &DB{}, time.Now()
		full := errors.New("no space for the flush")
		db.endJob(full, true)
		db.endJob(nil, false)
		db.endJob(errors.New("no space for the compaction"), false)
		db.failedInBackground(full)
		if paused := time.Since(began); paused != 0 {
			t.Errorf("the report of a flush has paused for %v", paused)
		}
		db.failedInBackground(errors.New("no descriptor for the statistics"))
		if paused := time.Since(began); paused != retryPause {
			t.Errorf("the report of other work has paused for %v", paused)
		}
	})
}

func TestFormat(t *testing.T) {
	db, err := Open("db", Options{Pebble: &pebble.Options{FS: vfs.NewMem()}})
	must(t, err)
	if got := db.FormatMajorVersion(); got != 24 {
		t.Errorf("the format is %d", got)
	}
	must(t, db.Close())
}

// Random writes give the contents of a Go map, also after a checkpoint was opened.
func TestMapAgainstAModel(t *testing.T) {
	t.Parallel()
	files, random, model := vfs.NewMem(), rand.New(rand.NewPCG(1, 2)), map[string]string{}
	m, err := OpenMap(files, "map", 0)
	must(t, err)
	for round := range 4 {
		for range 3000 {
			k := key(random.IntN(2000))
			if random.IntN(4) == 0 {
				must(t, m.Delete(k))
				delete(model, string(k))
				continue
			}
			model[string(k)] = strings.Repeat("v", random.IntN(3)*200) // some values are empty
			must(t, m.Put(k, []byte(model[string(k)])))
		}
		checkpoint := fmt.Sprint("checkpoint", round)
		must(t, m.Checkpoint(checkpoint))
		must(t, m.Close())
		extents, err := vfs.Walk(files, checkpoint)
		must(t, err)
		var paths []string
		for _, e := range extents {
			paths = append(paths, e.Path)
		}
		m, err = OpenMap(files, "map", 0, paths...)
		must(t, err)
		expectContents(t, m, model)
	}
	must(t, m.Close())
}

func expectContents(t *testing.T, m *Map, model map[string]string) {
	t.Helper()
	for i := range 2000 {
		want, exists := model[string(key(i))]
		if got, err := m.Get(key(i)); err != nil || (got != nil) != exists || string(got) != want {
			t.Fatalf("key %d has %q (%v), want %q (%v)", i, got, err, want, exists)
		}
	}
	const prefix = "00000" // of the keys below 1000
	want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(k string) bool { return !strings.HasPrefix(k, prefix) })
	var scanned, reversed, stepped []string
	must(t, m.Scan([][2][]byte{{key(0), key(500)}, {key(500), key(1000)}}, func(_ int, k, _ []byte) bool {
		scanned = append(scanned, string(k))
		return true
	}))
	must(t, m.Range(key(0), key(1000), true, func(k, _ []byte) bool {
		reversed = append(reversed, string(k))
		return true
	}))
	slices.Reverse(reversed)
	next, done := m.Cursor([]byte(prefix))
	defer done()
	for k, _, err := next(); err != io.EOF; k, _, err = next() {
		must(t, err)
		stepped = append(stepped, prefix+string(k))
	}
	for name, got := range map[string][]string{"Scan": scanned, "Range": reversed, "Cursor": stepped} {
		if !slices.Equal(got, want) {
			t.Errorf("%s returns %d keys, want %d", name, len(got), len(want))
		}
	}
}

// Each start writes a new manifest.
func TestPowerCutDuringAStart(t *testing.T) {
	mem := vfs.NewMem()
	open := func(fs vfs.FS) *DB {
		db, err := Open("/", Options{Pebble: &pebble.Options{FS: fs}})
		must(t, err)
		return db
	}
	db := open(mem)
	must(t, errors.Join(db.Set(key(1), nil, pebble.NoSync), db.DB.Flush(), db.Close()))
	var cuts []vfs.FS
	db = open(vfs.WithErrors(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		for seed := uint64(0); seed < 20 && op.Kind == errorfs.OpFileSync && op.Path == "/"; seed++ {
			cuts = append(cuts, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(seed, 0))}))
		}
		return nil
	})))
	must(t, db.Close())
	for _, cut := range cuts {
		db := open(cut)
		_, value, err := db.Get(key(1))
		must(t, err)
		must(t, errors.Join(value.Close(), db.Close()))
	}
}

// A flush that waits for space in the manifest holds the lock that a checkpoint needs.
func TestCheckpointGivesUpOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(syscall.ENOSPC, writesTo("db/MANIFEST"))
		db, err := Open("db", Options{Pebble: &pebble.Options{FS: d}})
		must(t, err)
		defer func() { must(t, db.Close()) }()
		must(t, db.Set(key(1), nil, pebble.NoSync))
		d.broken.Store(true)
		defer time.AfterFunc(time.Minute, func() { d.broken.Store(false) }).Stop()
		must(t, db.StartFlush())
		synctest.Wait()
		for _, dir := range []string{"first", "second"} {
			if err := db.Checkpoint(dir); !vfs.Scarce(err) {
				t.Errorf("the checkpoint ends with %v", err)
			}
		}
		d.broken.Store(false)
		must(t, db.Checkpoint("third"))
		if _, err := d.Stat("first"); err == nil {
			t.Error("the abandoned checkpoint has stayed")
		}
	})
}

// A view tries again and again to open its store on a full disk.
func TestFailedOpenLeavesNoGoroutine(t *testing.T) {
	d := newDisk(syscall.ENOSPC, writesTo(".dbtmp"))
	d.broken.Store(true)
	const tries = 20
	before := runtime.NumGoroutine()
	for range tries {
		if _, err := OpenMap(d, "map", 0); !vfs.Scarce(err) {
			t.Fatal(err)
		}
	}
	if left := runtime.NumGoroutine() - before; left >= tries {
		t.Errorf("%d goroutines are left", left)
	}
}
