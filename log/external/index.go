package external

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
)

// index is a local copy of __commits: every append by its sequence, and its offsets by partition. Entries never change, and those after the
// saved summary are written again at a start, so nothing here is synced. It can always be rebuilt.
type index struct {
	db *lsm.DB
}

// The first byte of a key: see docs/internals/format/external.md.
const (
	spaceSummary   = 's'
	spaceCommit    = 'c'
	spacePartition = 'p'
)

// class groups the refs (ranges of offsets) of a partition by what they hold: our records, those of other producers, or transaction
// markers. It follows the partition in a key. Ranges of one class do not overlap, but a foreign range may contain ours.
type class byte

const (
	classOwn     class = 'o'
	classForeign class = 'f'
	classMarker  class = 'm'
	classAbort   class = 'a' // the markers that abort, with the stable offset after each
	classEnd     class = 'e' // the partition's end, by sequence
)

const (
	indexVersion  = 1
	indexMemTable = 2 * limit.MiB
	indexCache    = 2*indexMemTable + 4*limit.MiB
)

// openIndex opens the index in dir, or an empty one in memory.
func openIndex(dir string, warn func(string), fatal func(error)) (*index, error) {
	fs := vfs.Default
	if dir == "" {
		fs = vfs.NewMem()
	}
	db, err := lsm.Open(dir, lsm.Options{
		Pebble: &pebble.Options{FS: fs, MaxOpenFiles: 50, CacheSize: int64(indexCache), MemTableSize: uint64(indexMemTable)},
		Fatal:  fatal,
		Warn:   func(err error) { warn(fmt.Sprintf("the index of %s cannot be written: %v", CommitsTopic, err)) },
	})
	if err != nil {
		return nil, indexError(err)
	}
	return &index{db}, nil
}

func indexError(err error) error {
	if err == nil {
		return nil
	}
	return errs.New(errs.Corrupt, "the local index of %s: %w", CommitsTopic, err).
		WithHint("Stop the server and remove the folder index of the data directory. The next start rebuilds it.")
}

// load returns the summary that was saved last; nil: there is none of this version.
func (x *index) load() (*summary, error) {
	value, closer, err := x.db.Get([]byte{spaceSummary, indexVersion})
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, indexError(err)
	}
	defer closer.Close()
	s := newSummary(log.TopicID{})
	if err := gob.NewDecoder(bytes.NewReader(value)).Decode(s); err != nil {
		return nil, indexError(err)
	}
	s.restore()
	return s, nil
}

// save stores a summary, and starts to write it to disk after the entries that it covers.
func (x *index) save(s *summary) (flushed <-chan struct{}, err error) {
	var b bytes.Buffer
	if err = gob.NewEncoder(&b).Encode(s); err == nil {
		err = x.db.Set([]byte{spaceSummary, indexVersion}, b.Bytes(), pebble.NoSync)
	}
	if err == nil {
		flushed, err = x.db.AsyncFlush()
	}
	return flushed, indexError(err)
}

func commitKey(sequence uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{spaceCommit}, sequence)
}

func topicKey(id log.TopicID) []byte {
	return append(append(make([]byte, 0, 30), spacePartition), id[:]...)
}

func partitionKey(p log.Partition, c class, n int64) []byte {
	key := append(binary.BigEndian.AppendUint32(topicKey(p.Topic), uint32(p.Index)), byte(c))
	return binary.BigEndian.AppendUint64(key, uint64(n))
}

// stretch is the value of a partition's key: a ref, with the sequence of the append that it belongs to.
type stretch struct {
	ref
	sequence uint64
	stable   int64 // the partition's stable offset after it
}

func (s *stretch) encode() []byte {
	return s.ref.encode(binary.AppendUvarint(binary.AppendUvarint(nil, s.sequence), uint64(s.stable)))
}

func decodeStretch(p []byte) (s stretch) {
	d := newDecoder(p)
	s.sequence, s.stable = d.Uint(), d.offset()
	s.ref = d.ref(rangeVersion)
	return s
}

