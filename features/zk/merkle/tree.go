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

// head says how much of the other files counts. What stands behind it is left of a crash and written over.
type head struct {
	Format  int       `json:"format"`
	Records int64     `json:"records"`
	Runs    int64     `json:"runs"`
	Next    int64     `json:"next"` // offset of the first record that is not covered
	Root    tlog.Hash `json:"root"`
}

// run is records with dense offsets: the one at Offset+i has the leaf Index+i, up to the next run.
type run struct{ Offset, Index int64 }

// Tree is the tree of one partition, opened for one question. It is not safe for concurrent use, nor are two trees of one folder.
type Tree struct {
	fs           vfs.FS
	dir          string
	hashes, runs vfs.File
	head         head

	frontier []tlog.Hash // roots of the full subtrees that the tree is made of, the largest first
	last     run         // the last run
	buffer   []byte
}

// Open opens the tree in a folder; one that is not there is empty. Errors: Corrupt, when the files are not those that the head tells of.
func Open(fs vfs.FS, dir string) (*Tree, error) {
	t := &Tree{fs: fs, dir: dir}
	if err := makeDir(fs, dir); err != nil {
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
		return t.corrupt("its hashes do not give the root that was signed")
	}
	return nil
}

func (t *Tree) path(name string) string { return filepath.Join(t.dir, name) }

func (t *Tree) corrupt(format string, args ...any) error {
	return errs.New(errs.Corrupt, "the Merkle tree in "+t.dir+" is damaged: "+format, args...).
		WithHint("Put the folder back from a copy. Without it a new tree begins at the first record that is still there, and older roots cannot be compared with its own.")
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

// Grow takes in the records that have taken effect in the partition since the last time. Cancelled, it keeps what it has by then.
func (t *Tree) Grow(ctx context.Context, l log.Log, p log.Partition) error {
	b, err := l.Bounds(p)
	if err != nil {
		return err
	}
	if b.Stable < t.head.Next {
		return errs.New(errs.Corrupt, "the partition ends at offset %d, a root that covers offset %d was signed", b.Stable, t.head.Next-1).
			WithHint("The log has lost records, or was put back to an earlier state.")
	}
	if b.Stable == t.head.Next || t.head.Next < 0 && b.Start == b.Stable {
		return nil
	}
	return t.growWhile(ctx, l, p, nil)
}

// growWhile reads on. Unless valid is nil, it must succeed before what was read since the last head is kept.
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

// growth writes behind the tree's head.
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
	for r.Next(ctx) {
		if err := g.batch(r); err != nil {
			return err
		}
		if g.next.Records-g.t.head.Records >= saveEvery {
			if err := g.save(r.Offset()); err != nil {
				return err
			}
		}
	}
	return r.Err()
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

// save makes what was added durable, and then the head that tells of it. Next is where the reader stands: behind records that have no leaf, too.
func (g *growth) save(next int64) error {
	t := g.t
	g.next.Next = max(g.next.Next, next)
	g.next.Root = rootOf(t.frontier)
	if g.next == t.head {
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
	if err := writeFile(t.fs, t.path(headFile), append(b, '\n')); err != nil {
		return err
	}
	t.head = g.next
	return nil
}

// makeDir makes a folder that a power cut does not take away, with those above it.
func makeDir(fs vfs.FS, dir string) error {
	if _, err := fs.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	above := filepath.Dir(dir)
	if above != dir {
		if err := makeDir(fs, above); err != nil {
			return err
		}
	}
	if err := fs.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return vfs.SyncDir(fs, above)
}

// writeFile puts a small durable file in the place of another.
func writeFile(fs vfs.FS, name string, b []byte) error {
	f, err := fs.Create(name+".new", vfs.WriteCategory)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := fs.Rename(name+".new", name); err != nil {
		return err
	}
	return vfs.SyncDir(fs, filepath.Dir(name))
}

// run reads one run.
func (t *Tree) run(i int64) (run, error) {
	var slot [runSize]byte
	if _, err := t.runs.ReadAt(slot[:], i*runSize); err != nil {
		return run{}, t.corrupt("run %d: %w", i, err)
	}
	return run{int64(binary.BigEndian.Uint64(slot[:])), int64(binary.BigEndian.Uint64(slot[8:]))}, nil
}

// Index gives the leaf of the record at an offset; ok is false when the tree has none.
func (t *Tree) Index(offset int64) (index int64, ok bool, err error) {
	at := sort.Search(int(t.head.Runs), func(i int) bool {
		r, rerr := t.run(int64(i))
		err = errors.Join(err, rerr)
		return r.Offset > offset
	})
	if err != nil || at == 0 {
		return 0, false, err
	}
	r, err := t.run(int64(at - 1))
	if err != nil {
		return 0, false, err
	}
	end := t.head.Records
	if int64(at) < t.head.Runs {
		next, err := t.run(int64(at))
		if err != nil {
			return 0, false, err
		}
		end = next.Index
	}
	index = r.Index + offset - r.Offset
	return index, index < end, nil
}
