package tasks

import (
	"context"
	"errors"
	"sync"

	"github.com/miracledb/miracledb/internal/errs"
)

// Group runs functions until the first of them fails or its context ends.
type Group struct {
	wg     sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc
	fail   func(error)
}

// NewGroup returns a group that calls fail when a function fails, or returns before the group is stopped.
func NewGroup(ctx context.Context, fail func(error)) *Group {
	g := &Group{fail: fail}
	g.ctx, g.cancel = context.WithCancel(ctx)
	return g
}

// Run starts a function. Its name begins the error of its failure.
func (g *Group) Run(name string, f func(context.Context) error) {
	g.wg.Add(1)
	go func() {
		defer g.wg.Done()
		if err := f(g.ctx); err != nil && !errors.Is(err, context.Canceled) {
			g.fail(errs.New(errs.KindOf(err), "%s: %w", name, err))
		} else if g.ctx.Err() == nil {
			g.fail(errs.New(errs.Internal, "%s ended unexpectedly", name))
		}
	}()
}

// Stop ends the functions, and waits for them.
func (g *Group) Stop() {
	g.cancel()
	g.wg.Wait()
}

// Context is that of the functions.
func (g *Group) Context() context.Context { return g.ctx }
