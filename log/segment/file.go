package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/appender"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/record"
)

const (
	indexMagic      = "MDBSIDX\n"
	indexVersion    = 1
	indexHeaderSize = 32
	indexEntrySize  = 32
	noTimestamp     = math.MinInt64
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// indexEntry points at a batch.
type indexEntry struct {
	position  uint32 // in bytes from the start of the file
	offset    int64  // the batch's base offset
	maxBefore int64  // highest timestamp of the file's earlier batches, or noTimestamp
	sequence  uint64 // of the append that wrote the batch
}

// file is one segment: a file of record batches and a file with their sparse index. The index is loaded, and the batches are opened, on first
// use. Readers hold references, so a segment that retention or compaction removes stays readable until its last reader is done.
type file struct {
	opts  *Options
	state SegmentState // Indexed is the entries in the index file; Size is as of opening
	// refs counts the Store and the readers. The last release closes the file.
	refs     atomic.Int32
	appender *appender.Appender

	// These fields belong to the appending goroutine.
	dirty        bool         // the file has writes that are not synced
	maxTimestamp int64        // of all batches appended
	first        int64        // highest timestamp of the first batch, or noTimestamp if not read yet
	last         uint64       // sequence of the last append
	stamps       Stamps       // checksum of the batches' offsets, lengths and leader epochs
	written      atomic.Int64 // bytes whose writeback has been started

	// These fields are what readers see. The Store's mutex guards them.
	flushed   int64  // bytes that may be read
	published int64  // maxTimestamp of what is flushed
	sequence  uint64 // of the last flushed append
	// flushedStamps is stamps of what is flushed.
	flushedStamps atomic.Uint64

	// times is what is known of the records' timestamps. surveying is held while they are read.
	times struct {
		sync.Mutex
		Survey
	}
	surveying sync.Mutex

	// entries is the index; its loading and growth are guarded by mu.
	mu      sync.Mutex
	loaded  bool
	rebuilt bool // entries were rebuilt from the batches, and differ from the index file
	entries []indexEntry
	open    vfs.File // the file of batches, or nil while it is closed
}

func newFile(opts *Options, st SegmentState) *file {
	f := &file{opts: opts, state: st, flushed: st.Size, maxTimestamp: st.MaxTimestamp, published: st.MaxTimestamp, first: noTimestamp, last: st.Last,
		sequence: st.Last, stamps: st.Stamps}
	f.flushedStamps.Store(uint64(st.Stamps))
	f.times.Survey = st.Survey
	f.written.Store(st.Size)
	f.refs.Store(1)
	f.appender = appender.New(opts.FS, f.name())
	return f
}

func (f *file) name() string      { return f.path("log") }
func (f *file) indexName() string { return f.path("index") }

func (f *file) path(suffix string) string {
	name := fmt.Sprintf("%020d.%s", f.state.Base, suffix)
	if f.state.Generation > 0 {
		name = fmt.Sprintf("%020d-%d.%s", f.state.Base, f.state.Generation, suffix)
	}
	return f.opts.FS.PathJoin(f.opts.Dir, name)
}

// release drops a reference, and closes the file with the last one.
func (f *file) release() error {
	if f.refs.Add(-1) == 0 {
		return f.close()
	}
	return nil
}

// keep opens the file before it is unlinked, for readers that hold a reference and have not opened it yet. The last reader closes it.
func (f *file) keep() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.refs.Load() == 0 {
		return nil
	}
	if _, err := f.dataLocked(); err != nil {
		return fmt.Errorf("segment %s: %w", f.name(), err)
	}
	return nil
}

// remove deletes both files of a segment that has left the Store.
func (f *file) remove() error {
	remove := vfs.Remove
	if f.refs.Load() > 0 { // vfs.Remove shrinks the file first, which would break its readers
		remove = vfs.FS.Remove
	}
	for _, name := range []string{f.name(), f.indexName()} {
		if err := remove(f.opts.FS, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("segment: remove: %w", err)
		}
	}
	return nil
}

// data returns the file of batches, and opens it if necessary.
func (f *file) data() (vfs.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.dataLocked()
}

func (f *file) dataLocked() (vfs.File, error) {
	if f.open == nil {
		data, err := f.opts.FS.OpenReadWrite(f.name(), vfs.WriteCategory)
		if err != nil {
			return nil, err
		}
		f.open = data
	}
	return f.open, nil
}

func (f *file) close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.closeLocked()
}

func (f *file) closeLocked() error {
	if f.open == nil {
		return nil
	}
	err := f.open.Close()
	f.open = nil
	return err
}

// rest closes the file unless it has readers or unsynced writes. The kernel reports a failed writeback to the descriptors that are open, so
// closing a dirty file could lose the error.
func (f *file) rest() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dirty || f.refs.Load() > 1 {
		return nil
	}
	return f.closeLocked()
}

