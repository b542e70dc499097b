package columnar

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// Each segment of a keyed relation has a key file, which maps the hash of each key to its row, so that an update or a deletion can mark the
// old row dead. The entries are sorted by hash, and the file is mapped into memory. This file writes, opens and searches key files.

// keyHash is stored instead of a key, because the key would take several times the memory. It has 96 bits, so the probability of a collision
// among 10^9 keys of a relation is 10^-11.
type keyHash struct {
	hi uint64
	lo uint32
}

func hashKey(seed uint64, key []byte) keyHash {
	h := xxh3.Hash128Seed(key, seed)
	return keyHash{h.Hi, uint32(h.Lo)}
}

func (h keyHash) compare(g keyHash) int {
	switch {
	case h.hi < g.hi || h.hi == g.hi && h.lo < g.lo:
		return -1
	case h == g:
		return 0
	}
	return 1
}

// keyEntry says which row of a segment has a key.
type keyEntry struct {
	hash keyHash
	row  uint32
}

// A key file consists of keyMagic, a version byte, 3 zero bytes, the number of entries as a uint64, and the entries in the order of their
// hashes. An entry is keyHash.hi as a uint64, keyHash.lo as a uint32, and the row's number as a uint32. All integers are little-endian. The
// file's checksum is in the manifest.
const (
	keyMagic      = "MDBK"
	keyVersion    = 1
	keyHeaderSize = 16
	keyEntrySize  = 16
)

// sortedByHash returns the entries in order. Hashes are spread evenly, so a counting sort by their first bits leaves buckets of a few
// entries, which are then sorted one by one.
func sortedByHash(entries []keyEntry) []keyEntry {
	// The top width bits of a hash select its bucket. next first counts each bucket's entries, and then says where its next entry goes.
	width := bits.Len(uint(len(entries) / 4))
	next, sorted := make([]uint32, 1<<width+1), make([]keyEntry, len(entries))
	for i := range entries {
		next[entries[i].hash.hi>>(64-width)+1]++
	}
	for i := 1; i < len(next); i++ {
		next[i] += next[i-1]
	}
	for _, e := range entries {
		at := &next[e.hash.hi>>(64-width)]
		sorted[*at] = e
		*at++
	}
	from := uint32(0)
	for _, to := range next {
		slices.SortFunc(sorted[from:to], func(a, b keyEntry) int { return a.hash.compare(b.hash) })
		from = to
	}
	return sorted
}

func writeKeys(to io.Writer, entries []keyEntry) error {
	entries = sortedByHash(entries)
	b := make([]byte, 0, 64<<10)
	b = append(append(b, keyMagic...), keyVersion, 0, 0, 0)
	b = binary.LittleEndian.AppendUint64(b, uint64(len(entries)))
	for _, e := range entries {
		if len(b)+keyEntrySize > cap(b) {
			if _, err := to.Write(b); err != nil {
				return err
			}
			b = b[:0]
		}
		b = binary.LittleEndian.AppendUint64(b, e.hash.hi)
		b = binary.LittleEndian.AppendUint32(b, e.hash.lo)
		b = binary.LittleEndian.AppendUint32(b, e.row)
	}
	_, err := to.Write(b)
	return err
}

// keyIndex is an open key file, which maps the hashes of keys to the rows of one segment. The file is memory-mapped if the file system allows
// that, and is otherwise read into memory.
type keyIndex struct {
	entries []byte
	free    func() error
}

// openKeys opens a segment's key file. The caller must have verified the file's checksum.
func openKeys(fs vfs.FS, path string, rows int64) (*keyIndex, error) {
	b, free, err := mapFile(fs, path)
	if err != nil {
		return nil, damageError(path, err)
	}
	k, err := decodeKeys(b, rows)
	if err != nil {
		free()
		return nil, damageError(path, err)
	}
	k.free = free
	return k, nil
}

