package keys

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
)

const (
	memTable = 8 * limit.MiB
	cache    = 16 * limit.MiB
)

// Name is the hash that stands for a key.
type Name [sha256.Size]byte

// NameOf returns the name of a key.
func NameOf(key []byte) Name { return sha256.Sum256(key) }

// Entry is one record with a key.
type Entry struct {
	Offset int64
	// Producer is the id of the transactional producer that wrote the record, or -1 outside a transaction.
	Producer int64
	// Sequence is that of the record's append, which orders the records of different partitions. It is 0 if it is not known.
	Sequence uint64
}

// Mark says that the entries of a partition are complete. Start is the partition's first offset and Clean the offset below which it is
// compacted, both as of the last Trim.
type Mark struct{ Start, Clean int64 }

// Options say where an Index is.
type Options struct {
	FS  vfs.FS
	Dir string
	// Fatal is called with a fault after which the process must end and recover. It must not return. Default: panic.
	Fatal func(error)
	// ReadOnly changes no file and takes no lock: the caller holds the log's lock.
	ReadOnly bool
}

// Index is an open key index. It is safe for concurrent use.
type Index struct{ db *lsm.DB }

// Open opens the index, or makes an empty one. Errors: Corrupt, Unsupported (a newer format).
func Open(o Options) (*Index, error) {
	if o.Fatal == nil {
		o.Fatal = func(err error) { panic(err) }
	}
	if o.ReadOnly {
		o.FS = unlocked{o.FS}
	}
	x := &Index{}
	var err error
	if x.db, err = lsm.Open(o.Dir, lsm.Options{Pebble: pebbleOptions(o), Fatal: o.Fatal}); err != nil {
		var fault syscall.Errno
		if !errors.As(err, &fault) || fault == syscall.ENOENT {
			return nil, corrupt("open", err) // a file is missing, or has another size: Pebble does not call that corruption
		}
		return nil, wrap("open", err)
	}
	if err := x.checkFormat(o.ReadOnly); err != nil {
		x.db.Close()
		return nil, err
	}
	return x, nil
}

// unlocked is a file system whose Lock does nothing.
type unlocked struct{ vfs.FS }

func (unlocked) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

func pebbleOptions(o Options) *pebble.Options {
	return &pebble.Options{FS: o.FS, ReadOnly: o.ReadOnly, CacheSize: int64(cache + 2*memTable), MemTableSize: uint64(memTable), MaxOpenFiles: 100,
		CompactionConcurrencyRange: func() (int, int) { return 1, 1 }}
}

func (x *Index) checkFormat(readOnly bool) error {
	value, closer, err := x.db.Get([]byte{spaceFormat})
	found := byte(0) // nothing was flushed yet
	if err == nil {
		defer closer.Close()
		if len(value) != 1 || value[0] > version {
			return errs.New(errs.Unsupported, "key index: format version %x is newer than this program", value)
		}
		found = value[0]
	} else if err != pebble.ErrNotFound {
		return wrap("open", err)
	}
	if readOnly || found == version {
		return nil
	}
	return wrap("create", x.db.Set([]byte{spaceFormat}, []byte{version}, pebble.NoSync))
}

// Batch gathers entries that become visible together.
type Batch struct{ b *pebble.Batch }

// Batch returns an empty Batch.
func (x *Index) Batch() *Batch { return &Batch{x.db.NewBatch()} }

// Add adds an entry.
func (b *Batch) Add(p log.Partition, name Name, e Entry) error {
	return wrap("add", b.b.Set(entryKey(p, name, e.Offset), entryValue(e), nil))
}

// Size is the bytes gathered.
func (b *Batch) Size() int { return b.b.Len() }

// Commit lets readers see the entries; they are durable at the next Sync. The batch is used up.
func (b *Batch) Commit() error { return wrap("commit", b.b.Commit(pebble.NoSync)) }

// Newest returns the entries of a key below an offset, the newest first.
func (x *Index) Newest(p log.Partition, name Name, below int64) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: entryKey(p, name, 0), UpperBound: entryKey(p, name, max(below, 0))})
		if err != nil {
			yield(Entry{}, wrap("read", err))
			return
		}
		defer it.Close()
		for ok := it.Last(); ok; ok = it.Prev() {
			e, err := decodeEntry(it.Key(), it.Value())
			if !yield(e, err) || err != nil {
				return
			}
		}
		if err := it.Error(); err != nil {
			yield(Entry{}, wrap("read", err))
		}
	}
}

