package lsm

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// Map is a temporary ordered map on disk. Only its checkpoints outlive the program. One goroutine writes at a time; any may read.
//
// All errors are Unavailable, and never Corrupt: the contents can be computed again, so their damage must not stop a store. After an error for
// which vfs.Scarce is true nothing is lost, and Commit may be called again.
type Map struct {
	fs      vfs.FS
	dir     string
	options *pebble.Options
	// out is the batch of uncommitted writes. It and db are nil while the Map is suspended.
	// suspendedBytes is the size of its files then.
	suspendedBytes limit.Bytes
	db             *DB
	out            *pebble.Batch
	memTable       int
	// unflushed is what the memtable takes for the commits since the last flush began.
	unflushed int
	value     []byte
	// layout and coverage are nil for a Map without a Cache.
	layout   *Layout
	coverage *coverage
	run      run
	// deferred has the deletions that are not written yet (deferred.go).
	deferred []*deletions
	// reclaimer is nil unless the Map has a Cache and is open.
	reclaimer *reclaimer
	reclaims  atomic.Int64
	// shrinkCache takes back the room that an open Map has added to its Cache.
	shrinkCache func()
}

// OpenMap creates a Map in dir, which belongs to it. The Map takes about the given memory. It begins with the files of a checkpoint, if there
// are any, and does not change them.
func OpenMap(fs vfs.FS, dir string, memory limit.Bytes, checkpoint ...string) (*Map, error) {
	return openMap(fs, dir, memory, nil, checkpoint)
}

func openMap(fs vfs.FS, dir string, memory limit.Bytes, shared *Cache, checkpoint []string) (*Map, error) {
	m := &Map{fs: fs, dir: dir, memTable: max(int(memory/3), 256<<10)}
	m.options = m.pebbleOptions(len(checkpoint) > 0, shared)
	err := fs.RemoveAll(dir)
	if err == nil {
		err = fs.MkdirAll(dir, 0o700)
	}
	for _, path := range checkpoint {
		if err == nil && strings.HasSuffix(path, ".sst") {
			err = vfs.LinkInto(fs, dir, path)
		} else if err == nil {
			err = copyInto(fs, dir, path)
		}
	}
	if err == nil {
		err = m.open()
	}
	if err != nil {
		_ = fs.RemoveAll(dir) // a start removes what stays
		return nil, mapError(err)
	}
	m.options.ErrorIfNotExists = true
	complete := m.options.Clone()
	complete.FormatMajorVersion = Format
	complete.EnsureDefaults()
	m.run.writer = complete.MakeWriterOptions(0, m.db.TableFormat())
	return m, nil
}

func (m *Map) open() (err error) {
	if err := m.removeLogs(); err != nil {
		return err
	}
	if m.db, err = Open(m.dir, Options{Pebble: m.options}); err != nil {
		return err
	}
	m.out = m.db.NewBatch(pebble.WithMaxRetainedSizeBytes(2 * m.runSize()))
	if m.options.Cache != nil {
		// Pebble subtracts a database's two memtables from its cache. They are part of the Map's own memory, so they are added again here.
		// Otherwise a few Maps would leave no room in the cache that they share, and each search would read its filters from disk.
		m.shrinkCache = m.options.Cache.Reserve(-2 * m.memTable)
	}
	m.reclaimer = m.startReclaimer()
	m.reclaimer.wake() // A Suspend or a stop may have ended it early.
	return nil
}

// removeLogs removes Pebble's write-ahead logs, which are empty. Pebble would flush them while it opens, and on a full disk it would
// repeat that flush without end.
func (m *Map) removeLogs() error {
	names, err := m.fs.List(m.dir)
	for _, name := range names {
		if err == nil && strings.HasSuffix(name, ".log") {
			err = m.fs.Remove(m.fs.PathJoin(m.dir, name))
		}
	}
	return err
}

// Suspend frees the memory and the descriptors of the Map, and keeps its files. Only Bytes, Checkpoint and Close may precede Resume.
func (m *Map) Suspend() error {
	if m.IsSuspended() {
		return nil
	}
	if err := m.flush(); err != nil {
		return err
	}
	m.suspendedBytes = m.Bytes()
	return mapError(m.closeDB())
}

// IsSuspended reports whether the Map needs a Resume.
func (m *Map) IsSuspended() bool { return m.db == nil }

// Resume opens the Map if it is suspended.
func (m *Map) Resume() error {
	if !m.IsSuspended() {
		return nil
	}
	return mapError(m.open())
}

