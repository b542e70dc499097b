package node

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// openRowStores opens the stores that follow from the log. Where a missing one cannot be rebuilt alone, it empties them all.
func (n *Node) openRowStores() error {
	before := len(n.closers)
	if err := n.dropUnfinishedColumns(); err != nil {
		return err
	}
	if err := n.openHeapsAndColumns(); err != nil {
		return err
	}
	if err := n.proveCommits(); err != nil {
		return err
	}
	if err := n.checkForked(); err != nil {
		return err
	}
	together, err := n.checkStores()
	if err == nil && !together {
		err = n.beginRebuild()
	}
	if err == nil && n.traits.externalLog && (together || n.Tables.Position().IsZero() || n.Columnar.DurablePosition().IsZero()) {
		n.dir.meta.Rebuilding = true
		if together || n.Tables.Position().IsZero() {
			n.dir.meta.Begun, n.dir.meta.Fresh = clock.OrSystem(n.config.Log.Clock).Now(), true
		}
		err = n.dir.writeMeta()
	}
	if err != nil || !together {
		return err
	}
	n.slog.Warn("a store is missing and cannot be rebuilt alone, so all stores are rebuilt from the log")
	if err := n.closeFrom(before); err != nil {
		return err
	}
	if err := n.removeStores("circuits", "views", "columnar", "tables"); err != nil {
		return err
	}
	return n.openHeapsAndColumns()
}

func (n *Node) openHeapsAndColumns() (err error) {
	if n.Tables, err = heap.Open(n.budget.tables(heap.Options{FS: n.dir.fs, Dir: n.dir.dir("tables"), VerifyOld: n.config.VerifyReplacedRows, SingleUndo: n.hasOlderMembers, Batch: n.config.Spill.Batch, UndoBatch: n.config.Spill.Undo, Spill: n.spill, Fatal: n.fatal})); err != nil {
		return n.unopened("tables", err)
	}
	n.onClose(n.Tables.Close)
	if n.Views, err = heap.Open(n.budget.viewRows(heap.Options{FS: n.dir.fs, Dir: n.dir.dir("views"), WriteHeavy: true, UndoInFiles: true, SingleUndo: n.hasOlderMembers, Batch: n.config.Spill.Batch, UndoBatch: n.config.Spill.Undo, Spill: n.spill, Fatal: n.fatal})); err != nil {
		return n.unopened("views", err)
	}
	n.onClose(n.Views.Close)
	columns := columnar.Options{FS: n.dir.fs, Dir: n.dir.dir("columnar"), OutliveDamage: true,
		Bind:        func(t row.Type) row.Type { return n.Catalog.Bind(t) },
		MayCompress: func() bool { return log.LevelOf(n.Log) > log.LevelChecked }}
	if n.Columnar, err = columnar.Open(n.budget.columns(columns)); err != nil {
		return n.unopened("columnar", err)
	}
	n.onClose(n.Columnar.Close)
	return nil
}

// unopened adds the remedy to the error of a store that is damaged or lacks a file.
func (n *Node) unopened(folder string, err error) error {
	if _, denied := errors.AsType[*fs.PathError](err); denied && !errors.Is(err, fs.ErrNotExist) || vfs.Scarce(err) {
		return err
	}
	kind := errs.KindOf(err)
	if errors.Is(err, fs.ErrNotExist) || strings.Contains(err.Error(), "object size mismatch") { // Pebble does not mark these as corruption
		kind = errs.Corrupt
	}
	return errs.New(kind, "opening %s: %w", folder, err).WithHint("%s", views.Remedy(n.dir.dir(folder)))
}

