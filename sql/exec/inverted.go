package exec

import (
	"bytes"
	"cmp"
	minheap "container/heap"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// This file scans an inverted (GIN) index, which lists for each term, such as a word or an array element, the keys of the rows that have it.
// A condition becomes groups of terms, and a row can match only if it has a term of every group. The scan therefore intersects the unions of
// the groups' lists. The index of a materialized view lists digests of keys instead of keys.

// bufferedKeys bounds the keys that one scan of an inverted index holds for all its terms, beyond fewEntries for each.
const bufferedKeys = 1 << 16

// terms returns the groups of terms for all of the request's conditions.
func (q *ScanRequest) terms() (groups [][]rows.Term) {
	for _, m := range q.Matches {
		groups = append(groups, m.Terms(q.Relation, q.Index)...)
	}
	return groups
}

// candidates finds the rows that have a term of every group, in the order of their keys or of the digests of those. The groups take
// turns to seek the highest key so far, so the work is in proportion to the rarest one.
type candidates struct {
	ctx    context.Context
	q      *ScanRequest
	it     *heap.Iterator // shared by all terms, so that they read the same snapshot
	own    OwnRows        // nil: none
	groups []union
	most   int    // keys that one term buffers
	from   []byte // the least key that may still be returned
}

func newCandidates(ctx context.Context, q *ScanRequest, groups [][]rows.Term, it *heap.Iterator, own OwnRows) *candidates {
	c, terms := &candidates{ctx: ctx, q: q, it: it, own: own, groups: make([]union, len(groups))}, 1
	for i, group := range groups {
		for _, t := range group {
			c.groups[i] = append(c.groups[i], &postings{term: t, take: fewEntries})
		}
		terms += len(group)
	}
	c.most = max(fewEntries, min(manyEntries, bufferedKeys/terms))
	return c
}

func (c *candidates) next() (hit, bool, error) {
	for {
		for i, agreed := 0, 0; agreed < len(c.groups); i = (i + 1) % len(c.groups) {
			key, err := c.seek(&c.groups[i])
			if key == nil {
				return hit{}, false, err
			}
			agreed++
			if !bytes.Equal(key, c.from) {
				c.from, agreed = key, 1
			}
		}
		h, changed := hit{key: c.from}, false
		c.from = append(slices.Clip(c.from), 0) // the least key after this one
		if rows.Digested(c.q.Relation) {
			return c.locate(h.key)
		}
		if c.own != nil {
			h.own, changed = c.own.Row(h.key)
		}
		if !changed || h.own != nil {
			return h, true, nil
		}
	}
}

// locate finds the row of a digest.
func (c *candidates) locate(digest []byte) (hit, bool, error) {
	entry := rows.Locator(digest)
	c.it.Restart(entry, row.After(entry))
	if !c.it.Next() {
		return hit{}, false, cmp.Or[error](c.it.Err(), errs.New(errs.Corrupt, "index %q lacks the entry %x", c.q.Index.Name, entry))
	}
	return hit{key: c.it.Value()}, true, nil
}

// postings are the keys of the rows that have one term.
type postings struct {
	term  rows.Term
	keys  [][]byte // the buffered keys; empty before the first read
	ended bool     // the term has no keys after the buffered keys
	take  int      // how many are read at once
	used  int      // how many seeks the buffered keys have answered
}

func (p *postings) head() []byte {
	if len(p.keys) == 0 {
		return nil
	}
	return p.keys[0]
}

// union is a min-heap of the terms of a group that have keys left.
type union []*postings

func (u union) Len() int           { return len(u) }
func (u union) Less(i, j int) bool { return bytes.Compare(u[i].head(), u[j].head()) < 0 }
func (u union) Swap(i, j int)      { u[i], u[j] = u[j], u[i] }
func (u *union) Push(p any)        { *u = append(*u, p.(*postings)) }

func (u *union) Pop() any {
	p := (*u)[len(*u)-1]
	*u = (*u)[:len(*u)-1]
	return p
}

// seek returns the first key of a group that is not below from; nil if there is none.
func (c *candidates) seek(u *union) ([]byte, error) {
	for len(*u) > 0 {
		p := (*u)[0]
		if key := p.head(); key != nil && bytes.Compare(key, c.from) >= 0 {
			return key, nil
		}
		passed, _ := slices.BinarySearchFunc(p.keys, c.from, bytes.Compare)
		p.keys = p.keys[passed:]
		p.used++
		if len(p.keys) == 0 && !p.ended {
			if err := c.read(p); err != nil {
				return nil, err
			}
		}
		if len(p.keys) == 0 {
			minheap.Pop(u)
		} else {
			minheap.Fix(u, 0)
		}
	}
	return nil, nil
}

// read takes a term's next keys: more than last time if those were used, fewer if they were jumped over.
func (c *candidates) read(p *postings) error {
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	if 2*p.used > p.take {
		p.take = min(2*p.take, c.most)
	} else {
		p.take = max(p.take/2, fewEntries)
	}
	lower, upper := slices.Concat(p.term[:], c.from), p.term.End()
	p.keys, p.used = make([][]byte, 0, p.take), 0
	for c.it.Restart(lower, upper); len(p.keys) < p.take && c.it.Next(); {
		p.keys = append(p.keys, bytes.Clone(c.it.Value()))
	}
	if c.own != nil {
		entries, err := c.own.Entries(c.q.Index, lower, upper, false, p.take)
		if err != nil {
			return err
		}
		for _, e := range entries {
			p.keys = append(p.keys, e.Key)
		}
		slices.SortFunc(p.keys, bytes.Compare)
		p.keys = slices.CompactFunc(p.keys, bytes.Equal)
	}
	p.keys, p.ended = p.keys[:min(len(p.keys), p.take)], len(p.keys) < p.take
	return c.it.Err()
}
