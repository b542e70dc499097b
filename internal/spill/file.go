package spill

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/vfs"
)

const (
	// HeaderBytes is what a block takes in a File beside its data: the length of the data, and its checksum.
	HeaderBytes = 8
	// keptBuffer is the largest buffer that a File keeps for its next write.
	keptBuffer = 4 << 20
	// readAhead is how much a Reader reads at once by default.
	readAhead = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum covers the offset too, so that neither zeros nor a block in the wrong place pass for a valid block.
func checksum(offset int64, data []byte) uint32 {
	return crc32.Update(^uint32(offset)>>1, castagnoli, data)
}

// File is a temporary sequence of blocks. One goroutine writes it, and any may read the blocks that have been flushed.
type File struct {
	space *Space
	name  string
	path  string
	file  vfs.File // nil until the first write
	// flushed is the offset at which pending begins. extent is the size on disk, which Truncate does not lower.
	flushed, extent int64
	pending         []byte
	tooLarge        bool // a pending block is too large for its header
}

// Block is the place of a block in its File. Size is that of its data.
type Block struct {
	Offset int64
	Size   int
}

// End is the offset of the following block.
func (b Block) End() int64 { return b.Offset + HeaderBytes + int64(b.Size) }

// NewFile returns an empty File, which touches the disk at its first Flush. name begins the name of the file.
func (s *Space) NewFile(name string) *File { return &File{space: s, name: name} }

// Size is the offset of the next block.
func (f *File) Size() int64 { return f.flushed + int64(len(f.pending)) }

// Flushed is the offset up to which blocks can be read.
func (f *File) Flushed() int64 { return f.flushed }

// Add copies a block into the File's buffer. It can be read after Flush.
func (f *File) Add(data []byte) Block {
	b := Block{f.Size(), len(data)}
	f.pending = appendBlock(f.pending, b.Offset, data)
	f.tooLarge = f.tooLarge || len(data) > math.MaxUint32
	return b
}

func appendBlock(dst []byte, offset int64, data []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(data)))
	dst = binary.LittleEndian.AppendUint32(dst, checksum(offset, data))
	return append(dst, data...)
}

// Flush writes the buffer. After an error the blocks are still in it.
func (f *File) Flush() error {
	if len(f.pending) == 0 {
		return nil
	}
	if f.tooLarge {
		return diskError(errors.New("a block is larger than 4 GiB"))
	}
	if err := f.writeAt(f.pending, f.flushed); err != nil {
		return err
	}
	f.flushed, f.pending = f.Size(), f.pending[:0]
	if cap(f.pending) > keptBuffer {
		f.pending = nil
	}
	return nil
}

// Append is Add and Flush. After an error the File lacks the block.
func (f *File) Append(data []byte) (Block, error) {
	b := f.Add(data)
	err := f.Flush()
	if err != nil {
		f.Truncate(b.Offset)
	}
	return b, err
}

// Replace overwrites a flushed block with data of the same size. Nobody may read the block meanwhile.
func (f *File) Replace(b Block, data []byte) error {
	if len(data) != b.Size || b.End() > f.flushed {
		panic("spill: the replacement does not fit a flushed block")
	}
	kept := len(f.pending)
	buffer := appendBlock(f.pending, b.Offset, data)
	f.pending = buffer[:kept]
	return f.writeAt(buffer[kept:], b.Offset)
}

func (f *File) writeAt(data []byte, offset int64) error {
	if f.file == nil {
		if err := f.create(); err != nil {
			return err
		}
	}
	growth := max(0, offset+int64(len(data))-f.extent)
	err := f.space.write(growth, func() error {
		_, err := f.file.WriteAt(data, offset)
		return err
	})
	if err != nil {
		return err
	}
	f.extent += growth
	f.space.count(growth)
	return nil
}

func (f *File) create() error {
	f.path = f.space.newPath(f.name)
	return f.space.create(func() error {
		file, err := f.space.volume.FS.Create(f.path, vfs.WriteCategory)
		if err == nil {
			f.file = file
		}
		return err
	})
}

