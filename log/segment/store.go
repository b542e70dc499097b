package segment

import (
	"cmp"
	"fmt"
	"sort"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/appender"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/aborted"
)

const (
	// IndexInterval is about how many bytes lie between two index entries: reading walks that many bytes of headers.
	IndexInterval = 32 << 10
	// SequenceStride bounds how many appends of the whole log lie between an index entry and the next batch without one,
	// so that the append which wrote an offset is found by looking at that many entries of the commit index.
	SequenceStride = 4096
	// maxSegment keeps file positions in 32 bits.
	maxSegment = 1 << 31
)

// Options say where a Store is.
type Options struct {
	FS  vfs.FS
	Dir string
	// SegmentSize is the size at which the Store begins a new file. Default 256 MiB.
	SegmentSize limit.Bytes
	// AbortedPerFile is aborted.Options' SlotsPerFile.
	AbortedPerFile int

	largest int64 // the limit of a file's size, for tests; default maxSegment
}

// State describes the synced part of a Store. A snapshot saves it, and Open restores the Store from it.
type State struct {
	Segments []SegmentState
	// End is the offset after the last record.
	End int64
	// Cleaned is the offset up to which the records were compacted.
	Cleaned int64
	Aborted aborted.State
}

// SegmentState is the state of one file.
type SegmentState struct {
	Base         int64  // first offset
	Size         int64  // bytes of batches
	Indexed      int64  // index entries
	MaxTimestamp int64  // of all batches
	Sequence     uint64 // of the first append
	// Last is the sequence of the last append, and Created the commit time of the first one. Each is 0 if it is not known.
	Last    uint64
	Created int64 // Unix nanoseconds
	// Generation counts how often compaction or an erasure has rewritten the file.
	Generation int64
	Survey     Survey // what is known of the records' real timestamps
	Stamps     Stamps // checksum of the header fields that the batches' CRCs do not cover
}

// Place is the location of a batch.
type Place struct {
	Base     int64 // of its segment
	Position uint32
}

// Store is the segment files of one partition. Only one goroutine at a time, the appending goroutine, may call Append, Flush, Sync, State and
// Drop. Reads may run concurrently, and see what was flushed.
type Store struct {
	opts Options
	// pending has the batches that are appended and not yet written. They are the last pendingSize bytes of the last segment.
	pending     [][]byte
	pendingSize int64
	demand      appender.Demand // of the consumers that read the files
	uncached    int64           // see TakeUncached
	size        int64           // of the last segment, pending included
	end         int64           // offset after the last appended batch
	newFiles    bool            // directory entries to sync
	dirty       []*file
	aborted     *aborted.Index
	named       *file   // the last file whose name WriteAhead has made durable
	spared      []int64 // the bases of the files that SweepBeforeReplay has left

	mu struct {
		sync.RWMutex
		segments []*file
		end      int64 // offset after the last flushed batch
		cleaned  int64
		sealed   bool // the next append begins a new file
	}
}

// Open opens the partition at a State: its files must be there and as long as the State says (errs.Corrupt), but are not
// read. The zero State is a partition without records, and touches no file.
func Open(opts Options, state State) (*Store, error) {
	if opts.SegmentSize == 0 {
		opts.SegmentSize = 256 * limit.MiB
	}
	opts.largest = cmp.Or(opts.largest, maxSegment)
	s := &Store{opts: opts, end: state.End}
	s.mu.end, s.mu.cleaned = state.End, state.Cleaned
	for _, st := range state.Segments {
		f := newFile(&s.opts, st)
		stat, err := opts.FS.Stat(f.name())
		if err != nil {
			return nil, errs.New(errs.Corrupt, "segment %s is missing: %w", f.name(), err)
		}
		if stat.Size() < st.Size {
			return nil, errs.New(errs.Corrupt, "segment %s is damaged in bytes %d to %d: they are missing", f.name(), stat.Size(), st.Size)
		}
		s.mu.segments = append(s.mu.segments, f)
		s.size = st.Size
	}
	s.aborted = aborted.Open(aborted.Options{FS: opts.FS, Dir: opts.Dir, SlotsPerFile: opts.AbortedPerFile}, state.Aborted)
	return s, nil
}

// Aborted is the index of the aborted transactions that ended in the Store. It is synced, closed and removed with it.
func (s *Store) Aborted() *aborted.Index { return s.aborted }

// Batch describes the batches of one call of Append, which stay together in one segment.
type Batch struct {
	Bytes        []byte // one or more record batches
	Base         int64
	Records      int32
	MaxTimestamp int64
	Sequence     uint64 // of the append
	Time         int64  // its commit time, Unix nanoseconds
	// MaxBytes and MaxAge are the size and age at which the partition begins a new file. If they are 0, the size is Options.SegmentSize and
	// the age is unlimited. See file.old for how the age is measured.
	MaxBytes int64
	MaxAge   time.Duration
	// Checked says that the headers of the batches have their records' highest timestamps.
	Checked bool
	// FromZero makes the partition's first file begin at offset 0, so that a read below Base finds this batch.
	FromZero bool
	// Written is where WriteAhead has put the batches, or nil.
	Written *Place
}

