package merkle

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math/bits"
	"os"
	"path/filepath"
	"sort"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// Names of a tree's files.
const (
	hashesFile = "hashes"
	runsFile   = "runs"
	headFile   = "head"
)

const (
	formatVersion = 1
	runSize       = 16 // bytes: offset, index
	// saveEvery is how many records are hashed between two saved heads: what a cancelled first call leaves to the next one.
	saveEvery = 1 << 20
)

// head says how much of the other files is valid. Anything beyond that is left from a crash and is overwritten.
type head struct {
	Format  int       `json:"format"`
	Records int64     `json:"records"`
	Runs    int64     `json:"runs"`
	Next    int64     `json:"next"` // offset of the first record that is not covered
	Root    tlog.Hash `json:"root"`
	// Whole is the offset from which a record that the log has removed before it was hashed counts as missed.
	Whole int64 `json:"whole,omitzero"`
	// Missed is an upper bound of those records.
	Missed int64 `json:"missed,omitzero"`
	// Begins is one more than the offset below which the log had removed records when the tree was created; 0: unknown.
	Begins int64 `json:"begins,omitzero"`
	// Differs is one more than an offset at which the log was found to differ from the tree; 0: none.
	Differs int64 `json:"differs,omitzero"`
}

// run is records with dense offsets: the one at Offset+i has the leaf Index+i, up to the next run.
type run struct{ Offset, Index int64 }

// Tree is the tree of one partition, opened for one call. It is not safe for concurrent use, nor are two trees of one folder.
type Tree struct {
	fs           vfs.FS
	dir          string
	hashes, runs vfs.File
	head         head
	stored       head // the head on disk

	frontier []tlog.Hash // roots of the full subtrees that the tree is made of, the largest first
	last     run         // the last run
	buffer   []byte
}

// Open opens the tree in a folder; a missing one is empty. Errors: Corrupt, when the files do not match the head.
func Open(fs vfs.FS, dir string) (*Tree, error) {
	t := &Tree{fs: fs, dir: dir}
	if err := vfs.MakeDir(fs, dir); err != nil {
		return nil, err
	}
	err := t.open()
	if err != nil {
		return nil, errors.Join(err, t.Close())
	}
	return t, nil
}

