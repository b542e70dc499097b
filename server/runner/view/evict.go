package view

import (
	"cmp"
	"errors"
	"sync"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/state"
)

// When the views' memory runs short, a view evicts the state of its circuit to a store of its own, which is a Pebble database (lsm.Map). A
// view that is idle can also be suspended, which closes that store until its next step. The stores of all views share one cache.

// The sizes that govern eviction. A share of N stands for 1/N of the views' memory pool.
const (
	// minEvictionShare is the smallest state that is worth evicting. It exceeds storeShare, the memory that the view's store
	// on disk needs, so that an eviction frees memory. A smaller state moves only when its store is suspended too.
	minEvictionShare = 16
	storeShare       = 32
	// largeShare is the size from which the state of one key is read in parts.
	largeShare = 256
	// cacheShare and filterShare are the sizes of the cache and of the filter of keys that the stores share.
	cacheShare  = 8
	filterShare = 10
	// maxStoreMemory bounds the memtables of one view's store.
	maxStoreMemory = 128 * limit.MiB
	maxStoreCache  = 4 * limit.GiB
	maxStoreFilter = limit.GiB
	// minSuspendBytes is the smallest state that is worth the files of a store, even if that store is then suspended and takes no memory.
	minSuspendBytes = 64 * limit.KiB
)

func (o *Env) storeMemory() limit.Bytes { return min(o.Memory.Limit()/storeShare, maxStoreMemory) }

// storeCache is the cache of the views' stores. It takes memory only while some view has a store.
type storeCache struct {
	mu      sync.Mutex
	cache   *lsm.Cache
	users   int
	account limit.Account
}

// openStore opens a store of evicted state, which begins with the files of a checkpoint.
func (o *Env) openStore(files []string) (*lsm.Map, error) {
	c := &o.storeCache
	c.mu.Lock()
	if c.users == 0 {
		blocks := min(o.Memory.Limit()/cacheShare, maxStoreCache)
		filter := min(o.Memory.Limit()/filterShare, maxStoreFilter)
		c.cache = lsm.NewCache(lsm.CacheSizes{Blocks: blocks, Filter: filter}, lsm.Layout{Section: state.PartPrefix, Group: state.GroupPrefix})
		c.account.Pool = o.Memory
		c.account.SetState(blocks + filter)
	}
	c.users++
	cache := c.cache
	c.mu.Unlock()
	store, err := cache.OpenMap(o.FS, o.ScratchDir(), o.storeMemory(), files...)
	if err != nil {
		c.release()
	}
	return store, err
}

func (c *storeCache) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users--
	if c.users == 0 {
		c.cache.Close()
		c.cache = nil
		c.account.Close()
	}
}

// size is the memory that the cache takes of the pool.
func (c *storeCache) size() limit.Bytes {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.account.State()
}

// useDisk allows the view's circuit to evict state to disk.
func (v *view) useDisk() error {
	v.program.SetSizes(v.o.circuitSizes())
	v.program.UseSpill(v.spillTerms)
	return v.program.UseDisk(v.newDisk(nil), false)
}

// newDisk returns the place of the view's evicted state, which begins with the files of a checkpoint.
func (v *view) newDisk(files []string) circuit.Disk {
	o, pool := v.o, v.o.Memory.Limit()
	d := circuit.Disk{Least: pool / minEvictionShare, Large: pool / largeShare, Evicting: func() func() { return v.watchedStep.Pause() }}
	d.NewTally = func() circuit.Tally { return v.temporarySpace().NewTally() }
	d.LargeGroup = o.circuitPiece()
	if o.EvictAlways {
		d.Least, d.Large, d.Always = 0, cmp.Or(o.Sizes.Piece, d.Large), true
	}
	d.Open = func() (state.Backing, error) {
		err := v.awaitSpace(func() (err error) {
			if v.store == nil {
				v.store, err = o.openStore(files)
			}
			return err
		})
		return retryingStore{v.store, v}, err
	}
	return d
}

// awaitSpace repeats a write while the disk is full. A backfill fails its statement instead, and a view that is being dropped gives up.
func (v *view) awaitSpace(write func() error) error {
	defer v.watchedStep.Pause()()
	again := func(err error) bool { return vfs.Scarce(err) && v.role == serving && !v.o.Watch.MayGiveUp(v.rel) }
	return v.o.RetryWhile(v.o.Stopping, again, write)
}