// write writes batches one after another from a position on, and returns their size. cached keeps them in the page cache.
func (f *file) write(batches [][]byte, at int64, cached bool) (size int64, err error) {
	data, err := f.data()
	if err == nil {
		defer f.appender.Rest() // Thousands of partitions cannot each keep a second descriptor.
		w := f.appender.Begin(data, at, cached)
		for _, p := range batches {
			_, _ = w.Write(p) // Finish returns the error.
			size += int64(len(p))
		}
		err = w.Finish()
	}
	if err != nil {
		return 0, fmt.Errorf("segment %s: write: %w", f.name(), err)
	}
	return size, nil
}

// index accounts for a batch that was appended at position, and adds an index entry if one is due. The index must be loaded.
func (f *file) index(b Batch, position uint32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := len(f.entries)
	if n == 0 || position-f.entries[n-1].position >= IndexInterval || b.Sequence-f.entries[n-1].sequence >= SequenceStride {
		f.entries = append(f.entries, indexEntry{position, b.Base, f.maxTimestamp, b.Sequence})
	}
	f.maxTimestamp, f.last = max(f.maxTimestamp, b.MaxTimestamp), b.Sequence
	f.stamps = f.stamps.extend(int64(position), b.Bytes)
}

// firstTimestamp is the highest timestamp of the first batch, -1 where there is none.
func (f *file) firstTimestamp() int64 {
	if f.first == noTimestamp {
		f.first = -1
		if p, err := f.readAt(nil, 0, record.HeaderSize); err == nil {
			if b, err := record.ParseHeader(p); err == nil {
				f.first = b.MaxTimestamp
			}
		}
	}
	return f.first
}

// publish shows readers the first size bytes, which must be all that was appended.
func (f *file) publish(size int64) {
	f.flushed, f.published, f.sequence = size, f.maxTimestamp, f.last
	f.flushedStamps.Store(uint64(f.stamps))
}

// sync writes the index entries that are not on the disk and makes both files durable.
func (f *file) sync() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	data, err := f.dataLocked()
	if err != nil {
		return fmt.Errorf("segment %s: %w", f.name(), err)
	}
	if err = vfs.WriteOut(data, f.written.Load(), f.flushed); err == nil {
		err = data.SyncData()
	}
	if err != nil {
		return errs.New(errs.Unavailable, "segment %s: sync failed, restart to recover: %w", f.name(), err)
	}
	f.appender.DropSynced(data)
	if f.refs.Load() == 1 { // closing frees a descriptor for the index, which thousands of partitions would leave none for
		if err := f.closeLocked(); err != nil {
			return fmt.Errorf("segment %s: %w", f.name(), err)
		}
	}
	if f.rebuilt || f.state.Indexed < int64(len(f.entries)) {
		if err := f.writeIndexLocked(); err != nil {
			return err
		}
	}
	f.dirty = false
	f.written.Store(f.flushed)
	return nil
}

// writeOut writes most of the first size bytes back to the disk. It uses its own descriptor, because the kernel reports a failed writeback
// once to each descriptor, and the next sync must still get that error.
func (f *file) writeOut(size int64) {
	data, err := f.opts.FS.Open(f.name())
	if err != nil {
		return // sync has more to do then
	}
	defer data.Close()
	if vfs.WriteOut(data, f.written.Load(), size) == nil {
		f.written.Store(size)
	}
}

func (f *file) writeIndexLocked() error {
	index, err := f.opts.FS.OpenReadWrite(f.indexName(), vfs.WriteCategory)
	if err != nil {
		return fmt.Errorf("segment %s: %w", f.indexName(), err)
	}
	defer index.Close()
	var p []byte
	if f.rebuilt {
		f.state.Indexed = 0
	}
	at := indexHeaderSize + f.state.Indexed*indexEntrySize
	if f.state.Indexed == 0 {
		at = 0
		p = encodeIndexHeader(f.state.Base)
	}
	for _, e := range f.entries[f.state.Indexed:] {
		p = e.append(p)
	}
	if _, err := index.WriteAt(p, at); err != nil {
		return fmt.Errorf("segment %s: write: %w", f.indexName(), err)
	}
	if err := index.SyncData(); err != nil {
		return errs.New(errs.Unavailable, "segment %s: sync failed, restart to recover: %w", f.indexName(), err)
	}
	f.state.Indexed, f.rebuilt = int64(len(f.entries)), false
	return nil
}

// load reads the index. It fails only for lack of file descriptors.
func (f *file) load() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.loadLocked()
}

// loadLocked reads the index at its first use. A missing or damaged index is rebuilt from the batches. They do not record the sequences of
// their appends, so every rebuilt entry gets the sequence of the file's first append.
func (f *file) loadLocked() error {
	if f.loaded {
		return nil
	}
	err := f.readIndexLocked()
	if err != nil && !vfs.Scarce(err) {
		err = f.rebuildLocked()
	}
	if vfs.Scarce(err) {
		return fmt.Errorf("segment %s: %w", f.indexName(), err)
	}
	f.loaded = true
	return nil
}

