package heap

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/klauspost/compress/s2"

	"github.com/miracledb/miracledb/internal/appender"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/internal/poison"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/views"
)

// Large blocks of undo records (previous values of rows) are appended to undo files, and Pebble stores only a reference to each, so that no
// memtable, flush or compaction handles their bytes. So are the large entries of queues (queue.go), to files of their own. Every flush first
// seals the open files, which means that it syncs and closes them. A durable reference therefore leads to a durable, immutable file.
// undoexpiry.go removes the files.
const (
	// A reference has one of these tags. The frame of an undo block is compressed, and that of a queue's entry is not.
	undoReferenceTag  = 3
	queueReferenceTag = 4
	undoSuffix        = ".undo"
	// minUndoFileBlockBytes is the size from which a block goes to an undo file.
	minUndoFileBlockBytes = 4 << 10
	// frameHeader is the size of the checksum and the length that precede the value of a frame.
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
// records.
type undoExtent struct {
	Size int64
	Last delta.Position
	// ends is nil unless the file has the entries of queues instead. It has the Pebble key of the last entry of each, and Last is then endless.
	ends [][]byte
}

// extentSize is the length of an undoExtent's encoding up to its ends.
const extentSize = 8 + delta.PositionSize

func (e undoExtent) encode() []byte {
	out := e.Last.AppendBinary(binary.BigEndian.AppendUint64(nil, uint64(e.Size)))
	for _, key := range e.ends {
		out = append(append(out, byte(len(key))), key...)
	}
	return out
}

func decodeExtent(value []byte) (e undoExtent, ok bool) {
	if len(value) < extentSize {
		return e, false
	}
	last, err := delta.DecodePosition(value[8:extentSize])
	e.Size, e.Last = int64(binary.BigEndian.Uint64(value)), last
	for rest := value[extentSize:]; len(rest) > 0; rest = rest[1+int(rest[0]):] {
		if int(rest[0]) < prefixSize || int(rest[0]) >= len(rest) {
			return e, false
		}
		e.ends = append(e.ends, bytes.Clone(rest[1:][:rest[0]]))
	}
	return e, err == nil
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
		// undo and queues are the files to which frames are appended.
		undo, queues openFile
	}
}

// openFile is a file that takes frames. The zero value has no file yet.
type openFile struct {
	id       undoFileID
	file     vfs.File
	appender *appender.Appender
	// hasFailed is set once a write has failed.
	hasFailed bool
}

func (s *Store) undoPath(id undoFileID) string { return s.opts.FS.PathJoin(s.opts.Dir, id.name()) }

// pendingFrames are the values that a batch's commit will append to one file outside Pebble. A frame is a checksum of all that follows it, a
// length in four bytes, and the value.
type pendingFrames struct {
	// tag is that of their references.
	tag    byte
	frames []byte
	// keys has the Pebble key of each value, and offsets the start of its frame.
	keys    [][]byte
	offsets []int
}

// add appends a frame. fill gets room bytes, and returns how many of them the value takes.
func (p *pendingFrames) add(key []byte, room int, fill func([]byte) int) (value []byte) {
	start := len(p.frames)
	p.keys, p.offsets = append(p.keys, bytes.Clone(key)), append(p.offsets, start)
	frame := p.frames
	if need := frameHeader + room; cap(frame)-start < need {
		frame = slices.Grow(frame, max(need, start)) // append alone would grow it by a quarter, and copy each frame five times.
	}
	size := fill(frame[start+frameHeader : start+frameHeader+room])
	p.frames = frame[:start+frameHeader+size]
	binary.BigEndian.PutUint32(p.frames[start+4:], uint32(size))
	binary.BigEndian.PutUint32(p.frames[start:], crc32.ChecksumIEEE(p.frames[start+4:]))
	return p.value(len(p.keys) - 1)
}

func (p *pendingFrames) value(i int) []byte {
	frame := p.frames[p.offsets[i]:]
	return slices.Clip(frame[frameHeader:][:binary.BigEndian.Uint32(frame[4:])])
}

// putUndo adds an undo record, or a block of them, to the batch. With Options.UndoInFiles, a large block does not enter Pebble. It is
// compressed into a frame instead, and the commit appends it to a separate file.
func (b *Batch) putUndo(key, value []byte) error {
	if !b.store.opts.UndoInFiles || b.spilled != nil || len(value) < minUndoFileBlockBytes || !isUndoBlock(key, value) {
		return b.afterWrite(b.b.Set(key, value, nil))
	}
	b.pendingBytes += len(value)
	b.pendingUndo.add(key, s2.MaxEncodedLen(len(value)), func(room []byte) int {
		return len(s2.Encode(room, value)) //lint:ignore SA1019 Undo files are stored in this format.
	})
	return b.afterWrite(nil)
}

// writeFramesToPebble adds the values that were waiting to go into a separate file to the Pebble batch instead.
func (b *Batch) writeFramesToPebble(p *pendingFrames) (err error) {
	for i := 0; i < len(p.keys) && err == nil; i++ {
		var value []byte
		if value, err = unpackFrame(p.tag, p.value(i)); err == nil {
			err = b.b.Set(p.keys[i], value, nil)
		}
	}
	*p = pendingFrames{tag: p.tag}
	return err
}

func unpackFrame(tag byte, value []byte) ([]byte, error) {
	if tag == queueReferenceTag {
		return value, nil
	}
	return s2.Decode(nil, value)
}

