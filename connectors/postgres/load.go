package postgres

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/rows"
)

// A load writes many chunks as one large transaction, whose rows go straight into sorted files. That is several times cheaper for each row,
// and the stream waits meanwhile.
const (
	// minLoad is the fewest rows that repay a load; loadTime ends one.
	minLoad  = 8 * chunkRows
	loadTime = time.Second
	// loadPause is how many chunks are written row by row after a load was refused.
	loadPause = 16
)

// writeChunks writes c, and in a load the chunks after it. It gives the last one that it took, which may have an error and is then not written.
func (w *worker) writeChunks(ctx context.Context, p *pass, c chunk) (chunk, error) {
	to, err := w.passTarget(ctx, p)
	if err != nil {
		return c, err
	}
	p.pause--
	loading := p.loadable()
	for over := time.After(loadTime); c.err == nil; {
		if loading {
			if loading, err = to.load(p, c); !loading {
				p.pause = loadPause
			}
		}
		for i := 0; !loading && i < len(c.tuples) && err == nil; i++ {
			err = to.copyRow(ctx, p, c.tuples[i])
		}
		if err == nil {
			err = to.copied(ctx, p, c)
		}
		if err != nil || !loading || c.last {
			break
		}
		select {
		case c = <-p.chunks:
		case <-over:
			return c, nil
		}
	}
	return c, err
}

// loadable reports whether many rows are to come, and none needs to be looked up by its values.
func (p *pass) loadable() bool {
	t := p.t
	return p.pause <= 0 && max(t.Estimate, t.Copied) >= minLoad && !t.Stale && !t.Partial && t.index == nil && len(p.owed) == 0 && p.unconfirmed.empty()
}

// load writes all rows of a chunk or none: none when one does not fit or is here already.
func (to target) load(p *pass, c chunk) (ok bool, err error) {
	width, id := len(to.blank), rows.RowIDColumn(to.rel)
	p.values = slices.Grow(p.values[:0], width*len(c.tuples))
	parsed := make([]row.Row, 0, len(c.tuples))
	for _, tuple := range c.tuples {
		p.values = append(p.values, to.blank...)
		r := slices.Clip(p.values[len(p.values)-width:])
		if to.parseInto(r, tuple, false) != nil {
			return false, nil
		}
		if id >= 0 {
			r[id] = rows.NewID()
		}
		if !p.supersedes(r) {
			parsed = append(parsed, r)
		}
	}
	ok, err = to.Load(parsed)
	to.checkComputed()
	return ok, err
}