// decodeKeys returns the index in the bytes of a key file. It checks the header and the size, because searches rely on them.
func decodeKeys(b []byte, rows int64) (*keyIndex, error) {
	if len(b) < keyHeaderSize || string(b[:4]) != keyMagic {
		return nil, errs.New(errs.Corrupt, "not a key file")
	}
	if b[4] != keyVersion {
		return nil, errs.New(errs.Corrupt, "key file of version %d, this program reads %d", b[4], keyVersion)
	}
	n := binary.LittleEndian.Uint64(b[8:])
	if entries := b[keyHeaderSize:]; uint64(len(entries)/keyEntrySize) != n || len(entries)%keyEntrySize != 0 || int64(n) != rows {
		return nil, fmt.Errorf("it has %d bytes for %d keys of %d rows", len(b), n, rows)
	}
	return &keyIndex{entries: b[keyHeaderSize:]}, nil
}

func (k *keyIndex) close() error {
	if k == nil || k.free == nil {
		return nil
	}
	return k.free()
}

// len returns the number of entries. It returns 0 for a nil index, which is what the segments of a relation without keys have.
func (k *keyIndex) len() int {
	if k == nil {
		return 0
	}
	return len(k.entries) / keyEntrySize
}

func (k *keyIndex) at(i int) keyEntry {
	e := k.entries[i*keyEntrySize:]
	return keyEntry{
		hash: keyHash{binary.LittleEndian.Uint64(e), binary.LittleEndian.Uint32(e[8:])},
		row:  binary.LittleEndian.Uint32(e[12:]),
	}
}

// keySearch is the search for a key in a key file.
type keySearch struct {
	in   *keyIndex
	hash keyHash
	// If the file has the key, its entry is among the entries [lo, hi). The upper 64 bits of their hashes lie within [loHash, hiHash]. mid is
	// the index that was probed last, and entry is what was read there.
	lo, mid, hi    int
	loHash, hiHash uint64
	entry          keyEntry
	found          bool
}

func (k *keyIndex) search(h keyHash) keySearch {
	return keySearch{in: k, hash: h, hi: k.len(), hiHash: ^uint64(0)}
}

// findAll runs the searches to their end. Hashes are spread evenly, so a few steps of interpolation search find a key. Later steps bisect, so
// that a crafted file costs no more than a binary search. The searches advance in lockstep, so that their cache misses overlap.
func findAll(searches []keySearch) {
	const interpolationRounds = 8
	for round, open := 0, true; open; round++ {
		for i := range searches {
			if s := &searches[i]; s.lo < s.hi {
				s.guess(round < interpolationRounds)
			}
		}
		for i := range searches {
			if s := &searches[i]; s.lo < s.hi {
				s.entry = s.in.at(s.mid)
			}
		}
		open = false
		for i := range searches {
			if s := &searches[i]; s.lo < s.hi {
				s.narrow()
				open = open || s.lo < s.hi
			}
		}
	}
}

func (s *keySearch) guess(interpolate bool) {
	s.mid = s.lo + (s.hi-s.lo)/2
	if interpolate && s.hiHash > s.loHash {
		share := float64(s.hash.hi-s.loHash) / float64(s.hiHash-s.loHash)
		s.mid = min(max(s.lo+int(share*float64(s.hi-s.lo)), s.lo), s.hi-1)
	}
}

func (s *keySearch) narrow() {
	switch c := s.entry.hash.compare(s.hash); {
	case c == 0:
		// An empty range ends the search.
		s.hi, s.found = s.lo, true
	case c < 0:
		s.lo, s.loHash = s.mid+1, s.entry.hash.hi
	default:
		s.hi, s.hiHash = s.mid, s.entry.hash.hi
	}
}

// mapFile returns the bytes of a file. It maps the file into memory if possible, and otherwise reads it.
func mapFile(fs vfs.FS, path string) (b []byte, free func() error, err error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, nil, err
	}
	if b, err := mmap(f.Fd(), st.Size()); err == nil {
		return b, func() error { return munmap(b) }, nil
	}
	var buf bytes.Buffer
	_, err = buf.ReadFrom(f)
	return buf.Bytes(), func() error { return nil }, err
}
