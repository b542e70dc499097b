package changes

import (
	"bytes"
	"encoding/binary"
	"sync"
	"sync/atomic"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/ipc"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/internal/spill"
)

// This file spills chunks, the buffered changes of one relation, to temporary files when the Buffer's memory is used up. The chunks of all
// relations are appended to the same file until it is full. Space is freed only by removing a file in which no chunk is needed any more.

// fileBytes is the size at which the next chunk begins a new file. A file is removed with its last chunk.
const fileBytes = 64 << 20

// files manages the temporary files with the chunks that do not fit in memory.
type files struct {
	space *spill.Space
	// writing is held while a chunk is written.
	writing iolock.Mutex
	// bytes is the total size of the files that still have a chunk in use.
	bytes atomic.Int64
	mu    struct {
		sync.Mutex
		// open is the file to which the next chunk is written, or nil.
		open   *file
		unused []*file
	}
}

type file struct {
	*spill.File
	chunks int
}

// storedChunk locates a chunk (buffered changes of one relation) in a temporary file. Each of its deltas is one block of that file.
type storedChunk struct {
	file   *file
	deltas []storedDelta
}

// storedDelta locates one delta in a temporary file. Its block has the weights, and then the rows as an Arrow IPC stream.
type storedDelta struct {
	// Delta has only the relation's id and the Positions. The rows and the weights are in the file.
	delta.Delta
	key     delta.RelationID
	schema  *arrow.Schema
	weights int
	block   spill.Block
}

func (f *files) write(deltas Deltas) (*storedChunk, error) {
	c := &storedChunk{}
	var blocks [][]byte
	for key, d := range deltas {
		if d.Len() == 0 {
			continue
		}
		block, err := encode(d)
		if err != nil {
			return nil, errs.New(errs.Internal, "encoding the changes of relation %d: %w", key, err)
		}
		blocks = append(blocks, block)
		c.deltas = append(c.deltas, storedDelta{Delta: delta.Delta{Relation: d.Relation, From: d.From, To: d.To}, key: key, schema: d.Rows.Schema(), weights: len(d.Weights)})
	}
	f.writing.Lock()
	defer f.writing.Unlock()
	c.file = f.addChunk()
	for i, block := range blocks {
		var err error
		if c.deltas[i].block, err = c.file.Append(block); err != nil {
			f.free(c)
			return nil, err
		}
		f.bytes.Add(spill.HeaderBytes + int64(len(block)))
	}
	return c, nil
}

// addChunk returns the file to which the next chunk is written, and counts that chunk as a user of the file.
func (f *files) addChunk() *file {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.open == nil || f.mu.open.Size() >= fileBytes {
		f.mu.open = &file{File: f.space.NewFile("changes")}
	}
	f.mu.open.chunks++
	return f.mu.open
}

func encode(d delta.Delta) ([]byte, error) {
	weights, err := binary.Append(nil, binary.NativeEndian, d.Weights)
	if err != nil {
		return nil, err
	}
	block := bytes.NewBuffer(weights)
	w := ipc.NewWriter(block, ipc.WithSchema(d.Rows.Schema()))
	if err := w.Write(d.Rows); err != nil {
		return nil, err
	}
	err = w.Close()
	return block.Bytes(), err
}

func (f *files) read(c *storedChunk) (Deltas, error) {
	deltas := Deltas{}
	for _, stored := range c.deltas {
		block, err := c.file.Read(stored.block, nil)
		if err != nil {
			return nil, err
		}
		if deltas[stored.key], err = stored.decode(block); err != nil {
			return nil, errs.New(errs.Internal, "decoding the changes of relation %d: %w", stored.key, err)
		}
	}
	return deltas, nil
}

func (s *storedDelta) decode(block []byte) (delta.Delta, error) {
	d := s.Delta
	if s.weights > 0 {
		d.Weights = make([]int64, s.weights)
		if _, err := binary.Decode(block, binary.NativeEndian, d.Weights); err != nil {
			return d, err
		}
	}
	r, err := ipc.NewReader(bytes.NewReader(block[8*s.weights:]))
	if err != nil {
		return d, err
	}
	rec, err := r.Read()
	if err != nil {
		return d, err
	}
	d.Rows = array.NewRecord(s.schema, rec.Columns(), rec.NumRows())
	return d, nil
}

func (f *files) free(c *storedChunk) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c.file.chunks--
	if c.file.chunks > 0 {
		return
	}
	if f.mu.open == c.file {
		f.mu.open = nil
	}
	f.bytes.Add(-c.file.Size())
	f.mu.unused = append(f.mu.unused, c.file)
}

func (f *files) removeUnused() {
	f.mu.Lock()
	unused := f.mu.unused
	f.mu.unused = nil
	f.mu.Unlock()
	for _, one := range unused {
		one.Close()
	}
}
