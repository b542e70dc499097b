package node

import (
	"context"
	"errors"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/runner/maintain"
)

// Snapshot takes a snapshot of the running node. The caller closes it.
func (n *Node) Snapshot(ctx context.Context) (*datadir.Snapshot, error) {
	return n.takeSnapshot(ctx, false)
}

// takeSnapshot is Snapshot. If isAligned is set, all views in the snapshot are at one Position: see maintain.Views.Link.
func (n *Node) takeSnapshot(ctx context.Context, isAligned bool) (*datadir.Snapshot, error) {
	c, err := n.findCoverage(ctx)
	if err != nil {
		return nil, err
	}
	s, err := n.dir.Snapshot(ctx, n.Log, n.config.Log.Clock, func(ctx context.Context, to *datadir.Dir) (log.Position, error) {
		folders := maintain.Folders{Tables: to.Join("tables"), Views: to.Join("views"), Columnar: to.Join("columnar"), Circuits: to.Join("circuits")}
		return n.Runner.Link(ctx, folders, isAligned)
	})
	if err != nil {
		return nil, err
	}
	if err := n.markCovered(s, c); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.Check = func(ctx context.Context, copied func(path string) bool) error {
		err := s.CheckFiles(ctx, copied)
		if errs.Is(err, errs.Corrupt) && len(n.parts.Files.Damages()) == 0 {
			_ = n.parts.Files.Verify(ctx) // damage raises an alarm only when the log itself has read it
		}
		return err
	}
	return s, nil
}
