package follow

import (
	"errors"
	"io"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/views/catalog"
)

// With Options.WithoutViews the heap of views, the checkpoint and the log's pin stay where they are, and streams do not expire, while
// tables and columns go on. That is a state which a crash can leave too, so the next start is an ordinary replay.

// errWithoutViews is why every view has stopped in such a start.
var errWithoutViews = errs.New(errs.Unavailable, "the server was started with --without-views")

// repairedName is a file beside the checkpoints that such a start leaves. The next checkpoint removes it.
const repairedName = "repaired"

// noteRepair leaves that file, or finds it. The replay that follows a repair does not run the views that were dropped or replaced.
func (o *options) noteRepair() error {
	path := o.FS.PathJoin(o.Dir, repairedName)
	if !o.WithoutViews {
		_, err := o.FS.Stat(path)
		o.repaired = err == nil
		return nil
	}
	_, err := writeSummed(o.FS, path, func(io.Writer) error { return nil })
	return errors.Join(err, vfs.SyncDir(o.FS, o.Dir))
}

// withheld is why a view is not even compiled; nil for a view that runs.
func (f *follower) withheld(rel *catalog.Relation) error {
	switch {
	case f.o.WithoutViews:
		return errWithoutViews
	case f.o.repaired && f.pos.Less(f.replayEnd) && f.o.watch.superseded(rel):
		return errSuperseded
	}
	return nil
}

// flushTables is all that a checkpoint does without views.
func (f *follower) flushTables() error {
	f.records = 0
	return errors.Join(f.o.Tables.Flush(), f.o.Columnar.Flush())
}