// removeStores renames each store away first, so that a crash leaves it whole or missing.
func (n *Node) removeStores(folders ...string) error {
	trash := n.dir.dir(linksFolder)
	if err := n.dir.fs.MkdirAll(trash, 0o700); err != nil {
		return err
	}
	for _, folder := range folders {
		if err := n.dir.fs.Rename(n.dir.dir(folder), filepath.Join(trash, folder)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return errors.Join(vfs.SyncDir(n.dir.fs, n.dir.path), n.dir.fs.RemoveAll(trash))
}

// fillingColumns is a file that says, until the next checkpoint, that the column store does not have all rows of the tables yet.
const fillingColumns = "circuits/filling-columns"

// beginRebuild removes a checkpoint that does not belong to the stores. After a crash it would meet views that lack rows.
func (n *Node) beginRebuild() error {
	if saved, _ := checkpoint.Exists(n.dir.fs, n.dir.dir("circuits")); saved && (n.rebuild != tick.FromLog || n.Views.Position().IsZero()) {
		if err := n.removeStores("circuits"); err != nil {
			return err
		}
	}
	if n.rebuild != tick.ColumnsFromTables {
		return nil
	}
	if err := vfs.MakeDir(n.dir.fs, n.dir.dir("circuits")); err != nil {
		return err
	}
	return vfs.Replace(n.dir.fs, n.dir.dir(fillingColumns), nil)
}

// dropUnfinishedColumns removes a column store whose rebuild was interrupted.
func (n *Node) dropUnfinishedColumns() error {
	if !n.dir.has(fillingColumns) {
		return nil
	}
	if saved, err := checkpoint.Exists(n.dir.fs, n.dir.dir("circuits")); saved || err != nil {
		return err
	}
	return n.removeStores("columnar")
}

// checkStores decides how missing stores are rebuilt, and refuses a start that would lose rows. together: see runner.CheckStores.
func (n *Node) checkStores() (together bool, err error) {
	o := runner.Options{FS: n.dir.fs, Dir: n.dir.dir("circuits"), Log: n.Log, Clock: clock.OrSystem(n.config.Log.Clock), Catalog: newCatalog(),
		Tables: n.Tables, Views: n.Views, Columnar: n.Columnar}
	if !n.traits.externalLog && !n.dir.has(rebuildSignal) {
		if err := runner.CheckAges(context.Background(), o); errors.Is(err, runner.ErrIncompleteLog) {
			return false, errs.New(errs.Corrupt, "%w", err).WithHint("Restore a backup into a new directory, or move the outdated folder away: " +
				"the server then rebuilds it if that loses nothing. A member of a cluster can join again on an empty directory.")
		} else if err != nil {
			return false, err
		}
	}
	together, err = runner.CheckStores(context.Background(), o)
	if n.traits.solitary && (together && err == nil || errors.Is(err, runner.ErrIncompleteLog)) {
		var failed error
		var obstacle string
		if n.rebuild, obstacle, failed = runner.RebuildFromTables(context.Background(), o); failed != nil {
			return false, failed
		}
		if err != nil && obstacle != "" {
			err = errs.New(errs.Corrupt, "%w; and the tables cannot replace the log, because %s", err, obstacle)
		}
		if n.rebuild != tick.FromLog {
			n.slog.Warn("a store is missing, and is rebuilt from the tables")
			return false, nil
		}
	}
	switch {
	case !errors.Is(err, runner.ErrIncompleteLog):
		return together, err
	case n.acceptsLoss():
		n.slog.Warn("rebuilding from an incomplete log, as "+rebuildSignal+" allows", "error", err)
		return false, nil
	case n.incompleteLogHint != "":
		return false, errs.New(errs.Corrupt, "%w", err).WithHint("%s", n.incompleteLogHint)
	}
	return false, errs.New(errs.Corrupt, "%w", err).WithHint("Put the same folder back (an older copy will not do), or restore a backup into a new directory. "+
		"To lose those rows and rebuild from what is left, remove tables, columnar, views and circuits, create the empty file %s, and start again.", n.dir.dir(rebuildSignal))
}

// endRebuild uses up rebuildSignal once the rebuilt stores are durable.
func (n *Node) endRebuild(ctx context.Context) error {
	if !n.dir.has(rebuildSignal) {
		return nil
	}
	if err := n.Runner.Checkpoint(ctx); err != nil {
		return err
	}
	return n.dir.fs.Remove(n.dir.dir(rebuildSignal))
}

// proveCommits tells a member's log how far the stores have come. They apply only what is committed.
func (n *Node) proveCommits() error {
	stores := append([]log.Position{n.Tables.Position(), n.Views.Position(), n.Columnar.DurablePosition()}, n.Columnar.Positions()...)
	return n.files.Prove(slices.MaxFunc(stores, log.Position.Compare))
}

// acceptsLoss reports whether the operator lets this start go on with what is left.
func (n *Node) acceptsLoss() bool { return n.config.Cluster.AcceptLoss || n.dir.has(rebuildSignal) }

// hasOlderMembers reports whether a member of the cluster runs an earlier release, which may copy this node's stores.
func (n *Node) hasOlderMembers() bool { return log.HasOlderMembers(n.Log) }
