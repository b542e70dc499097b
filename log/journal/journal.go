package journal

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/appender"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// Options say where a journal is. The zero values of sizes are the defaults.
type Options struct {
	FS  vfs.FS
	Dir string
	// FileSize is the size at which the journal begins a new file. Default 64 MiB.
	FileSize limit.Bytes
	// FirstIndex is the index of the first entry if Open creates the journal. Default 1.
	FirstIndex uint64
	// Spares bounds the files kept for recycling. It should cover the files that one Release frees, or else new files must be zero-filled in
	// their place. Default 2.
	Spares int
}

const (
	defaultFileSize = 64 * limit.MiB
	// fillStep is how far ahead of the entries a new file is filled with zeros. Growing a file adds a metadata write to the next sync. The
	// step is large enough to make that rare, and small enough that a new database starts at once.
	fillStep      = 4 << 20
	defaultSpares = 2
	// minUnfilledEntryBytes is the size from which an entry extends a new file without zero-filling, because writing its bytes twice costs more than the
	// metadata.
	minUnfilledEntryBytes = 128 << 10
)

// Place is where one entry ends and the next begins, with the next entry's index and the CRC of its predecessor, which it must carry.
type Place struct {
	File   uint64
	Offset int64
	Index  uint64 // of the next entry
	Chain  uint32 // CRC of the entry before
}

// Entry is one entry as Open passes it to its visitor. Payload is valid only during the call.
type Entry struct {
	Term, Index uint64
	Payload     []byte
	// End is the place after the entry.
	End Place
}

// Journal is open for appending. Its methods are called by one goroutine at a time, except Release.
type Journal struct {
	// retiring is set between Retire, by which an erasure gets rid of all files so far, and the next write. retired is the number of the
	// last file that Retire has marked for removal.
	retiring atomic.Bool
	retired  atomic.Uint64

	opts      Options
	file      vfs.File
	appender  *appender.Appender // of file
	uncached  bool               // see BypassCache
	header    fileHeader
	end       Place
	synced    Place // what Sync made durable
	allocated int64 // bytes of the file that have their space on the disk
	lastFile  uint64
	failed    error // the error of a failed Sync, which is final
	closed    bool

	mu releasedFiles // the files that recovery no longer needs, and their lock
}

func (o Options) name(number uint64) string {
	return o.FS.PathJoin(o.Dir, fmt.Sprintf("%016x.journal", number))
}

func parseName(name string) (number uint64, ok bool) {
	digits, ok := strings.CutSuffix(name, ".journal")
	if !ok || len(digits) != 16 {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 16, 64)
	return number, err == nil && number > 0
}

// End is the place after the last written entry.
func (j *Journal) End() Place { return j.end }

// BypassCache says whether the next large entries are written past the page cache, which costs less. The next Open then reads them from the
// disk. A Log never does that, because members that lag get their entries from its files.
func (j *Journal) BypassCache(on bool) { j.uncached = on }

// MaxPayload returns the recommended limit of a payload: half a file, so that one large entry does not leave a file nearly empty. Write
// accepts larger payloads, and extends a file beyond FileSize for one that does not fit.
func (j *Journal) MaxPayload() int {
	return int(min(j.opts.FileSize/2, limit.Journal)) - EntryHeaderSize
}

// Write appends an entry. The first EntryHeaderSize bytes of p are room for its header, and the rest is the payload. p is not kept. The entry
// is durable after the next Sync. After an error the entry is not in the journal.
func (j *Journal) Write(term uint64, p []byte) error {
	return j.WritePieces(term, len(p), slices.Values([][]byte{p}))
}

// WritePieces is Write for an entry of size bytes that the caller supplies piece by piece, and so need not copy into one buffer.
// The first piece must include the room for the header.
func (j *Journal) WritePieces(term uint64, size int, pieces iter.Seq[[]byte]) error {
	return j.write(entryHeader{length: uint32(size - EntryHeaderSize), term: term, index: j.end.Index}, pieces)
}

// write fills in the header fields that depend on the entry's place, and writes the entry.
func (j *Journal) write(h entryHeader, pieces iter.Seq[[]byte]) error {
	if j.failed != nil {
		return j.failed
	}
	if j.closed {
		return errs.New(errs.Unavailable, "the journal is closed")
	}
	if err := j.rollIfRetiring(); err != nil {
		return err
	}
	space := h.alignedSize()
	if j.end.Offset+space > int64(j.opts.FileSize) && j.end.Offset > fileHeaderSize {
		if err := j.roll(); err != nil {
			return err
		}
	}
	if err := j.preallocate(appender.RoundUp(j.end.Offset + space)); err != nil {
		return err
	}
	h.chain, h.salt, h.syncedFile, h.syncedOffset = j.end.Chain, j.header.salt, j.synced.File, uint64(j.synced.Offset)
	crc, err := j.put(h, pieces)
	if err != nil {
		return fmt.Errorf("journal %s: write: %w", j.opts.name(j.header.number), err)
	}
	j.end = Place{j.header.number, j.end.Offset + space, h.nextIndex(), crc}
	return nil
}

