package exec

import (
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// scanOf returns the counts of the scan for which the running operator reads a relation.
func (p *Profile) scanOf(rel *catalog.Relation) *Counts {
	return p.of(below(p.current, func(n plan.Node) bool {
		scan, ok := n.(*plan.Scan)
		return ok && scan.Relation.ID == rel.ID
	}))
}

func (p *Profile) request(rel *catalog.Relation) *Counts {
	c := p.scanOf(rel)
	c.Requests, c.reader = c.Requests+1, p.current
	return c
}

func (p *Profile) count(c *Counts, rows int, start time.Time) {
	p.Read, c.Read, c.readTime = p.Read+int64(rows), c.Read+int64(rows), c.readTime+time.Since(start)
}

// Get counts a read by primary key.
func (p *Profile) Get(rel *catalog.Relation, get func() (row.Row, bool, error)) (row.Row, bool, error) {
	c, start, n := p.request(rel), time.Now(), 0
	r, found, err := get()
	if found {
		n = 1
	}
	p.count(c, n, start)
	return r, found, err
}

// Scan counts a request and the rows that it returns.
func (p *Profile) Scan(q *ScanRequest, scan func() (Iterator, error)) (Iterator, error) {
	c, start := p.request(q.Relation), time.Now()
	it, err := scan()
	if err != nil {
		return nil, err
	}
	p.count(c, 0, start)
	return &countedIterator{it, p, c}, nil
}

// Offered counts the rows in the files of a relation that another executor is given for the running Delegated leaf.
func (p *Profile) Offered(rel *catalog.Relation, rows int64) {
	p.Read += rows
	p.scanOf(rel).Offered += rows
}

type countedIterator struct {
	Iterator
	profile *Profile
	counts  *Counts
}

func (it *countedIterator) Next() ([]row.Row, error) {
	start := time.Now()
	rows, err := it.Iterator.Next()
	it.profile.count(it.counts, len(rows), start)
	return rows, err
}