// Append adds batches at the end of the partition. They can be read after Flush, and b.Bytes must not change until then.
func (s *Store) Append(b Batch) (Place, error) {
	f := s.current()
	if f == nil || s.full(f, s.size, &b) {
		var err error
		if f, err = s.roll(b); err != nil {
			return Place{}, err
		}
	}
	if err := f.load(); err != nil {
		return Place{}, err
	}
	place := Place{f.state.Base, uint32(s.size)}
	if b.Written != nil && *b.Written == place {
		if err := s.writePending(); err != nil {
			return Place{}, err
		}
		s.markDirty(f) // its index is not written yet
	} else {
		s.pending, s.pendingSize = append(s.pending, b.Bytes), s.pendingSize+int64(len(b.Bytes))
	}
	f.index(b, place.Position)
	if b.Checked {
		f.noteChecked(s.size, len(b.Bytes), b.MaxTimestamp)
	}
	s.size += int64(len(b.Bytes))
	s.end = b.Base + int64(b.Records)
	return place, nil
}

// full reports whether b must begin a new file instead of going into f, which has size bytes.
func (s *Store) full(f *file, size int64, b *Batch) bool {
	if size <= 0 {
		return false
	}
	room := min(cmp.Or(b.MaxBytes, int64(s.opts.SegmentSize)), s.opts.largest)
	isRewritten := f.state.Generation > 0
	return s.mu.sealed || isRewritten || size+int64(len(b.Bytes)) > room || f.old(b)
}

// old reports whether a file is too old for b: by the time since its first append, or by the span of its records' timestamps. Kafka uses only
// the timestamps, so that old records which are loaded at once still expire segment by segment. Here a timestamp counts only up to its
// append's time. Otherwise one record from the future would keep a file open for ever, and many would each begin a file.
func (f *file) old(b *Batch) bool {
	if b.MaxAge <= 0 || f.state.Created == 0 {
		return false
	}
	if b.Time-f.state.Created >= int64(b.MaxAge) {
		return true
	}
	first := f.firstTimestamp()
	return first >= 0 && min(b.MaxTimestamp, b.Time/1e6)-first > b.MaxAge.Milliseconds()
}

func (s *Store) writePending() error {
	if len(s.pending) == 0 {
		return nil
	}
	if err := s.write(s.pending, s.size-s.pendingSize); err != nil {
		return err
	}
	clear(s.pending)
	s.pending, s.pendingSize = s.pending[:0], 0
	return nil
}

// write writes batches one after another into the last file, from a position on.
func (s *Store) write(batches [][]byte, at int64) error {
	f := s.current()
	n, err := f.write(batches, at, s.demand.WantsCache())
	if err != nil {
		return err
	}
	if s.bypassesCache(n) {
		s.uncached += n
	}
	s.demand.NoteWrite(n)
	s.markDirty(f)
	return nil
}

// ExpectReads makes the next writes stay in the page cache. Read and Section call it, because their caller is a consumer that lags, and will
// ask for those bytes too.
func (s *Store) ExpectReads() { s.demand.NoteRead() }

// FlushWaits reports whether the next Flush is likely to wait for the disk.
func (s *Store) FlushWaits() bool { return s.bypassesCache(s.pendingSize) }

func (s *Store) bypassesCache(size int64) bool {
	return size >= appender.LeastDirect && !s.demand.WantsCache()
}

// TakeUncached returns how many bytes were written past the page cache since the last call.
func (s *Store) TakeUncached() (n int64) {
	n, s.uncached = s.uncached, 0
	return n
}

func (s *Store) markDirty(f *file) {
	if !f.dirty {
		f.dirty = true
		s.dirty = append(s.dirty, f)
	}
}