func (f *file) readIndexLocked() error {
	index, err := f.opts.FS.Open(f.indexName())
	if err != nil {
		return err
	}
	defer index.Close()
	p := make([]byte, indexHeaderSize+f.state.Indexed*indexEntrySize)
	if _, err := index.ReadAt(p, 0); err != nil && err != io.EOF {
		return err
	}
	entries, err := decodeIndex(p, f.state.Base)
	if err != nil {
		return err
	}
	if len(entries) == 0 && f.state.Size > 0 {
		return errs.New(errs.Corrupt, "bytes 0 to %d: no entries", indexHeaderSize) // a snapshot taken after earlier damage may name no entries
	}
	for i, e := range entries {
		isAscending := i == 0 || e.position > entries[i-1].position && e.offset > entries[i-1].offset
		if !isAscending || int64(e.position) >= f.state.Size {
			at := indexHeaderSize + i*indexEntrySize
			return errs.New(errs.Corrupt, "bytes %d to %d: entry %d is out of order", at, at+indexEntrySize, i)
		}
	}
	f.entries = entries
	return nil
}

// rebuildLocked builds the index from the headers of the batches. It stops at a damaged header, which a later read then reports.
func (f *file) rebuildLocked() error {
	f.entries, f.rebuilt = f.entries[:0], true
	data, err := f.dataLocked()
	if err != nil {
		return err
	}
	highest := int64(noTimestamp)
	header := make([]byte, record.HeaderSize)
	for at := int64(0); at < f.state.Size; {
		if _, err := data.ReadAt(header, at); err != nil {
			return err
		}
		b, err := record.ParseHeader(header)
		if err != nil {
			return err
		}
		if n := len(f.entries); n == 0 || at-int64(f.entries[n-1].position) >= IndexInterval {
			f.entries = append(f.entries, indexEntry{uint32(at), b.BaseOffset, highest, f.state.Sequence})
		}
		highest = max(highest, b.MaxTimestamp)
		at += record.Size(header)
	}
	return nil
}

// search returns the last index entry for which before holds. It returns an entry for the start of the file if there is none, or if the index
// cannot be loaded now.
func (f *file) search(before func(indexEntry) bool) indexEntry {
	f.mu.Lock()
	defer f.mu.Unlock()
	_ = f.loadLocked() // without the index, the caller walks from the start of the file
	i := sort.Search(len(f.entries), func(i int) bool { return !before(f.entries[i]) }) - 1
	if i < 0 {
		return indexEntry{offset: f.state.Base, maxBefore: noTimestamp, sequence: f.state.Sequence}
	}
	return f.entries[i]
}

func encodeIndexHeader(base int64) []byte {
	p := make([]byte, indexHeaderSize)
	be := binary.BigEndian
	copy(p, indexMagic)
	be.PutUint32(p[8:], indexVersion)
	be.PutUint64(p[16:], uint64(base))
	be.PutUint32(p[12:], crc32.Checksum(p[16:], castagnoli))
	return p
}

func (e indexEntry) append(p []byte) []byte {
	at := len(p)
	p = append(p, make([]byte, indexEntrySize)...)
	q := p[at:]
	be := binary.BigEndian
	be.PutUint32(q[4:], e.position)
	be.PutUint64(q[8:], uint64(e.offset))
	be.PutUint64(q[16:], uint64(e.maxBefore))
	be.PutUint64(q[24:], e.sequence)
	be.PutUint32(q, crc32.Checksum(q[4:], castagnoli))
	return p
}

// decodeIndex reads an index file: a header and whole entries.
func decodeIndex(p []byte, base int64) ([]indexEntry, error) {
	be := binary.BigEndian
	if !validIndexHeader(p, base) {
		return nil, errs.New(errs.Corrupt, "bytes 0 to %d: no index header of segment %d", indexHeaderSize, base)
	}
	p = p[indexHeaderSize:]
	entries := make([]indexEntry, 0, len(p)/indexEntrySize)
	for ; len(p) >= indexEntrySize; p = p[indexEntrySize:] {
		if be.Uint32(p) != crc32.Checksum(p[4:indexEntrySize], castagnoli) {
			at := indexHeaderSize + len(entries)*indexEntrySize
			return nil, errs.New(errs.Corrupt, "bytes %d to %d: index entry %d fails its CRC", at, at+indexEntrySize, len(entries))
		}
		entries = append(entries, indexEntry{be.Uint32(p[4:]), int64(be.Uint64(p[8:])), int64(be.Uint64(p[16:])), be.Uint64(p[24:])})
	}
	return entries, nil
}

func validIndexHeader(p []byte, base int64) bool {
	if len(p) < indexHeaderSize || string(p[:8]) != indexMagic {
		return false
	}
	be := binary.BigEndian
	storedVersion, checksum, storedBase := be.Uint32(p[8:]), be.Uint32(p[12:]), int64(be.Uint64(p[16:]))
	return storedVersion == indexVersion && checksum == crc32.Checksum(p[16:indexHeaderSize], castagnoli) && storedBase == base
}
