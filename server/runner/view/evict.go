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

// This file moves operator state to disk when the memory pool that all views share runs short. It has two levels. Eviction moves a
// circuit's state to the view's own state store, a Pebble database (lsm.Map), which itself needs some memory. Suspension also closes that
// store until the next use, and so frees its memory too. The state stores of all views share one cache.

// These constants size the eviction of state to disk. A constant whose name ends in Share, with the value N, stands for 1/N of the memory
// pool that all views share.
const (
	// minEvictionShare gives the size of the smallest state that is worth evicting. That size exceeds the memory that the view's store on
	// disk needs (storeShare), so that an eviction frees memory. A smaller state is evicted only if its store is then closed too.
	minEvictionShare = 16
	storeShare       = 32
	// largeShare gives the size from which the state of a single key is read from disk in several parts instead of at once.
	largeShare = 256
	// cacheShare and filterShare give the sizes of the block cache and of the key filter, which the state stores of all views share.
	cacheShare  = 8
	filterShare = 10
	// maxStoreMemory bounds the memtables of one view's store.
	maxStoreMemory = 128 * limit.MiB
	maxStoreCache  = 4 * limit.GiB
	maxStoreFilter = limit.GiB
	// minSuspendBytes is the least memory that suspending a view must free. A smaller gain does not justify creating the files of a store.
	minSuspendBytes = 64 * limit.KiB
)

func (o *Env) storeMemory() limit.Bytes { return min(o.Memory.Limit()/storeShare, maxStoreMemory) }

// storeCache is the cache that the on-disk stores of evicted state share. It takes memory only while some view has such a store.
type storeCache struct {
	mu      sync.Mutex
	cache   *lsm.Cache
	users   int
	account limit.Account
}

// openStore opens an on-disk store for a view's evicted state. The store starts with the given files of a checkpoint, or empty if there
// are none.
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

// size returns the memory that the cache takes from the views' memory pool.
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

// newDisk returns the settings with which the circuit evicts state to disk. The store for that state is opened on first use, and starts
// with the given files of a checkpoint, if any.
func (v *view) newDisk(files []string) circuit.Disk {
	o, pool := v.o, v.o.Memory.Limit()
	d := circuit.Disk{Least: pool / minEvictionShare, Large: pool / largeShare, Evicting: func() func() { return v.watchedStep.Pause() }}
	d.NewTally = func() circuit.Tally { return v.temporarySpace().NewTally() }
	d.LargeGroup = o.circuitPiece()
	// EvictAlways is a setting for tests, which evicts even the smallest state after every step.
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

// awaitSpace calls write, and retries it for as long as the disk is full. It returns the error instead for a view that does not serve
// queries yet, so that a backfill fails its statement, and for a view that is being dropped.
func (v *view) awaitSpace(write func() error) error {
	// The watchdog's timer is paused until the function returns, so that the wait does not count as a stalled step.
	defer v.watchedStep.Pause()()
	again := func(err error) bool { return vfs.Scarce(err) && v.role == serving && !v.o.Watch.MayGiveUp(v.rel) }
	return v.o.RetryWhile(v.o.Stopping, again, write)
}

// retryingStore wraps a view's on-disk store of evicted state, and implements state.Backing. It reopens the store if that was closed to
// save memory (suspended), and waits while the disk is full.
type retryingStore struct {
	store *lsm.Map
	v     *view
}

// errSuspended is returned for a read of evicted state whose store is closed to save memory, if the caller must not wait for the disk.
// That caller is asking the circuit whether it has work. The circuit then assumes that it has, and the following step reopens the store.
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

// write reopens the store if it is suspended, and calls do. If do fails on a full disk, its write remains in the store's open batch, so
// only the commit of that batch is retried.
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
		_ = v.store.Close() // The next start removes any files that remain.
		v.store = nil
		v.o.storeCache.release()
	}
}

// memory returns the memory that the view's state takes, including the buffers of its on-disk store of evicted state.
func (v *view) memory() limit.Bytes { return v.program.Memory() + v.storeMemory() }

func (v *view) storeMemory() limit.Bytes {
	if v.store == nil || v.store.IsSuspended() {
		return 0
	}
	return v.o.storeMemory() + v.store.Deferred()
}

// evictableBytes returns the memory that evict would free, or 0 if that is too little to be worth an eviction.
func (v *view) evictableBytes() limit.Bytes {
	if !v.isRunning() || v.role != serving {
		return 0
	}
	// An eviction also commits the writes that an existing store has buffered (Deferred), so their memory counts too.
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

// releasableBytes returns the memory that suspend would free, or 0 if that is less than minSuspendBytes.
func (v *view) releasableBytes() limit.Bytes {
	if !v.isRunning() || v.role != serving {
		return 0
	}
	if size := v.program.Movable() + v.storeMemory(); size >= minSuspendBytes {
		return size
	}
	return 0
}

// suspend evicts the view's state to disk however small it is, and closes the on-disk store until its next use. An idle view then takes
// almost no memory, so memory does not limit the number of views.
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
