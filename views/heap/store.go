package heap

import (
	"cmp"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/views"
)

var _ views.Store = (*Store)(nil)

// Options says where the store is and how much memory it may use.
type Options struct {
	FS  vfs.FS // nil means the operating system's file system
	Dir string

	Cache    limit.Bytes // the block cache, not counting the memtables; 64 MiB by default
	MemTable limit.Bytes // the size of one memtable; 64 MiB by default
	// MaxLoan is the most memory that Store.SetExtraCache may add to the block cache, beyond Cache.
	MaxLoan limit.Bytes
	// Rows is the size of the cache of rows and index entries that are read by key. 0 disables that cache.
	Rows limit.Bytes
	// Block is the size of the blocks in Pebble's files, 16 KiB by default. A read of one uncached row decompresses a whole block.
	Block limit.Bytes
	// Batch is how much a batch holds in memory before it spills to disk, 32 MiB by default.
	Batch limit.Bytes
	// Spill is the temporary disk space for batches and sorts that outgrow memory. If it is nil, the store opens such a space in Dir.
	Spill *spill.Space
	// WriteHeavy says that writes far outnumber reads by key. The store then compacts less often, and a read may visit more files.
	WriteHeavy bool
	// VerifyOld makes Batch.Write check the old rows that the caller supplies against the stored rows, and fail if they differ. It is for
	// tests.
	VerifyOld bool
	// UndoInFiles makes Batch.Rewrite put large blocks of undo records (previous values of rows) into files outside Pebble, so that
	// compactions need not copy them (undofile.go).
	UndoInFiles bool
	// UndoBatch says how often obsolete undo records (see SetUndoFloor) are removed. A removal is due each time this many new records have
	// been written. The default is 100,000.
	UndoBatch int

	// Fatal is called, from any goroutine, when Pebble cannot continue, for example because its MANIFEST could not be synced. The process
	// must stop and recover from the log, so Fatal must not return. The default panics.
	Fatal func(error)
}

func (o *Options) defaults() {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.Cache == 0 {
		o.Cache = 64 * limit.MiB
	}
	if o.MemTable == 0 {
		o.MemTable = 64 * limit.MiB
	}
	if o.Batch == 0 {
		o.Batch = 32 * limit.MiB
	}
	if o.UndoBatch == 0 {
		o.UndoBatch = 100_000
	}
	if o.Fatal == nil {
		o.Fatal = func(err error) { panic(err) }
	}
}

// Store is an open row store (a heap). Only one goroutine at a time may use Begin and the Batch that it returns. All other methods, including
// BeginFor, are safe for concurrent use.
type Store struct {
	opts      Options
	db        *lsm.DB
	cache     *blockCache
	rowCache  rowCache
	gaps      gaps      // the ranges of deleted keys that scans jump over
	undoFiles undoFiles // the files that hold large blocks of undo records outside Pebble

	writing  atomic.Bool   // set while a batch from Begin is open
	removals atomic.Uint64 // see Removals
	// committedPosition is the Position of the last batch in Pebble, so that a snapshot need not read it. It is nil during a commit, and before the
	// first commit.
	committedPosition atomic.Pointer[delta.Position]
	// A batch may leave a large write to a background batch (background.go). lastBackgrounds has the last unfinished background batch of each
	// relation, and can be read without a lock. omissions lists the background writes that Open found unfinished.
	lastBackgrounds atomic.Pointer[backgrounds]
	omissions       []Omission

	mu struct {
		sync.RWMutex
		position delta.Position
		// complete is the Position that all relations have reached. A relation may also advance alone, through BeginFor, and ahead has the
		// Positions that relations have reached in that way.
		complete delta.Position
		ahead    map[delta.RelationID]delta.Position
		stats    map[delta.RelationID]Stats
		written  map[delta.RelationID]int64 // the number of changed rows since Open
		// lastChange has the Position of each relation's newest undo record, if that was written since Open. openedAt is the store's Position at
		// Open.
		lastChange map[delta.RelationID]delta.Position
		openedAt   delta.Position
		// background has, for each relation, the background batches that are still running or have failed, oldest first.
		background map[delta.RelationID][]*Background
		// wanted says below which Positions nobody needs undo records, as SetUndoFloor and KeepUndo have last declared. floor says up to which
		// they have actually been removed. No kept record up to inlined is in a file.
		wanted, floor floors
		inlined       delta.Position
		failed        error // the error of a failed commit, after which memory and disk may disagree
	}

	// buffers is a pool of *undoBuffers, which batches reuse.
	buffers sync.Pool

	// The mutex undoFiles.committing, which serializes commits, guards the following fields.
	undoRelations map[delta.RelationID]struct{} // the relations that have undo records above floor
	undoWritten   int                           // the number of undo records written since the last removal
	// leftoverUndoThrough schedules a removal of undo records, which is due once no reader needs the records up to this Position. It is zero
	// if no removal is scheduled.
	leftoverUndoThrough delta.Position
}

