package route

import (
	"context"
	"sort"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// merge puts the transaction's own rows in the place of those that they replace. Without the request's index it reads the whole relation.
func (s *source) merge(ctx context.Context, h *exec.HeapSource, q *exec.ScanRequest, indexed bool) (exec.Iterator, error) {
	all := *q
	all.Columns = nil // a row's key is needed to know whether it was changed
	m := &merged{rel: q.Relation, own: &s.own}
	if !indexed {
		all, m.within = exec.ScanRequest{Relation: q.Relation, Lock: q.Lock}, q
	}
	var err error
	if m.it, err = h.Scan(ctx, &all); err != nil {
		return nil, err
	}
	both := &chained{first: &ownRows{s.own.Read(q.Relation.ID), q.Within}, second: m}
	if !q.Ordered {
		return both, nil
	}
	// The order must hold over both: such a scan is small or reads all anyway.
	defer func() { _ = both.Close() }()
	var added []row.Row
	for {
		batch, err := both.Next()
		if err != nil {
			return nil, err
		}
		if len(batch) == 0 {
			break
		}
		added = append(added, batch...)
	}
	keys := q.Key()
	sort.SliceStable(added, func(i, j int) bool {
		a, b := string(rows.Order(nil, q.Relation, keys, added[i])), string(rows.Order(nil, q.Relation, keys, added[j]))
		if q.Reverse {
			return a > b
		}
		return a < b
	})
	return &rowsIterator{added}, nil
}

// merged yields the rows that the transaction did not change.
type merged struct {
	it  exec.Iterator
	rel *catalog.Relation
	own *txn.Frozen
	// within, when not nil, are the bounds that it did not have.
	within *exec.ScanRequest
	key    []byte
	batch  []row.Row
}

func (m *merged) Next() ([]row.Row, error) {
	for {
		next, err := m.it.Next()
		if err != nil || len(next) == 0 {
			return nil, err
		}
		m.batch = m.batch[:0]
		for _, r := range next {
			m.key = rows.Key(m.key[:0], m.rel, r)
			if _, changed := m.own.Own(m.rel.ID, m.key); !changed && (m.within == nil || m.within.Within(r)) {
				m.batch = append(m.batch, r)
			}
		}
		if len(m.batch) > 0 {
			return m.batch, nil
		}
	}
}

func (m *merged) Close() error { return m.it.Close() }

// ownRows yields the rows that the transaction has written, those within a request's bounds; nil: all.
type ownRows struct {
	changes *txn.Reader
	within  func(row.Row) bool
}

func (o *ownRows) Next() ([]row.Row, error) {
	for {
		cs, err := o.changes.Next()
		if err != nil || len(cs) == 0 {
			return nil, err
		}
		var rows []row.Row
		for _, c := range cs {
			if c.New != nil && (o.within == nil || o.within(c.New)) {
				rows = append(rows, c.New)
			}
		}
		if len(rows) > 0 {
			return rows, nil
		}
	}
}

// chained yields the transaction's own rows, then others.
type chained struct {
	first  *ownRows
	second exec.Iterator
	over   bool // the first ones are
}

func (c *chained) Next() ([]row.Row, error) {
	if !c.over {
		if rows, err := c.first.Next(); len(rows) > 0 || err != nil {
			return rows, err
		}
		c.over = true
	}
	return c.second.Next()
}

func (c *chained) Close() error { return c.second.Close() }
