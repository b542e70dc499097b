package broker

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/aborted"
	"github.com/miracledb/miracledb/log/logtest"
)

// abortedFile is the file of aborted transactions of a partition whose first marker is at an offset.
func abortedFile(b *Broker, p log.Partition, first int64) string {
	return b.opts.FS.PathJoin(b.opts.segments(b.dirs, p).Dir, fmt.Sprintf("%020d.aborted", first))
}

// Whatever happens to a file of aborted transactions is found by Check, is told once to the operator, and to no reader: he gets what the
// records say. After that it is repaired on the disk too.
func TestAbortedDamage(t *testing.T) {
	for name, damage := range map[string]func(t *testing.T, name string){
		"a slot":    func(t *testing.T, name string) { edit(t, name, func(data []byte) { data[5*aborted.SlotSize+9] ^= 1 }) },
		"a header":  func(t *testing.T, name string) { edit(t, name, func(data []byte) { data[3] ^= 1 }) },
		"a missing": func(t *testing.T, name string) { os.Remove(name) },
		"a cut one": func(t *testing.T, name string) { os.Truncate(name, 9*aborted.SlotSize+3) },
	} {
		t.Run(name, func(t *testing.T) {
			opts := small(vfs.Default, t.TempDir())
			opts.slotsPerFile = 16
			var told []error
			opts.Repaired = func(topic string, partition int32, damage error) { told = append(told, damage) }
			b, stop := start(t, opts)
			p := log.Partition{Topic: logtest.CreateTopic(t, b, "a", 1, nil).ID}
			want, err := abortMany(b, p, 40, "aborted")
			if err != nil {
				t.Fatal(err)
			}
			if err := stop(); err != nil {
				t.Fatal(err)
			}
			file := abortedFile(b, p, 33)
			damage(t, file)
			if faults := check(t, opts); len(faults) != 1 || !errs.Is(faults[0], errs.Corrupt) || !strings.Contains(faults[0].Error(), file) {
				t.Fatalf("found by Check: %v", faults)
			}
			for i := range 3 {
				b, stop = start(t, opts)
				if got := checkAborted(t, b, p); !reflect.DeepEqual(got, want) {
					t.Fatalf("%d are told of, want %d", len(got), len(want))
				}
				if len(told) != 1 || !errs.Is(told[0], errs.Corrupt) {
					t.Fatalf("told at start %d: %v", i, told)
				}
				more, err := abortMany(b, p, 3, "aborted")
				if err != nil {
					t.Fatal(err)
				}
				want = append(want, more...)
				if err := stop(); err != nil {
					t.Fatal(err)
				}
				if faults := check(t, opts); len(faults) > 0 {
					t.Fatal(faults)
				}
			}
		})
	}
}

// Files are damaged again and again under load: nobody who asks meanwhile is told too little.
func TestAbortedDamageUnderLoad(t *testing.T) {
	opts := small(vfs.Default, t.TempDir())
	opts.slotsPerFile = 16
	repaired := 0
	opts.Repaired = func(string, int32, error) { repaired++ }
	b, finish := start(t, opts)
	p := log.Partition{Topic: logtest.CreateTopic(t, b, "a", 1, nil).ID}
	var mu sync.Mutex
	var acked []log.AbortedTxn
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		abortLoad(b, p, rand.New(rand.NewPCG(1, 1)), 1<<30, stop, func(txns []log.AbortedTxn) {
			mu.Lock()
			defer mu.Unlock()
			acked = append(acked, txns...)
		})
	})
	for range 2 {
		running.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				mu.Lock()
				want := slices.Clone(acked)
				mu.Unlock()
				bounds, _ := b.Bounds(p)
				got := listed(t, b, p, bounds.Start)
				after, _ := b.Bounds(p)
				for _, one := range want {
					if one.Last >= after.Start && !slices.Contains(got, one) {
						t.Errorf("%+v is not told of", one)
						return
					}
				}
			}
		})
	}
	rng := rand.New(rand.NewPCG(2, 2))
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); time.Sleep(3 * time.Millisecond) {
		files, err := filepath.Glob(filepath.Join(b.opts.segments(b.dirs, p).Dir, "*.aborted"))
		if err != nil || len(files) == 0 {
			continue
		}
		if f, err := os.OpenFile(files[rng.IntN(len(files))], os.O_WRONLY, 0); err == nil {
			f.WriteAt([]byte{byte(rng.Uint32())}, rng.Int64N(17*aborted.SlotSize))
			f.Close()
		}
	}
	close(stop)
	running.Wait()
	checkAborted(t, b, p)
	if err := finish(); err != nil {
		t.Fatal(err)
	}
	t.Logf("repaired %d times, %d transactions", repaired, len(acked))
	if repaired < 3 {
		t.Fatalf("repaired %d times", repaired)
	}
}
