package node

import (
	"context"
	"errors"
	"log/slog"

	"github.com/miracledb/miracledb/internal/errs"
)

// ErrReopen ends Run when a clone is ready to replace the node's data. Opening the node again installs it.
var ErrReopen = errs.New(errs.Unavailable, "the node must be opened again")

// Serve opens a node, gives it to run and closes it, and does so again after ErrReopen.
func Serve(ctx context.Context, c Config, l *slog.Logger, run func(*Node) error) error {
	c.replacement = &replacement{}
	for {
		n, err := open(ctx, c, l)
		switch {
		case err != nil && ctx.Err() != nil:
			return nil // stopped while it was joining
		case errors.Is(err, ErrReopen):
			continue
		case err != nil:
			return err
		}
		err = n.afterFailure(run(n))
		// A damaged store may also fail to close.
		if closing := n.Close(); closing != nil && !c.replacement.due || !errors.Is(err, ErrReopen) {
			return errors.Join(err, closing)
		}
	}
}
