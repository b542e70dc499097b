package heap

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/klauspost/compress/s2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/views"
)

// Large blocks of undo records (previous values of rows) are appended to undo files, and Pebble stores only a reference to each, so that no
// memtable, flush or compaction handles their bytes. Every flush first seals the open undo file, which means that it syncs and closes it. A
// durable reference therefore leads to a durable, immutable file. undoexpiry.go removes the files.
const (
	undoReferenceTag = 3
	undoSuffix       = ".undo"
	// minUndoFileBlockBytes is the size from which a block goes to an undo file.
	minUndoFileBlockBytes = 4 << 10
	// frameHeader is the size of the checksum and the length that precede a compressed block.
	frameHeader = 8
)

// metaUndoFile is the prefix of the key that registers a file of undo records. The file's id follows, and the value is the file's undoExtent.
// A file without such a key is garbage.
var metaUndoFile = []byte{spaceMeta, 'b'}

type undoFileID uint64

func (id undoFileID) name() string { return fmt.Sprintf("%016x%s", uint64(id), undoSuffix) }

func (id undoFileID) key() []byte {
	return binary.BigEndian.AppendUint64(metaUndoFile[:2:2], uint64(id))
}

// undoExtent describes a file of undo records. Size is the number of its bytes that are in use, and Last is the newest Position of its
// records. The struct is stored in Pebble in the format of encoding/binary.
type undoExtent struct {
	Size int64
	Last delta.Position
}

// undoReference locates a block of undo records in a file outside Pebble. Pebble stores it instead of the block, in the format of
// encoding/binary.
type undoReference struct {
	Tag    byte
	File   undoFileID
	Offset int64
}

// undoFiles tracks the files in which a store keeps large blocks of undo records outside Pebble.
type undoFiles struct {
	// committing serializes the store's commits. It is also held while blocks are moved from the files into Pebble. sealing is held while the
	// open file is synced and closed, so that a second caller of sealUndo waits until the file is durable.
	committing, sealing iolock.Mutex
	// obsolete has the files that are no longer registered in Pebble, but are still on disk. Each maps to Pebble's sequence number at the
	// deletion of its key, because older snapshots may still read the file. Holding the mutex keeps the files from being removed.
	obsolete struct {
		iolock.Mutex
		since map[undoFileID]pebble.SeqNum
	}
	mu struct {
		sync.Mutex
		extents map[undoFileID]undoExtent
		// open is the file to which blocks are appended, or nil. writeFailed is set once a write to it has failed.
		open        vfs.File
		id          undoFileID
		writeFailed bool
	}
}

func (s *Store) undoPath(id undoFileID) string { return s.opts.FS.PathJoin(s.opts.Dir, id.name()) }

// framedBlock is a block of undo records that the batch's commit will append to a file outside Pebble. key is the block's Pebble key. offset
// is where the block's frame begins in Batch.frames. A frame is a checksum, a length and the compressed block.
type framedBlock struct {
	key    []byte
	offset int
}

// putUndo adds an undo record, or a block of them, to the batch. With Options.UndoInFiles, a large block does not enter Pebble. It is
// compressed into b.frames instead, and the commit appends it to a separate file.
func (b *Batch) putUndo(key, value []byte) error {
	if !b.store.opts.UndoInFiles || b.spilled != nil || len(value) < minUndoFileBlockBytes || !isUndoBlock(key, value) {
		return b.afterWrite(b.b.Set(key, value, nil))
	}
	start := len(b.frames)
	b.pendingBlocks = append(b.pendingBlocks, framedBlock{append([]byte{}, key...), start})
	b.pendingBlockBytes += len(value)
	// The frame is a checksum of all that follows it, the compressed length in four bytes, and the compressed block.
	b.frames = append(b.frames, make([]byte, frameHeader+s2.MaxEncodedLen(len(value)))...)
	size := len(s2.Encode(b.frames[start+frameHeader:], value)) //lint:ignore SA1019 Undo files are stored in this format.
	b.frames = b.frames[:start+frameHeader+size]
	binary.BigEndian.PutUint32(b.frames[start+4:], uint32(size))
	binary.BigEndian.PutUint32(b.frames[start:], crc32.ChecksumIEEE(b.frames[start+4:]))
	return b.afterWrite(nil)
}

// writeBlocksToPebble decompresses the blocks of undo records that were waiting to go into a separate file, and adds them to the Pebble batch
// instead.
func (b *Batch) writeBlocksToPebble() (err error) {
	var block []byte
	for i := 0; i < len(b.pendingBlocks) && err == nil; i++ {
		frame := b.frames[b.pendingBlocks[i].offset:]
		if block, err = s2.Decode(block, frame[frameHeader:][:binary.BigEndian.Uint32(frame[4:])]); err == nil {
			err = b.b.Set(b.pendingBlocks[i].key, block, nil)
		}
	}
	b.pendingBlocks, b.frames, b.pendingBlockBytes = nil, nil, 0
	return err
}