func (m *Map) closeDB() error {
	m.reclaimer.stop()
	if m.run.ingested != nil {
		m.db.StopWaiting()
		<-m.run.ingested
	}
	if m.shrinkCache != nil { // This comes first, because the database may hold the last reference to the cache.
		m.shrinkCache()
	}
	err := errors.Join(m.out.Close(), m.db.Close())
	m.db, m.out, m.shrinkCache, m.reclaimer = nil, nil, nil, nil
	return err
}

func (m *Map) pebbleOptions(exists bool, shared *Cache) *pebble.Options {
	o := &pebble.Options{
		FS:                    m.fs,
		ErrorIfNotExists:      exists,
		Merger:                SumMerger,
		CacheSize:             int64(3 * m.memTable),
		MemTableSize:          uint64(m.memTable),
		LBaseMaxBytes:         BaseLevel(limit.Bytes(m.memTable)),
		L0CompactionThreshold: 8,
		MaxOpenFiles:          200,
		// Pebble's stalls cannot be interrupted, so Commit waits for flushes itself.
		MemTableStopWritesThreshold: 1000,
		L0StopWritesThreshold:       1000,
	}
	o.TargetFileSizes[0] = 8 << 20
	if shared != nil {
		o.Cache, o.FileCache = shared.blocks, shared.files
		// A merge of random keys rewrites the whole base level, so it waits for 48 sublevels, which is half of the first threshold. The Bloom
		// filters of those sublevels cost the reads about as much time as more frequent merges would take. An eviction adds one sublevel of
		// some twenty files, so Pebble's default for the number of files would start the merge much earlier.
		o.L0CompactionThreshold, o.L0CompactionFileThreshold = 96, 1200
		// The base level has room for a few such merges. A smaller one would pass each of them on at once, and so write it twice.
		const baseFactor, largestBase = 1024, 16 << 30
		o.LBaseMaxBytes = min(baseFactor*o.LBaseMaxBytes, largestBase)
		o.Experimental.ReadSamplingMultiplier = -1
		o.Experimental.TombstoneDenseCompactionThreshold = -1              // The reclaimer takes its place.
		o.Experimental.EnableColumnarBlocks = func() bool { return false } // Most keys are written more often than they are read.
		o.Levels[0].Compression = snappyWhereItPays
		o.Levels[0].IndexBlockSize = 32 << 10
		m.layout, m.run.section = &shared.layout, shared.layout.Section
		m.layout.configure(o)
		m.coverage = &coverage{cache: shared, seed: shared.maps.Add(1), sections: map[string]*section{}}
	}
	// The other levels inherit the first one's policy. The checkpoints of earlier releases have plain filters.
	o.Levels[0].FilterPolicy = digestBloom{}
	o.Filters = map[string]pebble.FilterPolicy{plainBloom.Name(): plainBloom}
	return o
}

// snappyWhereItPays compresses a tenth of the data blocks as a sample, and the others only while the samples shrink. State that consists
// of hashes or random identifiers does not, and each merge would try again.
func snappyWhereItPays() *sstable.CompressionProfile {
	profile := *sstable.SnappyCompression
	profile.OtherBlocks = sstable.NoCompression.OtherBlocks
	profile.AdaptiveReductionCutoffPercent = profile.MinReductionPercent
	return &profile
}

// ErrUnusable is in each error of a Map that more disk space would not cure, such as that for a damaged file. The contents are lost then.
var ErrUnusable = errors.New("temporary data on disk")

func mapError(err error) error {
	switch {
	case err == nil:
		return nil
	case vfs.Scarce(err):
		return errs.New(errs.Unavailable, "no disk space for data that is too large for memory: %w", err)
	}
	return errs.New(errs.Unavailable, "%w: %v", ErrUnusable, Readable(err))
}

// Put sets a key. Readers see the writes after Commit at the latest.
func (m *Map) Put(key, value []byte) error {
	_, undrained := m.drainUpTo(key)
	err := m.write(key, func() error { return m.out.Set(key, value, nil) })
	return cmp.Or(err, undrained)
}

// Delete removes a key.
func (m *Map) Delete(key []byte) error {
	if m.canDefer(key) {
		return m.deferDeletion(key)
	}
	_, undrained := m.drainUpTo(key)
	err := m.writeTombstone(key)
	return cmp.Or(err, undrained)
}

func (m *Map) writeTombstone(key []byte) error {
	return m.write(key, func() error { return m.out.Delete(key, nil) })
}

// DeleteRange removes the keys in [from, to).
func (m *Map) DeleteRange(from, to []byte) error {
	return m.write(nil, func() error { return m.out.DeleteRange(from, to, nil) })
}

