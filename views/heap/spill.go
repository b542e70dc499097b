package heap

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// Spill is an ordered map on disk for the state that one view has evicted from memory: see state.Backing. Only its checkpoints outlive
// the program. One goroutine uses it at a time.
type Spill struct {
	fs       vfs.FS
	dir      string
	db       *pebble.DB
	out      *pebble.Batch
	memTable int
	// unflushed is what the memtable has.
	unflushed int
	failed    atomic.Pointer[error]
	ended     chan struct{}
	value     []byte
}

// OpenSpill makes a Spill in dir, which belongs to it, and which takes about so much memory. It begins with the files of a checkpoint, if
// there are any. They are not changed.
func OpenSpill(fs vfs.FS, dir string, memory limit.Bytes, checkpoint ...string) (*Spill, error) {
	s := &Spill{fs: fs, dir: dir, memTable: max(int(memory/3), 256<<10), ended: make(chan struct{})}
	err := fs.MkdirAll(dir, 0o700)
	for _, path := range checkpoint {
		if err == nil && strings.HasSuffix(path, ".sst") {
			err = vfs.LinkInto(fs, dir, path)
		} else if err == nil {
			err = copyInto(fs, dir, path)
		}
	}
	if err == nil {
		s.db, err = pebble.Open(dir, s.options(len(checkpoint) > 0))
	}
	if err != nil {
		_ = fs.RemoveAll(dir) // a start removes what stays
		return nil, spillError(err)
	}
	s.out = s.db.NewBatch()
	return s, nil
}

func (s *Spill) options(exists bool) *pebble.Options {
	fail := func(err error) { s.failed.Store(&err) }
	o := &pebble.Options{
		FS: vfs.Patient(s.fs, s.ended), DisableWAL: true, FormatMajorVersion: pebble.FormatNewest, ErrorIfNotExists: exists,
		Merger: sumMerger, CacheSize: int64(3 * s.memTable), MemTableSize: uint64(s.memTable),
		// Commit waits for flushes itself, so that it can give up.
		MemTableStopWritesThreshold: 1000, L0CompactionThreshold: 8, L0StopWritesThreshold: 1000,
		LBaseMaxBytes: baseLevel(limit.Bytes(s.memTable)), MaxOpenFiles: 200, Logger: logger{fail},
		EventListener: &pebble.EventListener{
			BackgroundError: func(err error) { fail(err); time.Sleep(backgroundPause) }, // Pebble tries again at once
			DataCorruption:  func(info pebble.DataCorruptionInfo) { fail(info.Details) },
		},
	}
	o.TargetFileSizes[0] = 8 << 20
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
	}
	return o
}

// spillError never has the kind Corrupt: the state of a view can be computed again, so its damage must not stop the other views.
func spillError(err error) error {
	if err == nil {
		return nil
	}
	return errs.New(errs.Unavailable, "%v", readable(err))
}

// Put sets a key.
func (s *Spill) Put(key, value []byte) error { return s.written(s.out.Set(key, value, nil)) }

// Delete removes a key.
func (s *Spill) Delete(key []byte) error { return s.written(s.out.Delete(key, nil)) }

// Add adds to the two sums of a key.
func (s *Spill) Add(key []byte, a, b int64) error {
	s.value = binary.AppendVarint(binary.AppendVarint(s.value[:0], a), b)
	return s.written(s.out.Merge(key, s.value, nil))
}

func (s *Spill) written(err error) error {
	if err == nil && s.out.Len() >= s.memTable/16 {
		return s.Commit()
	}
	return spillError(err)
}

// Commit makes the writes visible.
func (s *Spill) Commit() error {
	// A memtable takes this much for an entry beside its bytes.
	const entryBytes = 56
	if s.out.Empty() {
		return nil
	}
	s.unflushed += s.out.Len() + entryBytes*int(s.out.Count())
	if err := s.db.Apply(s.out, pebble.NoSync); err != nil {
		return spillError(err)
	}
	if s.out.Reset(); s.unflushed < s.memTable*7/8 {
		return nil
	}
	return s.flush()
}

// flush writes the memtable. It gives up when Pebble has failed for flushTries pauses in a row.
func (s *Spill) flush() error {
	done, err := s.db.AsyncFlush()
	for failures := 0; err == nil; {
		select {
		case <-done:
			s.unflushed = 0
			return nil
		case <-time.After(2 * backgroundPause):
		}
		if failed := s.failed.Swap(nil); failed == nil {
			failures = 0
		} else if failures++; failures == flushTries {
			err = *failed
		}
	}
	return spillError(err)
}

// Get returns the value of a key, which is valid until the next call; nil when there is none.
func (s *Spill) Get(key []byte) ([]byte, error) {
	value, closer, err := s.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, spillError(err)
	}
	value = slices.Clone(value)
	return value, spillError(closer.Close())
}

// Scan yields the keys in each of several ascending ranges until yield returns false. It sees no write that is made meanwhile.
func (s *Spill) Scan(ranges [][2][]byte, yield func(index int, key, value []byte) bool) (err error) {
	it, err := s.db.NewIter(nil)
	if err != nil {
		return spillError(err)
	}
	defer func() { err = spillError(it.Close()) }()
	for i, r := range ranges {
		it.SetBounds(r[0], r[1])
		for it.SeekGE(r[0]); it.Valid(); it.Next() {
			if !yield(i, it.Key(), it.Value()) {
				return nil
			}
		}
		if it.Error() != nil {
			break
		}
	}
	return nil
}

// Bytes is the size of the files.
func (s *Spill) Bytes() limit.Bytes { return limit.Bytes(s.db.Metrics().Total().TablesSize) }

// Checkpoint links the present contents into a new folder, durably. It writes only what has changed since the last flush.
func (s *Spill) Checkpoint(dir string) error {
	if err := errors.Join(s.Commit(), s.flush(), s.fs.RemoveAll(dir)); err != nil {
		return err
	}
	return spillError(s.db.Checkpoint(dir))
}

// Close removes the Spill. Its checkpoints stay.
func (s *Spill) Close() error {
	close(s.ended)
	return spillError(errors.Join(s.out.Close(), s.db.Close(), s.fs.RemoveAll(s.dir)))
}

// sumMerger adds pairs of varints. Its name is stored in Pebble's files. It must not be a DeletableValueMerger, on which compactions
// of Pebble 2.1 panic.
var sumMerger = &pebble.Merger{Name: "miracledb.sums", Merge: func(_, value []byte) (pebble.ValueMerger, error) {
	m := &sums{}
	return m, m.MergeNewer(value)
}}

type sums [2]int64

func (m *sums) MergeNewer(value []byte) error {
	for i := range m {
		v, n := binary.Varint(value)
		if n <= 0 {
			return errs.New(errs.Corrupt, "a sum is cut short")
		}
		m[i], value = m[i]+v, value[n:]
	}
	return nil
}

func (m *sums) MergeOlder(value []byte) error { return m.MergeNewer(value) }

func (m *sums) Finish(bool) ([]byte, io.Closer, error) {
	return binary.AppendVarint(binary.AppendVarint(nil, m[0]), m[1]), nil, nil
}

// copyInto copies a file that Pebble may change, so that a link would change the checkpoint too.
func copyInto(fs vfs.FS, dir, path string) error {
	from, err := fs.Open(path)
	if err != nil {
		return err
	}
	to, err := fs.Create(fs.PathJoin(dir, fs.PathBase(path)), "")
	if err == nil {
		_, err = io.Copy(to, from)
		err = errors.Join(err, to.Close())
	}
	return errors.Join(err, from.Close())
}
