package view

import (
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// An administrator can start the server with --without-views (Options.WithoutViews), in order to drop or replace a view without running
// it. That is called a repair. In that mode, tables and the column store advance, and streams do not expire. The views' stored rows and
// the checkpoint stay as they are, and the log retains all records that a replay from there needs. A crash can leave the same state, so
// the next normal start is an ordinary replay.

// ErrWithoutViews is the reason why every view is stopped under Options.WithoutViews.
var ErrWithoutViews = errs.New(errs.Unavailable, "the server was started with --without-views")

// repairedName is the name of a marker file that a start with --without-views creates in the directory of checkpoints. The next
// checkpoint removes it.
const repairedName = "repaired"

// noteRepair creates the marker file repairedName if the server starts with --without-views. In a normal start it sets o.repaired if that
// file exists, so that the replay does not run the views that were dropped or replaced under --without-views.
func (o *Env) noteRepair() error {
	path := o.FS.PathJoin(o.Dir, repairedName)
	if !o.WithoutViews {
		_, err := o.FS.Stat(path)
		o.repaired = err == nil
		return nil
	}
	return vfs.Replace(o.FS, path, nil)
}

// checkMayRun returns the reason why a view must not even be compiled, or nil if the view may run.
func (k *Task) checkMayRun(rel *catalog.Relation) error {
	switch {
	case k.o.WithoutViews:
		return ErrWithoutViews
	case k.o.repaired && k.from.Less(k.o.ReplayEnd) && k.o.Watch.IsSuperseded(rel):
		return version.ErrSuperseded
	}
	return nil
}