// put writes an entry and returns its CRC. The CRC is not written before the entry's last byte, and until then the entry looks torn.
func (j *Journal) put(h entryHeader, pieces iter.Seq[[]byte]) (crc uint32, err error) {
	w, size := j.appender.Begin(j.file, j.end.Offset, !j.uncached), int64(0)
	for p := range pieces {
		covered := p
		if size == 0 {
			h.encode(p)
			clear(p[:4])
			covered = p[4:]
		}
		crc, size = crc32.Update(crc, castagnoli, covered), size+int64(len(p))
		if _, err := w.Write(p); err != nil {
			return 0, w.Finish()
		}
	}
	if want := h.size() + int64(h.length); size != want {
		return 0, errors.Join(errs.New(errs.Internal, "an entry of %d bytes was to have %d", size, want), w.Finish())
	}
	var head [4]byte
	binary.BigEndian.PutUint32(head[:], crc)
	return crc, w.FinishWith(head[:])
}

// Mark writes an empty entry. Like every entry it records how far the journal is synced, so recovery can tell damage in the previous entry
// from a torn tail. The caller writes a mark when the journal falls idle and before it is closed.
func (j *Journal) Mark(term uint64) error {
	return j.Write(term, make([]byte, EntryHeaderSize))
}

// Sync makes every written entry durable. Its error is final.
func (j *Journal) Sync() error {
	if j.failed != nil {
		return j.failed
	}
	if err := j.file.SyncData(); err != nil {
		j.failed = errs.New(errs.Unavailable, "journal %s: sync failed, restart to recover: %w", j.opts.name(j.header.number), err)
		return j.failed
	}
	j.synced = j.end
	return nil
}

// preallocate gives the file space up to end, so that no write fails half done. It fills the space with zeros if that pays, because writing
// entries there then changes no metadata.
func (j *Journal) preallocate(end int64) error {
	// The padding of the next entry covers the rest of a partial block.
	from := appender.RoundUp(max(j.allocated, j.end.Offset))
	if end <= from {
		return nil
	}
	name := j.opts.name(j.header.number)
	if end-from >= minUnfilledEntryBytes || end > int64(j.opts.FileSize) {
		// Other errors come from a file system that cannot reserve space.
		if err := j.file.Preallocate(from, end-from); vfs.Scarce(err) {
			return fmt.Errorf("journal %s: fill: %w", name, err)
		}
		j.allocated = end
		return nil
	}
	target := min((end+fillStep-1)/fillStep*fillStep, int64(j.opts.FileSize))
	filler := appender.New(j.opts.FS, name)
	defer filler.Rest()
	w := filler.Begin(j.file, from, !j.uncached)
	for left := target - from; left > 0; left -= int64(len(zeros)) {
		_, _ = w.Write(zeros[:min(left, int64(len(zeros)))]) // Finish returns the error.
	}
	if err := w.Finish(); err != nil {
		return fmt.Errorf("journal %s: fill: %w", name, err)
	}
	j.allocated = target
	return nil
}

var zeros [32 << 10]byte

// roll syncs the current file and begins the next one.
func (j *Journal) roll() error {
	if j.synced != j.end {
		if err := j.Sync(); err != nil {
			return err
		}
	}
	h := fileHeader{
		number: j.lastFile + 1, salt: newSalt(), firstIndex: j.end.Index, chain: j.end.Chain,
		previous: j.end.File, previousEnd: uint64(j.end.Offset),
	}
	file, filled, err := j.startFile(h)
	if err != nil {
		return err
	}
	old := j.file
	j.appender.Rest()
	j.file, j.header, j.allocated, j.lastFile = file, h, filled, h.number
	j.appender = appender.NewPadded(j.opts.FS, j.opts.name(h.number))
	j.end = Place{h.number, fileHeaderSize, j.end.Index, j.end.Chain}
	j.synced = j.end
	if err := old.Close(); err != nil {
		return fmt.Errorf("journal %s: close: %w", j.opts.name(h.previous), err)
	}
	return nil
}

// startFile creates or recycles the file for the header h, and syncs the header and the directory entry. The header says where the previous file
// ends, so that file must not grow once the header is written. Everything that can fail for lack of a descriptor therefore comes first.
func (j *Journal) startFile(h fileHeader) (_ vfs.File, filled int64, err error) {
	name := j.opts.name(h.number)
	dir, err := j.opts.FS.OpenDir(j.opts.Dir)
	if err != nil {
		return nil, 0, fmt.Errorf("journal: %w", err)
	}
	defer dir.Close() // nothing is written through it, so its error does not matter
	file, err := j.recycle(name)
	if err != nil {
		return nil, 0, err
	}
	defer func() {
		if err != nil {
			file.Close()
		}
	}()
	stat, err := file.Stat()
	if err != nil {
		return nil, 0, fmt.Errorf("journal %s: %w", name, err)
	}
	block := make([]byte, fileHeaderSize)
	h.encode(block)
	if _, err = file.WriteAt(block, 0); err != nil {
		return nil, 0, fmt.Errorf("journal %s: write: %w", name, err)
	}
	if err = file.Sync(); err == nil {
		err = dir.Sync()
	}
	if err != nil {
		j.failed = errs.New(errs.Unavailable, "journal %s: sync failed, restart to recover: %w", name, err)
		return nil, 0, j.failed
	}
	return file, max(fileHeaderSize, stat.Size()), nil
}

// Close closes the file. It writes and syncs nothing.
func (j *Journal) Close() error {
	if j.closed {
		return nil
	}
	j.closed = true
	j.appender.Rest()
	return j.file.Close()
}

func newSalt() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}