// Open opens the store in opts.Dir, and creates it if there is none. Errors: Corrupt if the store is damaged or has a later format.
func Open(opts Options) (*Store, error) {
	opts.defaults()
	s := &Store{opts: opts, undoRelations: map[delta.RelationID]struct{}{}}
	s.mu.background = map[delta.RelationID][]*Background{}
	s.mu.stats, s.mu.written = map[delta.RelationID]Stats{}, map[delta.RelationID]int64{}
	s.mu.lastChange, s.mu.ahead = map[delta.RelationID]delta.Position{}, map[delta.RelationID]delta.Position{}
	s.buffers.New = func() any { return new(undoBuffers) }
	s.rowCache.limit = int(opts.Rows / cacheShards)
	o := s.pebbleOptions()
	s.cache = newBlockCache(&opts)
	o.Cache = s.cache.Cache
	// Before Pebble flushes, sealUndo syncs the open file of undo records, so that a durable reference never points to bytes that a crash can lose.
	db, err := lsm.Open(opts.Dir, lsm.Options{Pebble: o, Fatal: opts.Fatal, BeforeFlush: func() { s.sealUndo() }})
	if err != nil {
		s.cache.Unref()
		return nil, wrap("open "+opts.Dir, err)
	}
	if err := s.clearScratch(); err != nil {
		defer s.cache.Unref()
		return nil, errors.Join(wrap("open "+opts.Dir, err), db.Close())
	}
	s.db = db
	if err = s.load(); err == nil {
		err = s.loadUndoFiles()
	}
	if err != nil {
		db.Close()
		s.cache.Unref()
		return nil, err
	}
	return s, nil
}

// clearScratch removes the temporary files of the last run, and opens the store's own spill space if Options has none.
func (s *Store) clearScratch() (err error) {
	fs := s.opts.FS
	if err := fs.RemoveAll(s.scratchDir()); err != nil {
		return err
	}
	// The directory is named "history" because earlier releases left temporary files under that name.
	// spill.Open is called even if the space is not needed, because it removes the files that are left in the directory.
	own, err := spill.Open(spill.Options{FS: fs, Dir: fs.PathJoin(s.opts.Dir, "history")})
	if s.opts.Spill == nil {
		s.opts.Spill = own
	}
	return err
}

// scratchDir returns the directory for the temporary sstables through which Pebble ingests a batch that is too large for memory.
func (s *Store) scratchDir() string { return s.opts.FS.PathJoin(s.opts.Dir, "scratch") }

func (s *Store) pebbleOptions() *pebble.Options {
	o := &pebble.Options{
		FS: s.opts.FS,
		// Pebble charges its memtables to the block cache, so the size includes two memtables. Otherwise a cache as large as a memtable would
		// cache nothing.
		CacheSize:                   int64(s.opts.Cache + 2*s.opts.MemTable),
		MemTableSize:                uint64(s.opts.MemTable),
		MemTableStopWritesThreshold: 3,
		L0CompactionThreshold:       4,
		L0StopWritesThreshold:       24,
		LBaseMaxBytes:               lsm.BaseLevel(s.opts.MemTable),
		MaxOpenFiles:                500,
		CompactionConcurrencyRange:  func() (int, int) { return 1, max(1, workers.Cores()/2) },
	}
	o.Experimental.SpanPolicyFunc = s.fileEnd
	// Under random updates, a level is rewritten, and loses its cached blocks, whenever the level above it has filled up. The size ratio
	// between levels is therefore lower than Pebble's default of 10.
	o.Experimental.LevelMultiplier = 4
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		o.Levels[i].BlockSize = int(cmp.Or(s.opts.Block, 16*limit.KiB))
		o.Levels[i].IndexBlockSize = 256 << 10 // large enough for a single-level index, which saves a point read one block
	}
	if s.opts.WriteHeavy {
		// With this threshold, Pebble compacts level 0 once it has 12 sublevels, which is half of the number. Some sublevels are small,
		// because each checkpoint flushes the memtable.
		o.L0CompactionThreshold = 24
		o.L0StopWritesThreshold = 36
		o.LBaseMaxBytes *= 4
	}
	o.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionFastest })
	return o
}

// Damage returns the first damage that a read or a compaction has found, or nil.
func (s *Store) Damage() error { return s.db.Damage() }