// writeBlocksToUndoFile appends the batch's large blocks of undo records to the open undo file, and adds a reference to each block to the
// Pebble batch. The blocks go into Pebble instead if the file cannot be written. They also do if they begin at or below floor, because a file
// with only such records may be removed at any time.
func (b *Batch) writeBlocksToUndoFile(floor delta.Position) error {
	if len(b.pendingBlocks) == 0 {
		return nil
	}
	if first, _ := delta.DecodePosition(b.pendingBlocks[0].key[prefixSize:]); !floor.Less(first) {
		return b.writeBlocksToPebble()
	}
	id, extent, ok := b.store.appendFrames(b.frames, b.pos)
	if !ok {
		return b.writeBlocksToPebble()
	}
	set := func(key []byte, data any) error {
		value, err := binary.Append(nil, binary.BigEndian, data)
		if err != nil {
			return err
		}
		return b.b.Set(key, value, nil)
	}
	err := set(id.key(), extent)
	for _, f := range b.pendingBlocks {
		if err == nil {
			// The batch's frames have just been appended, so they are the last bytes of the file.
			offset := extent.Size - int64(len(b.frames)-f.offset)
			err = set(f.key, undoReference{undoReferenceTag, id, offset})
		}
	}
	// The next batch reuses the buffer, unless it has grown large.
	if cap(b.frames) <= int(b.store.opts.Batch/8) {
		b.buffers.frames = b.frames[:0]
	}
	return err
}

// appendFrames appends frames to the open undo file, which it creates if necessary. ok is false if the file cannot be written.
func (s *Store) appendFrames(frames []byte, at delta.Position) (_ undoFileID, _ undoExtent, ok bool) {
	f := &s.undoFiles.mu
	f.Lock()
	defer f.Unlock()
	if f.open == nil {
		id := undoFileID(rand.Uint64()) // The id is random, so that no name is reused after a crash or a restore.
		file, err := s.opts.FS.Create(s.undoPath(id), vfs.WriteCategory)
		if err != nil {
			return 0, undoExtent{}, false
		}
		f.open, f.id, f.writeFailed, f.extents[id] = file, id, false, undoExtent{}
	}
	// A failed write may have left some of its bytes, so the offsets of later frames would be wrong. The file therefore takes no more frames.
	if !f.writeFailed {
		_, err := f.open.Write(frames)
		f.writeFailed = err != nil
		if err == nil {
			f.extents[f.id] = undoExtent{f.extents[f.id].Size + int64(len(frames)), maxPosition(f.extents[f.id].Last, at)}
		}
	}
	return f.id, f.extents[f.id], !f.writeFailed
}

// sealUndo syncs and closes the file to which blocks of undo records are being appended, so that later blocks go to a new file. It returns
// all files of undo records that are in use, which are then durable and immutable.
func (s *Store) sealUndo() map[undoFileID]undoExtent {
	f := &s.undoFiles
	f.sealing.Lock()
	defer f.sealing.Unlock()
	f.mu.Lock()
	file, id, sealed := f.mu.open, f.mu.id, maps.Clone(f.mu.extents)
	f.mu.open = nil
	f.mu.Unlock()
	if file != nil {
		if err := errors.Join(vfs.WriteOut(file, 0, sealed[id].Size), file.Sync(), file.Close(), vfs.SyncDir(s.db.WaitingFS(), s.opts.Dir)); err != nil {
			s.opts.Fatal(wrap("sync "+s.undoPath(id), err))
		}
	}
	return sealed
}

// referenceIn decodes a value of the undo keyspace that points to a block in a file outside Pebble. ok is false if the value holds the undo
// records itself.
func referenceIn(value []byte) (ref undoReference, ok bool) {
	if len(value) == 0 || value[0] != undoReferenceTag {
		return ref, false
	}
	_, err := binary.Decode(value, binary.BigEndian, &ref)
	return ref, err == nil
}

// undoValue returns the undo record, or the block of them, at which the iterator is positioned. If the entry points into a file outside
// Pebble, it reads the block from that file. The caller must hold a Pebble snapshot that is no newer than the iterator, which keeps the file
// from being removed.
func (s *Store) undoValue(it *pebble.Iterator) ([]byte, error) {
	value, err := it.ValueAndErr()
	ref, ok := referenceIn(value)
	if !ok {
		return value, wrap("read undo", err)
	}
	compressed, err := s.readFrame(s.db.WaitingFS(), ref.File, ref.Offset)
	if err == nil {
		value, err = s2.Decode(nil, compressed)
	} else if errs.Is(err, errs.Corrupt) {
		s.db.NoteDamage(err)
	}
	return value, wrap("read undo", err)
}

// visitUndo visits the undo records of the Pebble entry at which the iterator is positioned.
func (s *Store) visitUndo(it *pebble.Iterator, visit undoVisitor) error {
	value, err := s.undoValue(it)
	if err != nil {
		return err
	}
	return eachUndo(it.Key(), value, visit)
}

// readFrame returns the compressed block at an offset of an undo file. Errors: Corrupt.
func (s *Store) readFrame(fs vfs.FS, id undoFileID, offset int64) ([]byte, error) {
	f, err := fs.Open(s.undoPath(id))
	if errors.Is(err, os.ErrNotExist) {
		return nil, s.damagedUndo(id, offset)
	} else if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // The file was only read, so a failure to close it loses nothing.
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	frame := make([]byte, frameHeader)
	_, err = f.ReadAt(frame, offset)
	size := int64(binary.BigEndian.Uint32(frame[4:]))
	// A damaged length must not cause a huge allocation. If it exceeds the file, frame keeps only the header, and counts as incomplete below.
	if err == nil && size <= info.Size()-offset {
		frame = make([]byte, frameHeader+size)
		_, err = f.ReadAt(frame, offset)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return frame[frameHeader:], err
	}
	isIncomplete := err != nil || len(frame) == frameHeader
	if isIncomplete || crc32.ChecksumIEEE(frame[4:]) != binary.BigEndian.Uint32(frame) {
		return nil, s.damagedUndo(id, offset)
	}
	return frame[frameHeader:], err
}

func (s *Store) damagedUndo(id undoFileID, offset int64) error {
	return errs.New(errs.Corrupt, "heap: %s is damaged or missing at byte %d", s.undoPath(id), offset).WithHint("%s", views.Remedy(s.opts.Dir))
}
