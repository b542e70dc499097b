package node

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// This file opens the heaps and the column store at a start, and decides what to do if one of them is missing or outdated. Such a store is
// rebuilt by a replay of the log, or from the heap of tables. If that would lose rows, the start is refused, unless the operator has
// accepted the loss.

// openRowStores opens the stores that are computed from the log. If a missing store cannot be rebuilt alone, it empties all of them.
func (n *Node) openRowStores() error {
	earlierClosers := len(n.closers)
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
	rebuildsAll, err := n.planRebuild()
	if err != nil {
		return err
	}
	if !rebuildsAll {
		if err := n.prepareCheckpointFolder(); err != nil {
			return err
		}
		return n.noteRebuildFromKafka(n.Tables.Position().IsZero())
	}
	if err := n.noteRebuildFromKafka(true); err != nil {
		return err
	}
	n.slog.Warn("a store is missing and cannot be rebuilt alone, so all stores are rebuilt from the log")
	if err := n.closeFrom(earlierClosers); err != nil {
		return err
	}
	if err := n.dir.RemoveStores("circuits", "views", "columnar", "tables"); err != nil {
		return err
	}
	return n.openHeapsAndColumns()
}

// noteRebuildFromKafka records in the data directory that an empty store is about to be filled from an external Kafka cluster, so that a
// later start knows it too.
func (n *Node) noteRebuildFromKafka(includesTables bool) error {
	hasEmptyStore := includesTables || n.Columnar.DurablePosition().IsZero()
	if !n.traits.ExternalLog || !hasEmptyStore {
		return nil
	}
	n.dir.Meta.Rebuilding = true
	if includesTables {
		n.dir.Meta.Begun, n.dir.Meta.Fresh = clock.OrSystem(n.config.Log.Clock).Now(), true
	}
	return n.dir.WriteMeta()
}

func (n *Node) openHeapsAndColumns() (err error) {
	tableOptions := heap.Options{FS: n.dir.FS, Dir: n.dir.Join("tables"), VerifyOld: n.config.VerifyReplacedRows,
		Batch: n.config.Spill.Batch, UndoBatch: n.config.Spill.Undo, Spill: n.spill, Fatal: n.fatal}
	if n.Tables, err = heap.Open(n.budget.Tables(tableOptions)); err != nil {
		return n.explainOpenFailure("tables", err)
	}
	n.onClose(n.Tables.Close)
	viewOptions := heap.Options{FS: n.dir.FS, Dir: n.dir.Join("views"), WriteHeavy: true, UndoInFiles: true,
		Batch: n.config.Spill.Batch, UndoBatch: n.config.Spill.Undo, Spill: n.spill, Fatal: n.fatal}
	if n.Views, err = heap.Open(n.budget.ViewRows(viewOptions)); err != nil {
		return n.explainOpenFailure("views", err)
	}
	n.onClose(n.Views.Close)
	columns := columnar.Options{FS: n.dir.FS, Dir: n.dir.Join("columnar"), TolerateDamage: true, RelationTail: n.config.Spill.Columns,
		Bind: func(t row.Type) row.Type { return n.Catalog.Bind(t) }}
	if n.Columnar, err = columnar.Open(n.budget.Columns(columns)); err != nil {
		return n.explainOpenFailure("columnar", err)
	}
	n.onClose(n.Columnar.Close)
	return nil
}

// explainOpenFailure adds the remedy to the error of opening a store that is damaged or lacks a file.
func (n *Node) explainOpenFailure(folder string, err error) error {
	_, isPathError := errors.AsType[*fs.PathError](err)
	isInaccessible := isPathError && !errors.Is(err, fs.ErrNotExist)
	if isInaccessible || vfs.Scarce(err) {
		return err
	}
	kind := errs.KindOf(err)
	if errors.Is(err, fs.ErrNotExist) || strings.Contains(err.Error(), "object size mismatch") { // Pebble does not mark these as corruption
		kind = errs.Corrupt
	}
	return errs.New(kind, "opening %s: %w", folder, err).WithHint("%s", views.Remedy(n.dir.Join(folder)))
}

// columnRebuildMarker is a marker file. It says that the column store is being rebuilt from the tables, and is incomplete until the next
// checkpoint.
const columnRebuildMarker = "circuits/filling-columns"

// rebuildsFromTables reports whether this start computes a missing store from the heap of tables, instead of replaying the log.
func (n *Node) rebuildsFromTables() bool { return n.rebuild != tick.FromLog }

// prepareCheckpointFolder removes the checkpoint if the views are computed again, because after a crash it would be combined with views that
// lack rows. It also creates columnRebuildMarker if the column store is to be rebuilt from the tables.
func (n *Node) prepareCheckpointFolder() error {
	computesViews := n.rebuildsFromTables() || n.Views.Position().IsZero()
	if computesViews && n.dir.Has("circuits") {
		saved, err := checkpoint.Exists(n.dir.FS, n.dir.Join("circuits"))
		if err == nil && saved {
			err = n.dir.RemoveStores("circuits")
		}
		if err != nil {
			return err
		}
	}
	if n.rebuild != tick.ColumnsFromTables {
		return nil
	}
	if err := vfs.MakeDir(n.dir.FS, n.dir.Join("circuits")); err != nil {
		return err
	}
	return vfs.Replace(n.dir.FS, n.dir.Join(columnRebuildMarker), nil)
}

