package merkle

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// A log and its trees are separate files, so a restore or a copy can pair a tree with another history. Before a root is signed, the leaves
// that this run of the server has not hashed itself are therefore compared with the records that the log still has.

// progress records that the tree with this head equals the log below an offset.
type progress struct {
	head  head
	below int64
}

// checkList has the progress of each tree, by its folder.
type checkList struct {
	mu       sync.Mutex
	byFolder map[string]progress
}

var checks = checkList{byFolder: map[string]progress{}}

// below returns the offset up to which a tree was checked. A tree whose files were replaced starts again.
func (c *checkList) below(dir string, h head) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.byFolder[dir]; p.head == h {
		return p.below
	}
	return 0
}

func (c *checkList) set(dir string, h head, below int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byFolder[dir] = progress{h, below}
}

// grew notes that a tree has hashed records, which need no check.
func (c *checkList) grew(dir string, before, after head) {
	below := c.below(dir, before)
	if below >= before.Next {
		below = after.Next
	}
	c.set(dir, after, below)
}

// forget drops the progress of the trees of a store.
func (c *checkList) forget(store string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byFolder, func(dir string, _ progress) bool { return strings.HasPrefix(dir, store+string(filepath.Separator)) })
}

// errDiffers ends a comparison at the first difference.
var errDiffers = errors.New("the log differs from the tree")

// check compares a tree with the log. A cancelled call keeps its progress. Errors: Corrupt.
func (s *Store) check(ctx context.Context, tree *Tree, t log.Topic, partition int32) error {
	from := checks.below(tree.dir, tree.stored)
	if from >= tree.head.Next || tree.head.Records == 0 {
		return nil
	}
	p := log.Partition{Topic: t.ID, Index: partition}
	b, err := s.Log.Bounds(p)
	if err != nil {
		return err
	}
	_, compacts := t.Cleanup()
	if at := tree.head.Differs - 1; at >= 0 && (at < max(b.Start, b.Clean) || compacts) { // removing the evidence repairs nothing
		return differs(t, partition, at)
	}
	c := comparison{tree: tree, log: s.Log, partition: p, compacts: compacts, next: from}
	switch err := c.run(ctx); {
	case err == errDiffers:
		tree.head.Differs = c.next + 1
		return errors.Join(differs(t, partition, c.next), tree.grow().save(0))
	case err != nil:
		checks.set(tree.dir, tree.stored, c.next)
		return err
	}
	if tree.head.Differs > 0 && tree.head.Differs <= c.next { // the right log is back
		tree.head.Differs = 0
		err = tree.grow().save(0)
	}
	checks.set(tree.dir, tree.stored, c.next)
	return err
}

func differs(t log.Topic, partition int32, offset int64) error {
	return errs.New(errs.Corrupt, "the log was changed: partition %d of %s differs at offset %d from the history that was signed", partition, t.Name, offset).
		WithHint("Restore the log that the tree belongs to. To sign this history instead, delete the folder features/zk/%v: earlier roots are not consistent with it.", t.ID)
}

// comparison walks the records of a partition beside the leaves of its tree.
type comparison struct {
	tree      *Tree
	log       log.Log
	partition log.Partition
	compacts  bool
	next      int64 // all below this offset is equal
	leaves    leafCursor
}

func (c *comparison) run(ctx context.Context) error {
	first, err := c.tree.run(0)
	if err != nil {
		return err
	}
	c.next = max(c.next, first.Offset) // a restored log may have records from before the tree
	r, err := record.ReadCommittedFrom(c.log, c.partition, c.next)
	if err != nil {
		return err
	}
	r.Until(c.tree.head.Next)
	if c.leaves, err = c.tree.leavesFrom(r.Offset()); err != nil {
		return err
	}
	var it record.Iterator
	for r.Next(ctx) {
		if err := it.Reset(r.Batch()); err != nil {
			return err
		}
		for it.Next() {
			if rec := it.Record(); r.Within(rec.Offset) {
				if err := c.record(&rec); err != nil {
					return err
				}
			}
		}
		if err := it.Err(); err != nil {
			return err
		}
	}
	if err := r.Err(); err != nil {
		return err
	}
	return c.passTo(min(r.Offset(), c.tree.head.Next))
}

