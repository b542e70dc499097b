package node

import (
	"context"
	"errors"
	"log/slog"

	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/raftmember"
)

// Serve opens a node, calls run with it, and closes it. It repeats that as long as the result is mode.ErrReopen.
func Serve(ctx context.Context, c Config, l *slog.Logger, run func(*Node) error) error {
	c.replacement = &raftmember.Replacement{}
	for {
		n, err := open(ctx, c, l)
		switch {
		case err != nil && ctx.Err() != nil:
			return nil // stopped while it was joining
		case errors.Is(err, mode.ErrReopen):
			continue
		case err != nil:
			return err
		}
		err = n.mode.AfterFailure(run(n))
		closeErr := n.Close()
		isCloseFatal := closeErr != nil && !c.replacement.IsDue() // A damaged store that will be replaced may also fail to close.
		if isCloseFatal || !errors.Is(err, mode.ErrReopen) {
			return errors.Join(err, closeErr)
		}
	}
}