// dropUnfinishedColumns removes a column store whose rebuild was interrupted.
func (n *Node) dropUnfinishedColumns() error {
	if !n.dir.Has(columnRebuildMarker) {
		return nil
	}
	if saved, err := checkpoint.Exists(n.dir.FS, n.dir.Join("circuits")); saved || err != nil {
		return err
	}
	return n.dir.RemoveStores("columnar")
}

// planRebuild decides how missing stores are rebuilt, and refuses a start that would lose rows. It sets n.rebuild if they are computed from
// the tables. rebuildsAll says that the stores which exist must be emptied, and all rebuilt from the log.
func (n *Node) planRebuild() (rebuildsAll bool, err error) {
	o := runner.Options{FS: n.dir.FS, Dir: n.dir.Join("circuits"), Log: n.Log, Clock: clock.OrSystem(n.config.Log.Clock), Catalog: mode.NewCatalog(),
		Tables: n.Tables, Views: n.Views, Columnar: n.Columnar}
	if err := n.refuseOutdatedStore(o); err != nil {
		return false, err
	}
	rebuildsAll, err = runner.CheckStores(context.Background(), o)
	lacksRecords := errors.Is(err, runner.ErrIncompleteLog)
	if err != nil && !lacksRecords {
		return false, err
	}
	// Only a single node may use its tables instead of the log.
	if n.traits.Solitary && (rebuildsAll || lacksRecords) {
		rebuild, obstacle, failure := runner.RebuildFromTables(context.Background(), o)
		if failure != nil {
			return false, failure
		}
		n.rebuild = rebuild
		if n.rebuildsFromTables() {
			n.slog.Warn("a store is missing, and is rebuilt from the tables")
			return false, nil
		}
		if lacksRecords && obstacle != "" {
			err = errs.New(errs.Corrupt, "%w; and the tables cannot replace the log, because %s", err, obstacle)
		}
	}
	if lacksRecords {
		return false, n.refuseIncompleteLog(err)
	}
	return rebuildsAll, nil
}

// refuseOutdatedStore refuses a store that has been replaced by a copy which is too old for the log to bring up to date.
func (n *Node) refuseOutdatedStore(o runner.Options) error {
	if n.traits.ExternalLog || n.dir.Has(datadir.RebuildSignal) {
		return nil
	}
	err := runner.CheckAges(context.Background(), o)
	if !errors.Is(err, runner.ErrIncompleteLog) {
		return err
	}
	return errs.New(errs.Corrupt, "%w", err).WithHint("Restore a backup into a new directory, or move the outdated folder away: " +
		"the server then rebuilds it if that loses nothing. A member of a cluster can join again on an empty directory.")
}

// refuseIncompleteLog adds the remedy to the error of a rebuild that would lose rows. It returns nil if the operator has accepted the loss.
func (n *Node) refuseIncompleteLog(err error) error {
	switch {
	case n.acceptsLoss():
		n.slog.Warn("rebuilding from an incomplete log, as "+datadir.RebuildSignal+" allows", "error", err)
		return nil
	case n.parts.IncompleteLogHint != "":
		return errs.New(errs.Corrupt, "%w", err).WithHint("%s", n.parts.IncompleteLogHint)
	}
	return errs.New(errs.Corrupt, "%w", err).WithHint("Put the same folder back (an older copy will not do), or restore a backup into a new directory. "+
		"To lose those rows and rebuild from what is left, remove tables, columnar, views and circuits, create the empty file %s, and start again.", n.dir.Join(datadir.RebuildSignal))
}

// proveCommits tells the log of a cluster member the highest Position of the stores. The stores apply only committed appends, so the log is
// committed at least that far.
func (n *Node) proveCommits() error {
	stores := append([]log.Position{n.Tables.Position(), n.Views.Position(), n.Columnar.DurablePosition()}, n.Columnar.Positions()...)
	return n.parts.Files.ReplayThrough(slices.MaxFunc(stores, log.Position.Compare))
}

// acceptsLoss reports whether the operator has allowed this start to continue although records are lost.
func (n *Node) acceptsLoss() bool {
	return n.config.Cluster.AcceptLoss || n.dir.Has(datadir.RebuildSignal)
}

// checkForked refuses stores that would need records from before the Position at which this log continues a backup. The log does not have
// those records.
func (n *Node) checkForked() error {
	l := n.Log.Shared()
	if l == nil || l.ForkedAt().IsZero() || n.acceptsLoss() {
		return nil
	}
	at := l.ForkedAt()
	reachesFork := func(p log.Position) bool { return !p.Less(at) }
	if n.dir.Has("circuits") && reachesFork(n.Tables.Position()) && reachesFork(n.Views.Position()) &&
		reachesFork(n.Columnar.DurablePosition()) {
		if saved, err := checkpoint.FindPosition(n.dir.FS, n.dir.Join("circuits")); err != nil || reachesFork(saved) {
			return err
		}
	}
	return errs.New(errs.Corrupt, "the database continues a backup from position %v, and the Kafka cluster does not have its earlier rows", at).
		WithHint("Start on an empty directory beside a node that has this shard's rows, or on a restored backup.")
}
