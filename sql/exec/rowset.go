package exec

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
)

// rowSet is a spool of distinct rows that answers each lookup at once, which sorting and partitioning cannot. Its hash table
// moves to disk when memory is full. NULLs are equal to each other.
type rowSet struct {
	rows  *spool
	table *table // empty once there is an index
	mem   reservation
	index *hashFile
}

// tableEntryBytes is what a table takes for a key, beside the key.
const tableEntryBytes = 48

func newRowSet(s *shared, types []row.Type) *rowSet {
	return &rowSet{rows: newSpool(s), table: newTable(types), mem: reservation{s: s}}
}

// add keeps r unless the set has an equal row.
func (s *rowSet) add(r row.Row) error {
	if s.index != nil {
		found, free, err := s.probe(r)
		if err != nil || found {
			return err
		}
		if err := s.rows.add(r); err != nil {
			return err
		}
		return s.index.put(free, slot{s.table.hash(r), s.rows.count})
	}
	if _, fresh := s.table.put(r); !fresh {
		return nil
	}
	if err := s.rows.add(r); err != nil {
		return err
	}
	s.mem.grow(tableEntryBytes)
	if s.rows.disk != nil {
		s.mem.grow(r.Bytes()) // The spool has written the row to disk, but the table still refers to it.
	}
	if s.mem.full() && s.mem.s.canSpill() {
		return s.spill()
	}
	return nil
}

func (s *rowSet) has(r row.Row) (bool, error) {
	if s.index == nil {
		return s.table.find(r) >= 0, nil
	}
	found, _, err := s.probe(r)
	return found, err
}

// probe looks for r in the index. When r is not found, free is the place for it.
func (s *rowSet) probe(r row.Row) (found bool, free int64, err error) {
	hash := s.table.hash(r)
	free, err = s.index.scan(s.index.home(hash), func(e slot) (bool, error) {
		if e.number == 0 || e.hash != hash {
			return e.number != 0, nil
		}
		other, err := s.rows.at(e.number - 1)
		found = err == nil && s.table.equal(r, other)
		return !found, err
	})
	return found, free, err
}

func (s *rowSet) spill() error {
	slots := make([]slot, len(s.table.keys))
	for i, r := range s.table.keys {
		slots[i] = slot{s.table.hash(r), i + 1}
	}
	s.table = newTable(s.table.types)
	s.mem.release()
	s.index = newHashFile(s.mem.s, bits.Len(uint(len(slots)))+2) // The file starts at most a quarter full.
	if err := s.index.append(slots); err != nil {
		return err
	}
	return s.index.finish()
}

func (s *rowSet) close() {
	s.rows.close()
	s.mem.release()
	if s.index != nil {
		s.mem.s.discard(s.index.file)
	}
}

const (
	slotBytes = 16
	// bucketBytes is the size of a block of slots. A lookup nearly always reaches an empty slot in the first block that it reads.
	bucketBytes = 32 * slotBytes
)

// slot has a row's hash and its number, counted from 1; 0: the slot is empty.
type slot struct {
	hash   uint64
	number int
}

func (e slot) appendTo(b []byte) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, e.hash), uint64(e.number))
}

// hashFile is a hash table on disk with linear probing, at most half full. The highest bits of a hash choose its slot, and
// probing runs on past the file's end instead of wrapping. Clusters of slots are thus in the order of their hashes, and the
// table doubles in one sequential pass.
type hashFile struct {
	s    *shared
	file *spill.File
	bits int // the table has 1<<bits slots
	// size is that of the slots in the file. The offsets of slots leave out the headers of its blocks.
	size int64
	// buffer has the block that was read last, or the one that is being built.
	buffer []byte
}

func newHashFile(s *shared, bits int) *hashFile {
	return &hashFile{s: s, file: s.newFile(), bits: bits}
}

// bucket returns the block that has the slot at an offset.
func bucket(at int64) spill.Block {
	return spill.Block{Offset: at / bucketBytes * (spill.HeaderBytes + bucketBytes), Size: bucketBytes}
}

// home is the offset of the first slot that a hash may take.
func (h *hashFile) home(hash uint64) int64 { return int64(hash>>(64-h.bits)) * slotBytes }

// scan visits the slots from an offset on. It gives the offset at which visit stopped, or the file's end.
func (h *hashFile) scan(at int64, visit func(slot) (more bool, err error)) (_ int64, err error) {
	for at < h.size {
		if h.buffer, err = h.file.Read(bucket(at), h.buffer); err != nil {
			return 0, err
		}
		for b := h.buffer[at%bucketBytes:]; len(b) > 0; b, at = b[slotBytes:], at+slotBytes {
			if more, err := visit(slot{binary.LittleEndian.Uint64(b), int(binary.LittleEndian.Uint64(b[8:]))}); err != nil || !more {
				return at, err
			}
		}
	}
	return at, nil
}

// put stores the newest row in the empty slot at which the last scan stopped.
func (h *hashFile) put(at int64, e slot) (err error) {
	if at == h.size {
		h.buffer = e.appendTo(h.buffer[:0])
		err = h.finish()
	} else {
		e.appendTo(h.buffer[:at%bucketBytes])
		err = h.file.Replace(bucket(at), h.buffer)
	}
	if err != nil || e.number <= 1<<(h.bits-1) {
		return err
	}
	return h.double()
}

func (h *hashFile) double() error {
	old := *h
	*h = *newHashFile(h.s, h.bits+1)
	defer h.s.discard(old.file)
	var cluster []slot
	_, err := old.scan(0, func(e slot) (_ bool, err error) {
		if e.number != 0 {
			cluster = append(cluster, e)
		} else {
			err, cluster = h.append(cluster), cluster[:0]
		}
		return true, err
	})
	if err != nil {
		return err
	}
	if err := h.append(cluster); err != nil {
		return err
	}
	return h.finish()
}

// append builds a new table. The hashes of one call are greater than those of the calls before; finish follows the last call.
func (h *hashFile) append(slots []slot) error {
	slices.SortFunc(slots, func(a, b slot) int { return cmp.Compare(a.hash, b.hash) })
	for _, e := range slots {
		if err := h.padTo(h.home(e.hash)); err != nil {
			return err
		}
		h.buffer = e.appendTo(h.buffer)
	}
	return nil
}

// padTo appends empty slots up to an offset, and writes the blocks that are full.
func (h *hashFile) padTo(offset int64) error {
	for {
		if len(h.buffer) == bucketBytes {
			h.file.Add(h.buffer)
			h.size, h.buffer = h.size+bucketBytes, h.buffer[:0]
		}
		if h.file.Size()-h.file.Flushed() >= blockBytes {
			if err := h.file.Flush(); err != nil {
				return err
			}
		}
		if h.size+int64(len(h.buffer)) >= offset {
			return nil
		}
		h.buffer = slot{}.appendTo(h.buffer)
	}
}

// finish pads the table to its full size in whole blocks, and writes it.
func (h *hashFile) finish() error {
	end := max(slotBytes<<h.bits, h.size+int64(len(h.buffer)))
	if err := h.padTo((end + bucketBytes - 1) / bucketBytes * bucketBytes); err != nil {
		return err
	}
	return h.file.Flush()
}
