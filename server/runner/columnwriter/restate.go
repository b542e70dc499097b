package columnwriter

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/restate"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// restateStreams carries out a tick's restatements, before the tick's own rows are added. The result is saved at once, because retention may
// remove the records that it was read from before a replay needs them.
func (c *Writer) restateStreams(ctx context.Context, t *tick.Tick) error {
	for _, first := range t.Restatements {
		id := first.After.ID
		chain := slices.DeleteFunc(slices.Clone(t.Restatements), func(r *catalog.Restatement) bool { return r.After.ID != id })
		if _, exists := t.Catalog.ByID(id); !exists || first != chain[0] || c.o.Columnar.IsRewritten(id, t.To) {
			continue
		}
		if err := c.o.RetryColumnWrite(ctx, func() error { return c.restate(ctx, t, chain) }); err != nil {
			return err
		}
		if err := c.o.IgnoreShortage(c.o.Columnar.Flush()); err != nil {
			return err
		}
	}
	return nil
}

// restate replaces the rows of one stream by the result of its restatements in one append.
func (c *Writer) restate(ctx context.Context, t *tick.Tick, chain []*catalog.Restatement) error {
	var changed []int
	for _, r := range chain {
		changed = append(changed, r.Columns()...)
	}
	result := c.o.Columnar.TakeRewrite(chain[len(chain)-1].Token)
	if result != nil {
		defer result.Release()
		chain = nil
	}
	for _, r := range chain {
		next, err := c.compute(ctx, t, r, result)
		if err != nil {
			return err
		}
		defer next.Release()
		result = next
	}
	c.o.Columnar.Replace(t.To, result, changed)
	return nil
}

func (c *Writer) compute(ctx context.Context, t *tick.Tick, r *catalog.Restatement, base *columnar.Rewrite) (*columnar.Rewrite, error) {
	p, err := restate.Compile(restate.Env{Log: c.o.Log, Codec: c.o.Codec}, r)
	if err != nil {
		return nil, err
	}
	w := c.o.Columnar.NewRewrite(r.After.ID, base, p.Conversion())
	if _, err := w.CatchUp(ctx, t.From); err != nil {
		w.Release()
		return nil, err
	}
	return w, nil
}
