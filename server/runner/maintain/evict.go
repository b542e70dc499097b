package maintain

import (
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/state"
)

// The sizes that govern eviction. A share of N stands for 1/N of the views' memory pool.
const (
	// leastShare is the smallest state that is worth evicting. It exceeds storeShare, the memory that the view's store
	// on disk needs, so that an eviction frees memory.
	leastShare = 16
	storeShare = 32
	// largeShare is the size from which a group stays in memory.
	largeShare = 256
	// maxStoreMemory bounds the memtables and the cache of one view's store.
	maxStoreMemory = 128 * limit.MiB
)

func (o *options) storeMemory() limit.Bytes { return min(o.Memory.Limit()/storeShare, maxStoreMemory) }

// useDisk allows the view's circuit to evict state to disk. files are the files of evicted state in the checkpoint that
// is being loaded, if any.
func (v *view) useDisk(files ...string) error {
	o, pool := v.o, v.o.Memory.Limit()
	d := circuit.Disk{Least: pool / leastShare, Large: pool / largeShare, Evicting: func() func() { return v.watched.pause() }}
	d.NewTally = func() circuit.Tally { return o.Tally() }
	if o.EvictAlways {
		d.Least, d.Always = 0, true
	}
	d.Open = func() (_ state.Backing, err error) {
		if v.store == nil {
			v.store, err = lsm.OpenMap(o.FS, o.ScratchDir(), o.storeMemory(), files...)
		}
		return v.store, err
	}
	v.program.SetSizes(o.circuitSizes())
	return v.program.UseDisk(d, len(files) > 0)
}

// closeStore deletes the state that the view has evicted.
func (v *view) closeStore() {
	if v.store != nil {
		_ = v.store.Close() // the next start removes any files that remain
		v.store = nil
	}
}

// memory returns the memory of the view's state, including that of its store on disk.
func (v *view) memory() limit.Bytes {
	if v.store == nil {
		return v.program.Memory()
	}
	return v.program.Memory() + v.o.storeMemory()
}

func (v *view) evictable() limit.Bytes {
	if !v.isRunning() || v.beside {
		return 0
	}
	return v.program.Evictable()
}

func (v *view) evict() error {
	v.edition++
	err := v.program.Evict()
	if err == nil {
		v.account.SetState(v.memory())
	}
	return err
}
