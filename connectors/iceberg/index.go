package iceberg

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"os"
	"path"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sort"
	"time"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

const (
	stateVersion = 1
	stateName    = "state"
	hashBytes    = 12
	entryBytes   = hashBytes + 4
	// saveEvery is how often the state of a mirror without changes is stored.
	saveEvery = time.Minute
)

// rowHash stands for all values of a row. Equal rows are interchangeable, so a relation needs no key.
type rowHash [hashBytes]byte

func hashOf(buffer *[]byte, r row.Row) rowHash {
	*buffer = row.EncodeRow((*buffer)[:0], r)
	sum := xxh3.Hash128(*buffer).Bytes()
	return rowHash(sum[:hashBytes])
}

// mirrorState describes one snapshot of a mirror. It is a cache: nothing is synced, and checksums find what a crash has damaged.
type mirrorState struct {
	Version   int
	Snapshot  int64
	Position  log.Position
	Signature string
	Files     []mirrorFile

	saved time.Time
}

// mirrorFile is a data file. Its index is a local file of the same base name.
type mirrorFile struct {
	Path        string
	Rows, Bytes int64
	IndexSum    uint64
	// Deletes is the path of its delete file, and Dead the same positions as a Roaring bitmap.
	Deletes string `json:",omitzero"`
	Dead    []byte `json:",omitzero"`

	// dead is set when Dead is out of date.
	dead *roaring.Bitmap
}

// deadRows returns the deleted positions. Changes take effect when the result is stored in f.dead.
func (f *mirrorFile) deadRows() (*roaring.Bitmap, error) {
	if f.dead != nil {
		return f.dead, nil
	}
	if dead := roaring.New(); f.Dead != nil {
		return dead, dead.UnmarshalBinary(f.Dead)
	}
	return roaring.New(), nil
}

func indexPath(dir string, f *mirrorFile) string {
	return filepath.Join(dir, path.Base(f.Path)+".index")
}

// loadState returns nil unless dir has a whole state.
func loadState(dir string) *mirrorState {
	data, err := os.ReadFile(filepath.Join(dir, stateName))
	s := &mirrorState{}
	if err != nil || len(data) < 8 || binary.LittleEndian.Uint64(data) != xxh3.Hash(data[8:]) || json.Unmarshal(data[8:], s) != nil || s.Version != stateVersion {
		return nil
	}
	for i := range s.Files {
		if index, err := os.ReadFile(indexPath(dir, &s.Files[i])); err != nil || xxh3.Hash(index) != s.Files[i].IndexSum {
			return nil
		}
	}
	return s
}

func (s *mirrorState) save(dir string) error {
	s.Version, s.saved = stateVersion, time.Now()
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	name := filepath.Join(dir, stateName)
	if err := os.WriteFile(name+".new", append(binary.LittleEndian.AppendUint64(nil, xxh3.Hash(text)), text...), 0o600); err != nil {
		return err
	}
	return os.Rename(name+".new", name)
}

// advance notes that the rows are the same at a later Position, which outlives the history of the earlier one. s may be nil.
func (s *mirrorState) advance(dir string, at log.Position) error {
	if s == nil {
		return nil
	}
	s.Position = at
	if time.Since(s.saved) < saveEvery {
		return nil
	}
	return s.save(dir)
}

// sweep removes the files of dir that the state does not name. s may be nil.
func (s *mirrorState) sweep(dir string) {
	named := map[string]bool{filepath.Join(dir, stateName): s != nil}
	for i := 0; s != nil && i < len(s.Files); i++ {
		named[indexPath(dir, &s.Files[i])] = true
	}
	entries, _ := os.ReadDir(dir) // the next export tries again
	for _, e := range entries {
		if name := filepath.Join(dir, e.Name()); !named[name] {
			_ = os.Remove(name)
		}
	}
}

// writeIndex stores the hashes of a file's rows, sorted, each with its position.
func writeIndex(dir string, f *mirrorFile, hashes []rowHash) error {
	order := make([]uint32, len(hashes))
	for i := range order {
		order[i] = uint32(i)
	}
	slices.SortFunc(order, func(a, b uint32) int { return bytes.Compare(hashes[a][:], hashes[b][:]) })
	index := make([]byte, 0, len(hashes)*entryBytes)
	for _, position := range order {
		index = binary.LittleEndian.AppendUint32(append(index, hashes[position][:]...), position)
	}
	f.IndexSum = xxh3.Hash(index)
	return os.WriteFile(indexPath(dir, f), index, 0o600)
}

// readIndex calls fn with a file's index. Errors: errStale when it is missing.
func readIndex(dir string, f *mirrorFile, fn func(index []byte)) error {
	file, err := os.Open(indexPath(dir, f))
	if err != nil {
		return errors.Join(errStale, err)
	}
	defer func() { _ = file.Close() }() // it was only read
	if info, err := file.Stat(); err != nil || info.Size() != f.Rows*entryBytes {
		return errors.Join(errStale, err)
	}
	index, err := unix.Mmap(int(file.Fd()), 0, int(f.Rows*entryBytes), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(index) }()
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	fn(index)
	return nil
}

// rowHashes returns the hashes of a file's rows by position.
func rowHashes(dir string, f *mirrorFile) ([]rowHash, error) {
	hashes := make([]rowHash, f.Rows)
	return hashes, readIndex(dir, f, func(index []byte) {
		for entry := range slices.Chunk(index, entryBytes) {
			hashes[binary.LittleEndian.Uint32(entry[hashBytes:])] = rowHash(entry)
		}
	})
}

// deleteRows marks living rows of a file as dead, as many with each hash as wanted says, and takes them off wanted.
func deleteRows(dir string, f *mirrorFile, wanted map[rowHash]int) error {
	dead, err := f.deadRows()
	if err != nil {
		return err
	}
	return readIndex(dir, f, func(index []byte) {
		hashAt := func(i int) []byte { return index[i*entryBytes:][:hashBytes] }
		for hash, n := range wanted {
			i := sort.Search(int(f.Rows), func(i int) bool { return bytes.Compare(hashAt(i), hash[:]) >= 0 })
			for ; n > 0 && i < int(f.Rows) && rowHash(hashAt(i)) == hash; i++ {
				if dead.CheckedAdd(binary.LittleEndian.Uint32(index[i*entryBytes+hashBytes:])) {
					n--
					f.dead, wanted[hash] = dead, n
				}
			}
			if n == 0 {
				delete(wanted, hash)
			}
		}
	})
}
