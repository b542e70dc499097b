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

// metaUndoFile, followed by the id of an undo file, has its undoExtent. A file without this key is garbage.
var metaUndoFile = []byte{spaceMeta, 'b'}

type undoFileID uint64

func (id undoFileID) name() string { return fmt.Sprintf("%016x%s", uint64(id), undoSuffix) }

func (id undoFileID) key() []byte {
	return binary.BigEndian.AppendUint64(metaUndoFile[:2:2], uint64(id))
}

// undoExtent says how many bytes of an undo file are in use, and the newest Position of its blocks. It is stored as encoding/binary writes it.
type undoExtent struct {
	Size int64
	Last delta.Position
}

// undoReference locates a block that was written to an undo file. The store keeps it instead of the block, as encoding/binary writes it.
type undoReference struct {
	Tag    byte
	File   undoFileID
	Offset int64
}

// undoFiles are the undo files of a store.
type undoFiles struct {
	// committing serializes the store's commits, and keeps them out while references are replaced.
	// sealing is held until a sealed file is durable.
	committing, sealing iolock.Mutex
	// obsolete has, for each file whose key is deleted, the sequence number of the deletion. No file is removed while its mutex is held.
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

// framedBlock is a block of undo records that waits in a batch. Its frame, the compressed block after a checksum and a length, begins at an
// offset of Batch.frames.
type framedBlock struct {
	key    []byte
	offset int
}

// putUndo stores an entry of an undoWriter. A large block waits in b.frames for the commit.
func (b *Batch) putUndo(key, value []byte) error {
	if !b.store.opts.UndoInFiles || b.spilled != nil || len(value) < minUndoFileBlockBytes || !isUndoBlock(key, value) {
		return b.afterWrite(b.b.Set(key, value, nil))
	}
	start := len(b.frames)
	b.pendingBlocks = append(b.pendingBlocks, framedBlock{append([]byte{}, key...), start})
	b.pendingBlockBytes += len(value)
	// The frame is a checksum of all that follows it, the compressed length in four bytes, and the compressed block.
	b.frames = append(b.frames, make([]byte, frameHeader+s2.MaxEncodedLen(len(value)))...)
	size := len(s2.Encode(b.frames[start+frameHeader:], value))
	b.frames = b.frames[:start+frameHeader+size]
	binary.BigEndian.PutUint32(b.frames[start+4:], uint32(size))
	binary.BigEndian.PutUint32(b.frames[start:], crc32.ChecksumIEEE(b.frames[start+4:]))
	return b.afterWrite(nil)
}

// writeBlocksToPebble moves the waiting blocks into the batch of Pebble.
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

// writeBlocksToUndoFile appends the waiting blocks to the open undo file, and adds their references to the batch. Pebble takes the blocks instead if
// the file cannot be written, or if they are not above the undo floor, up to which files are removed.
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
			offset := extent.Size - int64(len(b.frames)-f.offset) // The batch's frames are the last bytes of the extent.
			err = set(f.key, undoReference{undoReferenceTag, id, offset})
		}
	}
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
		id := undoFileID(rand.Uint64()) // random, so that no name is reused after a crash or a restore
		file, err := s.opts.FS.Create(s.undoPath(id), vfs.WriteCategory)
		if err != nil {
			return 0, undoExtent{}, false
		}
		f.open, f.id, f.writeFailed, f.extents[id] = file, id, false, undoExtent{}
	}
	if !f.writeFailed {
		_, err := f.open.Write(frames)
		f.writeFailed = err != nil
		if err == nil {
			f.extents[f.id] = undoExtent{f.extents[f.id].Size + int64(len(frames)), maxPosition(f.extents[f.id].Last, at)}
		}
	}
	return f.id, f.extents[f.id], !f.writeFailed
}

// sealUndo makes the open undo file durable and final. It returns the files in use, all of which are sealed.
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

// referenceIn returns the reference in the value of an undo key; ok is false if the value has the records themselves.
func referenceIn(value []byte) (ref undoReference, ok bool) {
	if len(value) == 0 || value[0] != undoReferenceTag {
		return ref, false
	}
	_, err := binary.Decode(value, binary.BigEndian, &ref)
	return ref, err == nil
}

// undoValue returns the record or block at an iterator. The caller must hold a snapshot that is no newer than the iterator, which keeps the
// undo file from being removed.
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

// visitUndo visits the records of the entry at an iterator.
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
	defer func() { _ = f.Close() }() // it was only read
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	frame := make([]byte, frameHeader)
	_, err = f.ReadAt(frame, offset)
	size := int64(binary.BigEndian.Uint32(frame[4:]))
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