// passTo skips the leaves below an offset, whose records are missing from the log. That is valid only if they were removed.
func (c *comparison) passTo(offset int64) error {
	for c.leaves.offset() < offset {
		if !c.compacts {
			b, err := c.log.Bounds(c.partition)
			if err != nil {
				return err
			}
			if at := c.leaves.offset(); at >= max(b.Start, b.Clean) && !c.isHole(at) {
				c.next = at
				return errDiffers
			}
		}
		if err := c.leaves.advance(); err != nil {
			return err
		}
	}
	c.next = max(c.next, offset)
	return nil
}

// isHole reports whether neither a marker nor a transaction has an offset. A Kafka cluster does not report what it has compacted.
func (c *comparison) isHole(offset int64) bool {
	r := record.NewReader(c.log, c.partition, offset, offset+1)
	if !r.Next(context.Background()) {
		return true
	}
	b := r.Batch()
	return b.Count < b.Offsets()
}

func (c *comparison) record(rec *record.Record) error {
	if err := c.passTo(rec.Offset); err != nil {
		return err
	}
	if c.leaves.offset() != rec.Offset {
		return errDiffers
	}
	stored, err := c.leaves.hash()
	if err != nil {
		return err
	}
	if stored != hashOf(&c.tree.buffer, rec) {
		return errDiffers
	}
	c.next = rec.Offset + 1
	return c.leaves.advance()
}

// leafCursor reads the leaves of a tree in order.
type leafCursor struct {
	tree  *Tree
	index int64
	// run has the leaf at index. It is run number runs-1, and ends before the leaf end.
	run       run
	runs, end int64
	// window holds the stored hashes from number first on.
	window []byte
	first  int64
}

// leafWindow is how many stored hashes a leafCursor reads at once.
const leafWindow = 4096

// leavesFrom returns a cursor at the first leaf whose record is at or after an offset.
func (t *Tree) leavesFrom(offset int64) (leafCursor, error) {
	runs, err := t.runsUpTo(offset)
	c := leafCursor{tree: t, runs: max(runs-1, 0)}
	if err == nil {
		err = c.nextRun()
	}
	if err != nil {
		return c, err
	}
	c.index = min(c.run.Index+max(offset-c.run.Offset, 0), c.end) - 1
	return c, c.advance()
}

func (c *leafCursor) nextRun() (err error) {
	if c.run, err = c.tree.run(c.runs); err != nil {
		return err
	}
	c.runs++
	c.end, err = c.tree.runEnd(c.runs)
	return err
}

func (c *leafCursor) advance() error {
	c.index++
	if c.index == c.end && c.index < c.tree.head.Records {
		return c.nextRun()
	}
	return nil
}

// offset is that of the leaf's record, and the tree's next one after the last leaf.
func (c *leafCursor) offset() int64 {
	if c.index >= c.tree.head.Records {
		return c.tree.head.Next
	}
	return c.run.Offset + c.index - c.run.Index
}

func (c *leafCursor) hash() (tlog.Hash, error) {
	at := tlog.StoredHashIndex(0, c.index)
	if (at-c.first+1)*tlog.HashSize > int64(len(c.window)) {
		n := min(leafWindow, tlog.StoredHashCount(c.tree.head.Records)-at)
		c.first, c.window = at, make([]byte, n*tlog.HashSize)
		if _, err := c.tree.hashes.ReadAt(c.window, at*tlog.HashSize); err != nil {
			return tlog.Hash{}, c.tree.corrupt("hash %d: %w", at, err)
		}
	}
	return tlog.Hash(c.window[(at-c.first)*tlog.HashSize:]), nil
}