// Add adds to the two sums of a key, without reading it. The key's value is two varints.
func (m *Map) Add(key []byte, a, b int64) error {
	m.value = binary.AppendVarint(binary.AppendVarint(m.value[:0], a), b)
	wasDeleted, undrained := m.drainUpTo(key)
	add := m.out.Merge
	if wasDeleted { // The old sums have no tombstone, so they must be overwritten.
		add = m.out.Set
	}
	err := m.write(key, func() error { return add(key, m.value, nil) })
	return cmp.Or(err, undrained)
}

// write calls add, which adds a key to the batch, and commits the batch if it is large. It calls add even if an earlier commit fails, so
// that no write is lost on a full disk.
func (m *Map) write(key []byte, add func() error) error {
	unprepared := m.prepare(key)
	if err := add(); err != nil {
		return mapError(err)
	}
	most := m.memTable / 16
	if !m.run.isBroken {
		most = m.runSize()
	}
	if unprepared != nil || m.out.Len() < most {
		return unprepared
	}
	return m.commitBatch()
}

// Commit makes the writes visible.
func (m *Map) Commit() error {
	for _, d := range m.deferred {
		if err := m.drain(d, len(d.unwritten)); err != nil {
			return err
		}
	}
	if err := m.commitBatch(); err != nil {
		return err
	}
	m.deferred = slices.DeleteFunc(m.deferred, func(d *deletions) bool { return d.isDraining })
	return nil
}

// commitBatch passes the batch to Pebble, as a file of its own or through the memtable.
func (m *Map) commitBatch() error {
	if err := m.awaitRun(); err != nil || m.out.Empty() {
		return err
	}
	if err := m.coverage.addBatch(m.out); err != nil {
		return mapError(err)
	}
	commit := m.applyBatch
	if m.hasLongRun() {
		commit = m.ingestRun
	}
	if err := commit(); err != nil {
		return mapError(err)
	}
	m.out.Reset()
	m.run.last, m.run.isBroken = m.run.last[:0], false
	return m.awaitRun()
}

// applyBatch adds the batch to the memtable. While one memtable is flushed it fills the next, and no further.
func (m *Map) applyBatch() error {
	const entryBytes = 56 // what a memtable takes for an entry beside its key and value
	size := m.out.Len() + entryBytes*int(m.out.Count())
	if m.unflushed > 0 && m.unflushed+size > m.memTable*7/8 {
		if err := m.db.StartFlush(); err != nil {
			return err
		}
		m.unflushed = 0
	}
	if err := m.db.Apply(m.out); err != nil {
		return err
	}
	m.unflushed += size
	return nil
}

// Bytes is the size of the files.
func (m *Map) Bytes() limit.Bytes {
	if m.IsSuspended() {
		return m.suspendedBytes
	}
	return limit.Bytes(m.db.Metrics().Total().TablesSize)
}

// flush puts all writes into files.
func (m *Map) flush() error {
	if err := m.CommitDeferred(); err != nil {
		return err
	}
	if err := m.db.Flush(); err != nil {
		return mapError(err)
	}
	m.unflushed = 0
	m.reclaimer.wake()
	return nil
}

// ErrNotResumed says that Checkpoint has failed on the Map's own files, and has written nothing.
var ErrNotResumed = errors.New("the store does not open")

// Checkpoint links the present contents into a new folder, durably. It writes only what has changed since the last flush.
func (m *Map) Checkpoint(dir string) (err error) {
	if m.IsSuspended() {
		if err := m.Resume(); err != nil {
			return fmt.Errorf("%w: %w", ErrNotResumed, err)
		}
		defer func() { err = errors.Join(err, m.Suspend()) }()
	}
	if err := m.flush(); err != nil {
		return err
	}
	if err := m.fs.RemoveAll(dir); err != nil {
		return mapError(err)
	}
	return mapError(m.db.Checkpoint(dir))
}

// Close removes the Map. Its checkpoints stay.
func (m *Map) Close() (err error) {
	if !m.IsSuspended() {
		err = m.closeDB()
	}
	return mapError(errors.Join(err, m.fs.RemoveAll(m.dir)))
}

// copyInto copies a file that Pebble may change, so that a link would change the checkpoint too.
func copyInto(fs vfs.FS, dir, path string) error {
	from, err := fs.Open(path)
	if err != nil {
		return err
	}
	to, err := fs.Create(fs.PathJoin(dir, fs.PathBase(path)), vfs.WriteCategory)
	if err == nil {
		_, err = io.Copy(to, from)
		err = errors.Join(err, to.Close())
	}
	return errors.Join(err, from.Close())
}