func (t *Tree) open() (err error) {
	if t.hashes, err = t.fs.OpenReadWrite(t.path(hashesFile), vfs.WriteCategory); err != nil {
		return err
	}
	if t.runs, err = t.fs.OpenReadWrite(t.path(runsFile), vfs.WriteCategory); err != nil {
		return err
	}
	t.head = head{Format: formatVersion, Next: -1}
	f, err := t.fs.Open(t.path(headFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	err = json.NewDecoder(f).Decode(&t.head)
	if err = errors.Join(err, f.Close()); err != nil {
		return t.corrupt("its head cannot be read: %w", err)
	}
	h := &t.head
	t.stored = *h
	switch {
	case h.Format > formatVersion:
		return errs.New(errs.Unsupported, "the Merkle tree in %s has format %d, this program reads up to %d", t.dir, h.Format, formatVersion)
	case h.Records < 0 || h.Runs < 0 || h.Runs > h.Records || (h.Records > 0) != (h.Runs > 0):
		return t.corrupt("its head has %d records in %d runs", h.Records, h.Runs)
	case h.Records == 0:
		return nil
	}
	if t.last, err = t.run(h.Runs - 1); err != nil {
		return err
	}
	// The root over the frontier shows whether the file has the hashes that were there when the head was written.
	if t.frontier, err = t.ReadHashes(frontier(h.Records)); err != nil {
		return err
	}
	if root := rootOf(t.frontier); root != h.Root {
		return t.corrupt("its hashes do not match the root that was signed")
	}
	return nil
}

func (t *Tree) path(name string) string { return filepath.Join(t.dir, name) }

func (t *Tree) corrupt(format string, args ...any) error {
	return errs.New(errs.Corrupt, "the Merkle tree in "+t.dir+" is damaged: "+format, args...).
		WithHint("Restore the folder from a backup. If you delete it, a new tree begins at the partition's first record, and earlier roots may not be consistent with it.")
}

// Close closes the files.
func (t *Tree) Close() error {
	var err error
	for _, f := range []vfs.File{t.hashes, t.runs} {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}

// Grow hashes the records that were committed to the partition since the last call. A cancelled call keeps its progress.
func (t *Tree) Grow(ctx context.Context, l log.Log, p log.Partition) error {
	b, err := l.Bounds(p)
	if err != nil {
		return err
	}
	if b.Stable < t.head.Next {
		return errs.New(errs.Corrupt, "the partition ends at offset %d, a root that covers offset %d was signed", b.Stable, t.head.Next-1).
			WithHint("The log has lost records, or was restored to an earlier state.")
	}
	h, whole := &t.head, max(b.Start, b.Clean)
	if h.Next < 0 {
		h.Next, h.Whole, h.Begins = b.Start, whole, whole+1
	}
	if h.Next < b.Start { // a restore moves the start over records that it has stored
		if err := t.growGivenUp(ctx, l, p, b.Start); err != nil && err != errMissed {
			return err
		}
	}
	if missed := whole - max(h.Next, h.Whole); missed > 0 {
		h.Missed, h.Whole = h.Missed+missed, whole
	}
	if h.Next = max(h.Next, b.Start); *h == t.stored && h.Next == b.Stable {
		return nil
	}
	return t.growWhile(ctx, l, p, nil)
}

// beginning returns an upper bound of the records that were removed before the tree was created. A tree that has not noted it counts every
// offset before its first leaf.
func (t *Tree) beginning() (int64, error) {
	switch h := &t.head; {
	case h.Begins > 0:
		return h.Begins - 1, nil
	case h.Records == 0:
		return max(h.Next, h.Whole), nil
	}
	first, err := t.run(0)
	return max(first.Offset, t.head.Whole), err
}

// growWhile hashes the new records. Unless valid is nil, it must succeed before what was read since the last head is kept.
func (t *Tree) growWhile(ctx context.Context, l log.Log, p log.Partition, valid func() error) error {
	r, err := record.ReadCommittedFrom(l, p, t.head.Next)
	if err != nil {
		return err
	}
	g := t.grow()
	g.valid = valid
	err = g.take(ctx, r)
	if serr := g.save(r.Offset()); err == nil {
		err = serr
	}
	return err
}

// growth appends beyond the tree's head.
type growth struct {
	t            *Tree
	next         head
	hashes, runs *bufio.Writer
	it           record.Iterator
	valid        func() error // see growWhile
}

// at writes to a file from an offset on.
type at struct {
	f      vfs.File
	offset int64
}

func (a *at) Write(p []byte) (int, error) {
	n, err := a.f.WriteAt(p, a.offset)
	a.offset += int64(n)
	return n, err
}

func (t *Tree) grow() *growth {
	return &growth{t: t, next: t.head,
		hashes: bufio.NewWriterSize(&at{t.hashes, tlog.StoredHashCount(t.head.Records) * tlog.HashSize}, 256<<10),
		runs:   bufio.NewWriter(&at{t.runs, t.head.Runs * runSize})}
}

func (g *growth) take(ctx context.Context, r *record.Reader) error {
	for {
		from := r.Offset()
		more := r.Next(ctx)
		if r.Offset() > from && !r.Within(from) { // the partition's start has overtaken the reader
			g.next.Missed += r.Offset() - from
		}
		if !more {
			return r.Err()
		}
		if err := g.batch(r); err != nil {
			return err
		}
		if g.next.Records-g.t.head.Records >= saveEvery {
			if err := g.save(r.Offset()); err != nil {
				return err
			}
		}
	}
}

// batch adds the records of the reader's batch.
func (g *growth) batch(r *record.Reader) error {
	if err := g.it.Reset(r.Batch()); err != nil {
		return err
	}
	for g.it.Next() {
		if rec := g.it.Record(); r.Within(rec.Offset) {
			if err := g.add(&rec); err != nil {
				return err
			}
		}
	}
	return g.it.Err()
}

// add appends a record's leaf and the subtrees that it completes, in the order of tlog.StoredHashes.
func (g *growth) add(rec *record.Record) error {
	t, n := g.t, g.next.Records
	if g.next.Runs == 0 || rec.Offset-t.last.Offset != n-t.last.Index {
		t.last = run{rec.Offset, n}
		var slot [runSize]byte
		binary.BigEndian.PutUint64(slot[:], uint64(rec.Offset))
		binary.BigEndian.PutUint64(slot[8:], uint64(n))
		if _, err := g.runs.Write(slot[:]); err != nil {
			return err
		}
		g.next.Runs++
	}
	h := hashOf(&t.buffer, rec)
	_, err := g.hashes.Write(h[:])
	for range bits.TrailingZeros64(^uint64(n)) {
		last := len(t.frontier) - 1
		h = tlog.NodeHash(t.frontier[last], h)
		t.frontier = t.frontier[:last]
		if _, werr := g.hashes.Write(h[:]); err == nil {
			err = werr
		}
	}
	t.frontier = append(t.frontier, h)
	g.next.Records, g.next.Next = n+1, rec.Offset+1
	return err
}

// save makes what was added durable, and then writes the head. Next is the reader's offset, which also advances over records without a leaf.
func (g *growth) save(next int64) error {
	t := g.t
	g.next.Next = max(g.next.Next, next)
	g.next.Root = rootOf(t.frontier)
	if g.next == t.stored {
		return nil
	}
	if g.valid != nil {
		if err := g.valid(); err != nil {
			return err
		}
	}
	if g.next.Records > t.head.Records {
		if err := errors.Join(g.hashes.Flush(), g.runs.Flush()); err != nil {
			return err
		}
		if err := errors.Join(t.hashes.Sync(), t.runs.Sync()); err != nil {
			return err
		}
	}
	b, err := json.Marshal(g.next)
	if err != nil {
		return err
	}
	if err := vfs.Replace(t.fs, t.path(headFile), append(b, '\n')); err != nil {
		return err
	}
	t.head, t.stored = g.next, g.next
	return nil
}

// run reads one run.
func (t *Tree) run(i int64) (run, error) {
	var slot [runSize]byte
	if _, err := t.runs.ReadAt(slot[:], i*runSize); err != nil {
		return run{}, t.corrupt("run %d: %w", i, err)
	}
	return run{int64(binary.BigEndian.Uint64(slot[:])), int64(binary.BigEndian.Uint64(slot[8:]))}, nil
}

// runsUpTo counts the runs that begin at or before an offset.
func (t *Tree) runsUpTo(offset int64) (n int64, err error) {
	at := sort.Search(int(t.head.Runs), func(i int) bool {
		r, rerr := t.run(int64(i))
		err = errors.Join(err, rerr)
		return r.Offset > offset
	})
	return int64(at), err
}

// runEnd returns the number of leaves in the first n runs.
func (t *Tree) runEnd(n int64) (int64, error) {
	if n >= t.head.Runs {
		return t.head.Records, nil
	}
	next, err := t.run(n)
	return next.Index, err
}

// Index returns the leaf of the record at an offset; ok is false when the tree has none.
func (t *Tree) Index(offset int64) (index int64, ok bool, err error) {
	n, err := t.runsUpTo(offset)
	if err != nil || n == 0 {
		return 0, false, err
	}
	r, err := t.run(n - 1)
	if err != nil {
		return 0, false, err
	}
	end, err := t.runEnd(n)
	index = r.Index + offset - r.Offset
	return index, index < end, err
}