// load reads the store's metadata.
func (s *Store) load() error {
	format, found, err := s.get(nil, metaFormat)
	if err != nil {
		return err
	}
	if !found {
		// The format record needs no flush of its own. If a crash loses it, the crash has also lost all later writes, and the store is empty.
		return wrap("create", s.db.Set(metaFormat, []byte{formatVersion}, pebble.NoSync))
	}
	if len(format) != 1 || format[0] != formatVersion {
		return errs.New(errs.Corrupt, "heap: %s has format %x, this program reads %d", s.opts.Dir, format, formatVersion)
	}
	positions := map[string]*delta.Position{
		string(metaPosition): &s.mu.complete,
		string(metaNewest):   &s.mu.position,
		string(metaFloor):    &s.mu.floor.all,
	}
	for key, p := range positions {
		b, found, err := s.get(nil, []byte(key))
		if err != nil {
			return err
		}
		if found {
			if *p, err = delta.DecodePosition(b); err != nil {
				return err
			}
		}
	}
	// Only a batch on which SetComplete was called writes metaNewest, so it may be missing or older than metaPosition.
	s.mu.position = maxPosition(s.mu.position, s.mu.complete)
	if s.mu.floor.kept, err = readKept(s.db); err != nil {
		return err
	}
	s.mu.wanted, s.mu.openedAt = s.mu.floor, s.mu.position
	if err := errors.Join(s.loadAhead(), s.loadOmissions()); err != nil {
		return err
	}
	it, err := s.db.NewIter(metaBounds(metaStats))
	if err != nil {
		return wrap("open", err)
	}
	defer it.Close()
	for it.First(); it.Valid(); it.Next() {
		// relationOf expects one byte before the id, and metaStats has two.
		id, err := relationOf(it.Key()[1:])
		if err != nil {
			return err
		}
		v, err := it.ValueAndErr()
		if err != nil {
			return wrap("open", err)
		}
		s.mu.Lock() // A compaction may already be running, and reads the statistics in fileEnd.
		s.mu.stats[id], err = decodeStats(v)
		s.mu.Unlock()
		if err != nil {
			return err
		}
	}
	if err := it.Error(); err != nil {
		return wrap("open", err)
	}
	return s.loadUndoRelations()
}

// loadUndoRelations finds the relations that have undo records, one seek each.
func (s *Store) loadUndoRelations() error {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte{spaceUndo}, UpperBound: []byte{spaceUndo + 1}})
	if err != nil {
		return wrap("open", err)
	}
	defer it.Close()
	for ok := it.First(); ok; {
		id, err := relationOf(it.Key())
		if err != nil {
			return err
		}
		s.undoRelations[id] = struct{}{}
		_, next := bounds(spaceUndo, id, nil, nil)
		ok = it.SeekGE(next)
	}
	return wrap("open", it.Error())
}

// Position returns the Position of the last committed batch.
func (s *Store) Position() delta.Position {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.mu.position
}

// DurablePosition returns the Position that all relations have reached on disk, and would therefore have after a power failure.
func (s *Store) DurablePosition() delta.Position {
	it, err := s.db.NewIter(&pebble.IterOptions{
		LowerBound: metaPosition, UpperBound: []byte{spaceMeta, 'p' + 1}, OnlyReadGuaranteedDurable: true,
	})
	if err != nil {
		return delta.Position{}
	}
	defer it.Close()
	if !it.First() {
		return delta.Position{} // there is no readable Position, and a replay from the start is always correct
	}
	p, err := delta.DecodePosition(it.Value())
	if err != nil {
		return delta.Position{}
	}
	return p
}

// Flush makes every committed batch durable. It gives up if the disk keeps refusing writes; recovery then replays the unflushed batches from
// the log. It also removes the files of undo records (undofile.go) that no reader needs any more.
func (s *Store) Flush() error {
	expired, err := s.findExpiredUndo()
	if err != nil {
		return wrap("flush", err)
	}
	return wrap("flush", s.retireUndo(expired, s.db.Flush))
}

// Close flushes and closes the store. All snapshots, iterators and batches must be closed first.
func (s *Store) Close() error {
	// From here on, a write fails on a full disk instead of waiting for space, so that Close returns.
	s.db.StopWaiting()
	err := s.Flush()
	if cerr := s.db.Close(); err == nil {
		err = wrap("close", cerr)
	}
	s.cache.Unref()
	return err
}

// Err returns the error of a failed commit, or the last error of a background flush or compaction, such as a full disk. It is nil
// otherwise.
func (s *Store) Err() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.mu.failed != nil {
		return s.mu.failed
	}
	return wrap("background work", s.db.Err())
}

// Stats returns the number and size of a relation's rows.
func (s *Store) Stats(rel delta.RelationID) Stats {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.mu.stats[rel]
}

// Checkpoint writes a copy of the store to dir, for a backup. dir must not exist, and must be on the same file system, because the table
// files are hard-linked. It flushes first, so the copy has every batch that was committed before the call.
func (s *Store) Checkpoint(dir string) error {
	if err := s.Flush(); err != nil {
		return err
	}
	return s.Link(dir)
}

// wrap converts an error of Pebble into a Corrupt or Internal error that names the operation op. It returns nil, and an error that already
// has a kind other than Internal, unchanged.
func wrap(op string, err error) error {
	switch {
	case err == nil:
		return nil
	case errs.KindOf(err) != errs.Internal:
		return err
	case pebble.IsCorruptionError(err):
		folder := "that holds the file"
		if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
			folder = filepath.Dir(info.Path)
		}
		return errs.New(errs.Corrupt, "heap: %s: %w", op, lsm.Readable(err)).WithHint("%s", views.Remedy(folder))
	}
	return errs.New(errs.Internal, "heap: %s: %w", op, err)
}