// add applies a record of __commits to the summary and stores its entries.
func (x *index) add(sum *summary, c *commit) error {
	b := x.db.NewBatch()
	defer b.Close()
	sum.apply(c)
	if c.position.Sequence > 0 {
		_ = b.Set(commitKey(c.position.Sequence), c.encode(nil), nil) // a batch without an index cannot fail
	}
	for _, r := range c.refs {
		ps := sum.partition(r.partition)
		s := stretch{ref: r, sequence: sum.Sequence}
		if r.kind == refPiecesMarker && ps.Awaited != nil {
			s.sequence = ps.Awaited.Sequence
		}
		sum.place(&s)
		s.stable = ps.stable()
		for _, class := range classesOf(&r) {
			_ = b.Set(partitionKey(r.partition, class, r.base), s.encode(), nil)
		}
		_ = b.Set(partitionKey(r.partition, classEnd, int64(sum.Sequence)), binary.AppendUvarint(nil, uint64(ps.End)), nil)
	}
	return indexError(b.Commit(pebble.NoSync))
}

func classesOf(r *ref) []class {
	switch {
	case r.count == 0 || r.kind == refPiecesEnd:
		return nil
	case r.own():
		return []class{classOwn}
	case r.kind == refAbort:
		return []class{classMarker, classAbort}
	case r.kind == refCommit || r.kind == refPiecesMarker:
		return []class{classMarker}
	}
	return []class{classForeign}
}

// drop removes the entries of a topic's partitions.
func (x *index) drop(id log.TopicID) error {
	return indexError(x.db.DeleteRange(topicKey(id), append(topicKey(id), 0xff), pebble.NoSync))
}

// commits returns the appends after one sequence, up to another.
func (x *index) commits(after, to uint64) (out []commit, err error) {
	it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: commitKey(after + 1), UpperBound: commitKey(to + 1)})
	if err != nil {
		return nil, indexError(err)
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var c commit
		c, err = decodeCommit(it.Value())
		out = append(out, c)
	}
	if err = errors.Join(err, it.Close()); err == nil && uint64(len(out)) != to-after {
		err = fmt.Errorf("it lacks appends between %d and %d", after, to)
	}
	return out, indexError(err)
}

// below passes the value of the highest key of a class up to n, if there is one.
func (x *index) below(p log.Partition, c class, n int64, use func(value []byte)) error {
	it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: partitionKey(p, c, 0), UpperBound: append(partitionKey(p, c, max(n, 0)), 0)})
	if err != nil {
		return indexError(err)
	}
	if it.Last() {
		use(it.Value())
	}
	return indexError(it.Close())
}

// at returns the stretch of a class that contains an offset; nil: none.
func (x *index) at(p log.Partition, c class, offset int64) (found *stretch, err error) {
	err = x.below(p, c, offset, func(value []byte) {
		if s := decodeStretch(value); offset < s.end() {
			found = &s
		}
	})
	return found, err
}

// last returns the sequence of the append that contains an offset, or of the last one below it; 0: there is none.
func (x *index) last(p log.Partition, offset int64) (uint64, error) {
	best := stretch{ref: ref{base: -1}}
	for _, c := range []class{classOwn, classMarker, classForeign} {
		err := x.below(p, c, offset, func(value []byte) {
			if s := decodeStretch(value); offset < s.end() || s.base > best.base {
				best = s
			}
		})
		if err != nil || offset < best.end() {
			return best.sequence, err
		}
	}
	return best.sequence, nil
}

// endAt returns a partition's end as the append with a sequence left it.
func (x *index) endAt(p log.Partition, sequence uint64) (end int64, err error) {
	err = x.below(p, classEnd, int64(min(sequence, math.MaxInt64)), func(value []byte) { end = newDecoder(value).offset() })
	return end, err
}

// aborted lists the aborted transactions that have records from one offset to before another.
func (x *index) aborted(p log.Partition, from, to int64) (out []log.AbortedTxn, err error) {
	it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: partitionKey(p, classAbort, max(from, 0)), UpperBound: partitionKey(p, classAbort, math.MaxInt64)})
	if err != nil {
		return nil, indexError(err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		s := decodeStretch(it.Value())
		if s.first < to {
			out = append(out, log.AbortedTxn{Producer: s.producer, First: s.first, Last: s.base})
		}
		if s.stable >= to {
			break
		}
	}
	return out, indexError(it.Close())
}