// Truncate forgets the block at an offset and all later ones. New blocks use their space on disk.
func (f *File) Truncate(offset int64) {
	f.flushed = min(f.flushed, offset)
	f.pending = f.pending[:offset-f.flushed]
}

// Read returns the data of a block, in buffer if that is large enough. buffer may be the result of an earlier Read.
func (f *File) Read(b Block, buffer []byte) ([]byte, error) {
	buffer = slices.Grow(buffer[:0], HeaderBytes+b.Size)[:HeaderBytes+b.Size]
	if err := f.readAt(buffer, b.Offset); err != nil {
		return nil, err
	}
	data, err := f.verify(buffer, b.Offset)
	if err != nil {
		return nil, err
	}
	// The result begins where the buffer does, so that passing it again needs no new memory.
	return buffer[:copy(buffer, data)], nil
}

func (f *File) readAt(buffer []byte, offset int64) error {
	if err := f.space.check(); err != nil {
		return err
	}
	if f.file == nil {
		return diskError(errors.New("the file is closed"))
	}
	if n, err := f.file.ReadAt(buffer, offset); n < len(buffer) {
		// The cause is not wrapped, since io.EOF would pass for the end of the blocks.
		return diskError(fmt.Errorf("read %s: %v", f.path, err))
	}
	return nil
}

// verify returns the data of a whole block with its header.
func (f *File) verify(block []byte, offset int64) ([]byte, error) {
	data := block[HeaderBytes:len(block):len(block)]
	if int(binary.LittleEndian.Uint32(block)) != len(data) || binary.LittleEndian.Uint32(block[4:]) != checksum(offset, data) {
		return nil, f.damaged(offset)
	}
	return data, nil
}

func (f *File) damaged(offset int64) error {
	return diskError(fmt.Errorf("%s is damaged at offset %d", f.path, offset))
}

// Close removes the file, and leaves the File empty. What cannot be removed stays until the next start.
func (f *File) Close() {
	if f.file != nil {
		_ = f.file.Close()
		_ = f.space.volume.FS.Remove(f.path)
		f.space.count(-f.extent)
	}
	*f = File{space: f.space, name: f.name}
}

// Reader reads the blocks of a File in order.
type Reader struct {
	File *File
	// At is the offset of the next block. End is where reading stops. It must be the boundary of a flushed block, and may be raised.
	At, End int64
	// Ahead is how much is read at once. Default 1 MiB.
	Ahead int
	// Memory, if set, is used for buffers before any is allocated.
	Memory []byte

	buffered []byte // of the file from At on
}

// Next returns the data of the next block, or io.EOF. The bytes are the caller's to keep.
func (r *Reader) Next() ([]byte, error) {
	if r.At >= r.End {
		return nil, io.EOF
	}
	for {
		size := HeaderBytes
		if len(r.buffered) >= HeaderBytes {
			size += int(binary.LittleEndian.Uint32(r.buffered))
		}
		if len(r.buffered) < size {
			if err := r.fill(size); err != nil {
				return nil, err
			}
			continue
		}
		data, err := r.File.verify(r.buffered[:size], r.At)
		if err != nil {
			return nil, err
		}
		r.At, r.buffered = r.At+int64(size), r.buffered[size:]
		return data, nil
	}
}

// fill buffers at least size bytes.
func (r *Reader) fill(size int) error {
	left := int(r.End - r.At)
	if size > left {
		return r.File.damaged(r.At)
	}
	ahead := r.Ahead
	if ahead == 0 {
		ahead = readAhead
	}
	size = min(max(size, ahead), left)
	if len(r.Memory) < size {
		r.Memory = make([]byte, size)
	}
	buffer := r.Memory[:size]
	r.Memory = r.Memory[size:]
	kept := copy(buffer, r.buffered)
	if err := r.File.readAt(buffer[kept:], r.At+int64(kept)); err != nil {
		return err
	}
	r.buffered = buffer
	return nil
}