// writeBlocksToUndoFile is writeFrames for the batch's large blocks of undo records. They go into Pebble instead if they begin at or below
// floor, because a file with only such records may be removed at any time.
func (b *Batch) writeBlocksToUndoFile(floor delta.Position) error {
	p := &b.pendingUndo
	if len(p.keys) == 0 {
		return nil
	}
	if first, _ := delta.DecodePosition(p.keys[0][prefixSize:]); !floor.Less(first) {
		return b.writeFramesToPebble(p)
	}
	return b.writeFrames(p, &b.buffers.undoFrames)
}

// writeFrames appends values to the open file for their tag, and adds a reference to each to the Pebble batch. The values go into Pebble
// instead if the file cannot be written. Their buffer is left in spare for the next batch, unless it has grown large.
func (b *Batch) writeFrames(p *pendingFrames, spare *[]byte) error {
	if len(p.keys) == 0 {
		return nil
	}
	id, extent, ok := b.store.appendFrames(p, b.pos)
	if !ok {
		return b.writeFramesToPebble(p)
	}
	err := b.b.Set(id.key(), extent.encode(), nil)
	for i := 0; i < len(p.keys) && err == nil; i++ {
		// The batch's frames have just been appended, so they are the last bytes of the file.
		offset := extent.Size - int64(len(p.frames)-p.offsets[i])
		var reference []byte
		if reference, err = binary.Append(nil, binary.BigEndian, undoReference{p.tag, id, offset}); err == nil {
			err = b.b.Set(p.keys[i], reference, nil)
		}
	}
	if cap(p.frames) <= int(b.store.opts.Batch/2) {
		poison.Bytes(p.frames)
		*spare = p.frames[:0]
	}
	return err
}

// appendFrames appends frames to the open file for their tag, which it creates if necessary. ok is false if the file cannot be written.
func (s *Store) appendFrames(p *pendingFrames, at delta.Position) (_ undoFileID, _ undoExtent, ok bool) {
	files := &s.undoFiles.mu
	files.Lock()
	defer files.Unlock()
	f, isUndo := &files.queues, p.tag == undoReferenceTag
	if isUndo {
		f = &files.undo
	}
	if f.file == nil {
		id := undoFileID(rand.Uint64()) // The id is random, so that no name is reused after a crash or a restore.
		file, err := s.opts.FS.Create(s.undoPath(id), vfs.WriteCategory)
		if err != nil {
			return 0, undoExtent{}, false
		}
		*f, files.extents[id] = openFile{id: id, file: file, appender: appender.New(s.opts.FS, s.undoPath(id))}, undoExtent{}
	}
	extent := files.extents[f.id]
	// The end of a file is undefined after a write fails, so such a file takes no further frames.
	if !f.hasFailed {
		// Subscribers soon read undo records, but only a replay reads a queue.
		w := f.appender.Begin(f.file, extent.Size, isUndo)
		_, _ = w.Write(p.frames) // Finish returns its error.
		f.hasFailed = w.Finish() != nil
	}
	if f.hasFailed {
		return 0, undoExtent{}, false
	}
	extent.Size += int64(len(p.frames))
	if isUndo {
		extent.Last = maxPosition(extent.Last, at)
	} else {
		extent.Last, extent.ends = endless, withEnds(extent.ends, p.keys)
	}
	files.extents[f.id] = extent
	return f.id, extent, true
}

// sealUndo syncs and closes the files to which frames are being appended, so that later frames go to new files. It returns all such files
// that are in use, which are then durable and immutable.
func (s *Store) sealUndo() map[undoFileID]undoExtent {
	f := &s.undoFiles
	f.sealing.Lock()
	defer f.sealing.Unlock()
	f.mu.Lock()
	open, sealed := []openFile{f.mu.undo, f.mu.queues}, maps.Clone(f.mu.extents)
	f.mu.undo, f.mu.queues = openFile{}, openFile{}
	f.mu.Unlock()
	for _, one := range open {
		if one.file == nil {
			continue
		}
		one.appender.Rest()
		if err := errors.Join(vfs.WriteOut(one.file, 0, sealed[one.id].Size), one.file.Sync(), one.file.Close(), vfs.SyncDir(s.db.WaitingFS(), s.opts.Dir)); err != nil {
			s.opts.Fatal(wrap("sync "+s.undoPath(one.id), err))
		}
	}
	return sealed
}

// referenceIn decodes a value of the undo keyspace or of a queue that points into a file outside Pebble. ok is false for any other value.
func referenceIn(value []byte) (ref undoReference, ok bool) {
	if len(value) == 0 || value[0] != undoReferenceTag && value[0] != queueReferenceTag {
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
	if err == nil {
		value, err = s.resolve(value)
	}
	return value, wrap("read undo", err)
}

// resolve returns the value to which a reference points, or its argument if that is no reference.
func (s *Store) resolve(value []byte) ([]byte, error) {
	ref, ok := referenceIn(value)
	if !ok {
		return value, nil
	}
	value, err := s.readFrame(s.db.WaitingFS(), ref.File, ref.Offset)
	if err == nil {
		return unpackFrame(ref.Tag, value)
	}
	if errs.Is(err, errs.Corrupt) {
		s.db.NoteDamage(err)
	}
	return nil, err
}

// visitUndo visits the undo records of the Pebble entry at which the iterator is positioned.
func (s *Store) visitUndo(it *pebble.Iterator, visit undoVisitor) error {
	value, err := s.undoValue(it)
	if err != nil {
		return err
	}
	return eachUndo(it.Key(), value, visit)
}

// readFrame returns the value of the frame at an offset of an undo file. Errors: Corrupt.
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