// Built lists the partitions whose entries are complete.
func (x *Index) Built() (map[log.Partition]Mark, error) {
	out := map[log.Partition]Mark{}
	err := x.scan(nil, []byte{spaceMark}, []byte{spaceMark + 1}, func(key, value []byte) error {
		p, mark, err := decodeMark(key, value)
		out[p] = mark
		return err
	})
	return out, err
}

// SetBuilt says that the entries of a partition are complete.
func (x *Index) SetBuilt(p log.Partition, m Mark) error {
	return wrap("mark", x.db.Set(markKey(p), markValue(m), pebble.NoSync))
}

// Drop removes everything of a partition.
func (x *Index) Drop(p log.Partition) error {
	b := x.db.NewBatch()
	for _, space := range []byte{spaceMark, spaceBegun, spaceEntry, spaceAborted} {
		first := partitionKey(space, p)
		if err := b.DeleteRange(first, after(first), nil); err != nil {
			return wrap("drop", err)
		}
	}
	return wrap("drop", b.Commit(pebble.NoSync))
}

// trimBatch is the size in bytes at which Trim commits its batch of deletions.
const trimBatch = 1 << 20

// Trim removes the entries of records that are gone: those below start and, if compaction goes by keys (byKeys), those below clean. The last
// entry of each key stays. Below either offset, it also removes the entries for which took reports that the record took no effect. stop is
// called periodically, and an error from it ends the trim.
func (x *Index) Trim(p log.Partition, start, clean int64, byKeys bool, took func(Entry) (bool, error), stop func() error) error {
	b := x.db.NewBatch()
	drop := func(key []byte) error {
		if err := b.Delete(key, nil); err != nil || b.Len() < trimBatch {
			return err
		}
		if err := b.Commit(pebble.NoSync); err != nil {
			return err
		}
		b = x.db.NewBatch()
		return nil
	}
	first := partitionKey(spaceEntry, p)
	var last []byte // the current key's newest entry so far among those to remove
	err := x.scan(stop, first, after(first), func(key, value []byte) error {
		e, err := decodeEntry(key, value)
		if err != nil || e.Offset >= max(start, clean) {
			return err
		}
		switch effective, err := took(e); {
		case err != nil:
			return err
		case !effective:
			return drop(key)
		case e.Offset >= start && !byKeys:
			return nil
		}
		if bytes.HasPrefix(last, key[:entrySize-offsetSize]) { // last is an older entry of the same key.
			if err := drop(last); err != nil {
				return err
			}
		}
		last = append(last[:0], key...)
		return nil
	})
	if err == nil {
		err = b.Set(markKey(p), markValue(Mark{start, clean}), nil)
	}
	if err == nil {
		err = b.Commit(pebble.NoSync)
	}
	return wrap("trim", err)
}

// Check reads everything: every block is checked by its checksum.
func (x *Index) Check() error {
	return x.scan(nil, []byte{0}, []byte{math.MaxUint8}, func(key, value []byte) error {
		var err error
		switch key[0] {
		case spaceEntry:
			_, err = decodeEntry(key, value)
		case spaceMark:
			_, _, err = decodeMark(key, value)
		}
		return err
	})
}

func (x *Index) scan(stop func() error, lower, upper []byte, visit func(key, value []byte) error) error {
	it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return wrap("read", err)
	}
	defer it.Close()
	n := 0
	for ok := it.First(); ok; ok = it.Next() {
		n++
		if stop != nil && n%1024 == 0 {
			if err := stop(); err != nil {
				return err
			}
		}
		if err := visit(it.Key(), it.Value()); err != nil {
			return err
		}
	}
	return wrap("read", it.Error())
}

// Sync makes all committed entries durable. After an error it may be called again.
func (x *Index) Sync() error { return wrap("flush", x.db.Flush()) }

// Link creates a copy of the synced index in a new directory, with hard links where it can.
func (x *Index) Link(dir string) error { return wrap("link", x.db.Checkpoint(dir)) }

// Close closes the files. What was not synced is lost, and is added again by a replay.
func (x *Index) Close() error { return wrap("close", x.db.Close()) }

func wrap(op string, err error) error {
	switch {
	case err == nil:
		return nil
	case errs.KindOf(err) != errs.Internal:
		return err
	case pebble.IsCorruptionError(err):
		return corrupt(op, lsm.Readable(err))
	}
	return fmt.Errorf("key index: %s: %w", op, err)
}

func corrupt(op string, err error) error {
	return errs.New(errs.Corrupt, "key index: %s: %w", op, err).
		WithHint("No record is lost. Stop the server and remove the directory keys of the log: it is built again from the records. " +
			"The last offsets of keys whose records have expired are then lost, unless you restore a backup.")
}
