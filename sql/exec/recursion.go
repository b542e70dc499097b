package exec

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
)

// recursion computes the rows of a recursive WITH query on demand, one iteration (round) at a time. An endless recursion therefore stops
// when its reader does, as at a LIMIT.
type recursion struct {
	of     *cteRows
	begun  bool
	ended  bool
	rounds int
	// rows has the rows of all rounds. If the query is read only once, rows has just the last round, and spare receives the next round.
	rows, spare *spool
	// fresh is the last round among rows: the working table of the next one.
	fresh span
	// running says that the recursive term runs: a scan in it reads fresh.
	running bool
	// seen finds rows by value (UNION).
	seen *rowSet
}

func newRecursion(of *cteRows) *recursion {
	r := &recursion{of: of, rows: newSpool(of.x.shared), spare: newSpool(of.x.shared)}
	if !of.cte.binding.UnionAll {
		r.seen = newRowSet(of.x.shared, of.cte.types)
		r.rows = r.seen.rows
	}
	return r
}

// round makes the next rows; ended says that there are none.
func (r *recursion) round() error {
	x, c := r.of.x, r.of.cte
	// The first round runs the non-recursive term, and each later round the recursive term. from is the index of the round's first row.
	term, add, from := c.query, r.rows.add, r.rows.count
	if r.begun {
		term, r.running = c.recursive, true
	}
	switch {
	case c.once:
		add, from = r.spare.add, 0
	case r.seen != nil:
		add = r.seen.add
	}
	scanned := x.scanned
	err := eachRow(x, term, add)
	r.running, r.begun = false, true
	if c.once {
		r.rows, r.spare = r.spare, r.rows
		r.spare.reset()
	}
	r.fresh, r.ended = span{from, r.rows.count}, from == r.rows.count
	r.rounds++
	if err == nil && x.finite && r.rounds > freeRounds {
		if x.recursed += roundWork + x.scanned - scanned + r.rows.count - from; x.recursed > maxRecursionWork {
			return errEndless(c.binding.Name, r.rounds)
		}
	}
	return err
}

func (r *recursion) open() cursor {
	if r.running {
		return &spanCursor{r.rows, r.fresh}
	}
	return &recursionCursor{r: r}
}

func (r *recursion) close() {
	r.rows.close()
	r.spare.close()
	if r.seen != nil {
		r.seen.close()
	}
}

// recursionCursor reads the rows of a recursion from the first one on.
type recursionCursor struct {
	r    *recursion
	rest span
}

func (c *recursionCursor) next() ([]row.Row, error) {
	r := c.r
	if c.rest.from == r.rows.count && !r.ended {
		if err := r.round(); err != nil {
			return nil, err
		}
		c.rest = r.fresh
	}
	c.rest.to = r.rows.count
	return r.rows.batch(&c.rest)
}

func (c *recursionCursor) close() {}

// readOnce reports whether a WITH query has a single scan, which is never restarted, so that its rows need not be kept.
func readOnce(n *plan.With, b *plan.Binding) bool {
	scans := plan.CountReads(n, b) - plan.CountReads(b.Recursive, b)
	at := n.Body
	for {
		if s, ok := at.(*plan.CTEScan); ok {
			return s.Binding == b && scans == 1
		}
		in := at.Inputs()
		if len(in) != 1 {
			return false
		}
		at = in[0]
	}
}
