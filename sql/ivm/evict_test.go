package ivm

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/state"
	"github.com/miracledb/miracledb/sql/exec"
)

// evicting gives programs a store, and evicts their state at random. A nil one does nothing.
type evicting struct {
	t      *testing.T
	rng    *rand.Rand
	fs     vfs.FS
	stores map[*Program]*lsm.Map
}

func newEvicting(t *testing.T, seed uint64) *evicting {
	e := &evicting{t, rand.New(rand.NewPCG(seed, 3)), vfs.NewMem(), map[*Program]*lsm.Map{}}
	t.Cleanup(func() {
		for p := range e.stores {
			e.close(p)
		}
	})
	return e
}

func (e *evicting) must(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

var storeLayout = lsm.Layout{Section: state.PartPrefix, Group: state.GroupPrefix}

// use lets a program evict. Some evict after every operator's step, and in some most groups count as large.
func (e *evicting) use(p *Program, files ...string) {
	if e == nil {
		return
	}
	d := circuit.Disk{Always: e.rng.IntN(2) == 0, Large: []limit.Bytes{40, limit.MiB, limit.MiB}[e.rng.IntN(3)]}
	space, err := spill.Open(spill.Options{FS: vfs.NewMem(), Dir: "spill"})
	e.must(err)
	d.NewTally = func() circuit.Tally { return space.NewTally() }
	d.LargeGroup = []limit.Bytes{1, 200, 800, limit.MiB}[e.rng.IntN(4)]
	p.UseSpill(func() exec.Spill { return exec.Spill{Space: space, From: d.LargeGroup} })
	d.Open = func() (_ state.Backing, err error) {
		if e.stores[p] == nil {
			cache := lsm.NewCache(lsm.CacheSizes{Blocks: limit.MiB, Filter: 64}, storeLayout)
			defer cache.Close()
			e.stores[p], err = cache.OpenMap(e.fs, fmt.Sprint("store", e.rng.Int()), 0, files...)
		}
		return e.stores[p], err
	}
	e.must(p.UseDisk(d, len(files) > 0))
}

func (e *evicting) sometimes(p *Program) {
	if e != nil && e.rng.IntN(2) == 0 {
		e.must(p.Evict())
	}
}

// restored gives a program that has read the checkpoint of old the checkpoint of its store.
func (e *evicting) restored(p, old *Program) {
	if e == nil || e.stores[old] == nil {
		return
	}
	dir := fmt.Sprint("checkpoint", e.rng.Int())
	e.must(e.stores[old].Checkpoint(dir))
	e.close(old)
	files, err := e.fs.List(dir)
	e.must(err)
	for i := range files {
		files[i] = e.fs.PathJoin(dir, files[i])
	}
	e.use(p, files...)
}

func (e *evicting) close(p *Program) {
	if e != nil && e.stores[p] != nil {
		e.must(e.stores[p].Close())
		delete(e.stores, p)
	}
}
