package merkle

import (
	"math/bits"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/miracledb/miracledb/internal/errs"
)

// Root is the head of a tree: how many records it covers, and their root.
type Root struct {
	Records int64
	Hash    tlog.Hash
}

// Root is the tree's newest.
func (t *Tree) Root() Root { return Root{t.head.Records, rootOf(t.frontier)} }

// ReadHashes makes the tree's file a tlog.HashReader.
func (t *Tree) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	out := make([]tlog.Hash, len(indexes))
	for i, at := range indexes {
		if _, err := t.hashes.ReadAt(out[i][:], at*tlog.HashSize); err != nil {
			return nil, t.corrupt("hash %d: %w", at, err)
		}
	}
	return out, nil
}

// Path proves that the record with a leaf is covered by the tree's root.
func (t *Tree) Path(index int64) ([]tlog.Hash, error) {
	p, err := tlog.ProveRecord(t.head.Records, index, t)
	return p, err
}

// Extends proves that the tree's root covers what an older one did, and refuses when it does not.
func (t *Tree) Extends(old Root) ([]tlog.Hash, error) {
	if old.Records > t.head.Records {
		return nil, errs.New(errs.NotFound, "the log has %d records under its root, the older root covers %d", t.head.Records, old.Records)
	}
	if old.Records == 0 {
		return nil, nil
	}
	p, err := tlog.ProveTree(t.head.Records, old.Records, t)
	if err != nil {
		return nil, err
	}
	if err := checkExtends(p, t.Root(), old); err != nil {
		return nil, errs.New(errs.Conflict, "the older root does not belong to this log's history: %w", err)
	}
	return p, nil
}

// checkExtends is RFC 9162, 2.1.4.2; an empty tree is part of every other.
func checkExtends(p []tlog.Hash, root, old Root) error {
	if old.Records == 0 {
		if len(p) > 0 || old.Hash != rootOf(nil) {
			return errs.New(errs.Invalid, "the empty tree has another root")
		}
		return nil
	}
	return tlog.CheckTree(p, root.Records, root.Hash, old.Records, old.Hash)
}

// frontier returns the indexes of the roots of the full subtrees over n records, the largest first.
func frontier(n int64) []int64 {
	var out []int64
	for done := int64(0); done < n; {
		level := bits.Len64(uint64(n-done)) - 1
		out = append(out, tlog.StoredHashIndex(level, done>>level))
		done += 1 << level
	}
	return out
}

// rootOf is the root over a frontier.
func rootOf(frontier []tlog.Hash) tlog.Hash {
	if len(frontier) == 0 {
		h, _ := tlog.TreeHash(0, nil) // SHA-256 of nothing
		return h
	}
	h := frontier[len(frontier)-1]
	for i := len(frontier) - 2; i >= 0; i-- {
		h = tlog.NodeHash(frontier[i], h)
	}
	return h
}