// Flush lets readers see everything appended.
func (s *Store) Flush() error {
	if len(s.mu.segments) == 0 {
		return nil
	}
	if err := s.writePending(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.current(); f.flushed != s.size { // An unchanged file is left alone, because Rewrite may read its fields without the lock.
		f.publish(s.size)
	}
	s.mu.end = s.end
	return nil
}

// WriteOut writes most of the flushed data to disk, and returns the number of bytes. The next Sync then has little to do, and reports any
// error from here. It is safe for concurrent use.
func (s *Store) WriteOut() (n int64) {
	type part struct {
		f    *file
		size int64
	}
	var parts []part
	s.mu.RLock()
	for _, f := range s.mu.segments {
		if left := f.flushed - f.written.Load(); left > vfs.WriteOutPiece {
			parts = append(parts, part{f, f.flushed})
			n += left
		}
	}
	s.mu.RUnlock()
	for _, p := range parts {
		p.f.writeOut(p.size)
	}
	return n
}

// Sync makes everything flushed durable, index included. Its error is final for the caller.
func (s *Store) Sync() error {
	for _, f := range s.dirty {
		if err := f.sync(); err != nil {
			return err
		}
	}
	s.dirty = s.dirty[:0]
	if s.newFiles {
		if err := vfs.SyncDir(s.opts.FS, s.opts.Dir); err != nil {
			return fmt.Errorf("segment: %w", err)
		}
		s.newFiles = false
	}
	return s.aborted.Sync()
}

// Dirty reports whether Sync has something to do.
func (s *Store) Dirty() bool { return len(s.dirty) > 0 || s.newFiles || s.aborted.Dirty() }

// Rest closes the files that are not in use, to free descriptors. The next use opens them again. Only the appending goroutine may call it.
func (s *Store) Rest() error {
	for _, f := range s.mu.segments {
		if err := f.rest(); err != nil {
			return fmt.Errorf("segment %s: %w", f.name(), err)
		}
	}
	return nil
}

// Open returns the number of open files.
func (s *Store) Open() (n int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, f := range s.mu.segments {
		f.mu.Lock()
		if f.open != nil {
			n++
		}
		f.mu.Unlock()
	}
	return n
}

// State returns the state of the flushed data. It is durable if State is called right after Sync.
func (s *Store) State() State {
	st := State{End: s.mu.end, Cleaned: s.mu.cleaned, Aborted: s.aborted.State()}
	for _, f := range s.mu.segments {
		one := f.state
		one.Size, one.MaxTimestamp, one.Last = f.flushed, f.published, f.sequence
		one.Stamps = Stamps(f.flushedStamps.Load())
		if one.Survey = f.surveyed(); one.Survey.Size > one.Size { // it includes batches that are not flushed
			one.Survey.Size = one.Size
		}
		st.Segments = append(st.Segments, one)
	}
	return st
}

// End is the offset after the last record that can be read.
func (s *Store) End() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.mu.end
}

// Close closes the files.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var first error
	for _, f := range s.mu.segments {
		if err := f.release(); first == nil {
			first = err
		}
	}
	s.mu.segments = nil
	if err := s.aborted.Close(); first == nil {
		first = err
	}
	return first
}

// Drop closes the Store, and returns its files for the caller to delete.
func (s *Store) Drop() (Retired, error) {
	gone := s.mu.segments
	return gone, s.Close()
}

func (s *Store) current() *file {
	if n := len(s.mu.segments); n > 0 {
		return s.mu.segments[n-1]
	}
	return nil
}

// roll begins the file whose first batch is b.
func (s *Store) roll(b Batch) (*file, error) {
	fs := s.opts.FS
	if s.current() == nil {
		if b.FromZero {
			b.Base = 0
		}
		if err := fs.MkdirAll(s.opts.Dir, 0o755); err != nil {
			return nil, fmt.Errorf("segment: %w", err)
		}
	} else if err := s.Flush(); err != nil {
		return nil, err
	}
	f := newFile(&s.opts, SegmentState{Base: b.Base, Sequence: b.Sequence, Created: b.Time, MaxTimestamp: noTimestamp})
	f.loaded, f.first = true, max(b.MaxTimestamp, -1)
	// The file may exist from before a crash. It is not truncated, because the journal may refer to its bytes (see WriteAhead).
	data, err := fs.OpenReadWrite(f.name(), vfs.WriteCategory)
	if err != nil {
		return nil, fmt.Errorf("segment: create: %w", err)
	}
	f.open = data
	s.newFiles = true
	s.mu.Lock()
	s.mu.segments, s.mu.sealed = append(s.mu.segments, f), false
	s.mu.Unlock()
	s.size = 0
	return f, nil
}

// find returns the segment that holds offset, nil when none does. The caller releases it.
func (s *Store) find(offset int64) (f *file, size int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	i := sort.Search(len(s.mu.segments), func(i int) bool { return s.mu.segments[i].state.Base > offset }) - 1
	if i < 0 || offset >= s.mu.end {
		return nil, 0
	}
	f = s.mu.segments[i]
	f.refs.Add(1)
	return f, f.flushed
}

// after returns the first offset of the segment after the one that holds offset. ok is false if there is none.
func (s *Store) after(offset int64) (base int64, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	i := sort.Search(len(s.mu.segments), func(i int) bool { return s.mu.segments[i].state.Base > offset })
	if i == len(s.mu.segments) {
		return 0, false
	}
	return s.mu.segments[i].state.Base, true
}

// Files lists the files of State, each with the number of its bytes that are valid.
func (s *Store) Files() []vfs.Extent {
	files := s.aborted.Files()
	for _, f := range s.mu.segments {
		files = append(files, vfs.Extent{Path: f.name(), Size: f.flushed},
			vfs.Extent{Path: f.indexName(), Size: indexHeaderSize + f.state.Indexed*indexEntrySize, Derived: true})
	}
	return files
}

// Paths names the files of one segment.
func Paths(opts Options, state SegmentState) []string {
	f := file{opts: &opts, state: state}
	return []string{f.name(), f.indexName()}
}