// retryingStore is the state.Backing of a view. It resumes a suspended store, and waits while the disk is full.
type retryingStore struct {
	store *lsm.Map
	v     *view
}

// errSuspended fails a read of a suspended store when the caller must not wait for the disk. A circuit that is asked whether it has work
// then assumes that it has, and the step that follows reopens the store.
var errSuspended = errors.New("the store is suspended")

func (s retryingStore) resume() error {
	switch {
	case !s.store.IsSuspended():
		return nil
	case s.v.mustNotWait:
		return errSuspended
	}
	return s.v.awaitSpace(s.store.Resume)
}

// write resumes the store and calls do. A write that meets a full disk stays in the Map's batch, so only the commit is repeated.
func (s retryingStore) write(do func() error) error {
	if err := s.resume(); err != nil {
		return err
	}
	if err := do(); err == nil || !vfs.Scarce(err) {
		return err
	}
	return s.v.awaitSpace(s.store.Commit)
}

func (s retryingStore) Put(key, value []byte) error {
	return s.write(func() error { return s.store.Put(key, value) })
}

func (s retryingStore) Delete(key []byte) error {
	return s.write(func() error { return s.store.Delete(key) })
}

func (s retryingStore) DeleteRange(from, to []byte) error {
	return s.write(func() error { return s.store.DeleteRange(from, to) })
}

func (s retryingStore) Add(key []byte, a, b int64) error {
	return s.write(func() error { return s.store.Add(key, a, b) })
}

func (s retryingStore) Commit() error { return s.write(s.store.Commit) }

func (s retryingStore) Get(key []byte) ([]byte, error) {
	if err := s.resume(); err != nil {
		return nil, err
	}
	return s.store.Get(key)
}

func (s retryingStore) Find(prefix []byte, suffixes [][]byte, yield func(int, []byte)) error {
	if err := s.resume(); err != nil {
		return err
	}
	return s.store.Find(prefix, suffixes, yield)
}

func (s retryingStore) Scan(ranges [][2][]byte, yield func(int, []byte, []byte) bool) error {
	if err := s.resume(); err != nil {
		return err
	}
	return s.store.Scan(ranges, yield)
}

// closeStore deletes the state that the view has evicted.
func (v *view) closeStore() {
	if v.store != nil {
		_ = v.store.Close() // the next start removes any files that remain
		v.store = nil
		v.o.storeCache.release()
	}
}

// memory returns the memory of the view's state, including that of its store on disk.
func (v *view) memory() limit.Bytes { return v.program.Memory() + v.storeMemory() }

func (v *view) storeMemory() limit.Bytes {
	if v.store == nil || v.store.IsSuspended() {
		return 0
	}
	return v.o.storeMemory() + v.store.Deferred()
}

// evictableBytes is the memory that evict frees, or 0 if that is not worth an eviction.
func (v *view) evictableBytes() limit.Bytes {
	if !v.isRunning() || v.role != serving {
		return 0
	}
	if v.store != nil {
		if sum := v.program.Movable() + v.store.Deferred(); sum >= v.o.Memory.Limit()/minEvictionShare {
			return sum
		}
	}
	return v.program.Evictable()
}

func (v *view) evict() error {
	v.stateVersion++
	err := v.program.Evict()
	if err == nil && v.store != nil && !v.store.IsSuspended() {
		err = v.awaitSpace(v.store.CommitDeferred)
	}
	if err == nil {
		v.account.SetState(v.memory())
	}
	return err
}

// releasableBytes is the memory that suspend frees.
func (v *view) releasableBytes() limit.Bytes {
	if !v.isRunning() || v.role != serving {
		return 0
	}
	if size := v.program.Movable() + v.storeMemory(); size >= minSuspendBytes {
		return size
	}
	return 0
}

// suspend evicts a state of any size, and closes its store until the next use. So memory does not bound the number of views.
func (v *view) suspend() error {
	if v.program.Movable() > 0 {
		if err := v.evict(); err != nil {
			return err
		}
	}
	if v.store == nil {
		return nil
	}
	err := v.awaitSpace(v.store.Suspend)
	v.account.SetState(v.memory())
	return err
}
