package node

import (
	"context"
	"path/filepath"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/connectors/publish"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// The history of tables is "covered" once a snapshot's stores contain its effects, so that a restore from that snapshot does not need it.
// This file finds the log segments and the files of undo records in a snapshot that hold only such history: see backup.Covered.

// coverage says up to where the history of tables (their log records and undo records) is needed by no store or publication any more.
type coverage struct {
	// The stores have all log records up to at. undo is at, or earlier if a publication still needs older undo records.
	at, undo log.Position
	catalog  *catalog.Snapshot // as of at
}

// snapshotCatchUpTimeout is how long a snapshot waits for the stores to reach the log's end. It waits because a restore needs a whole log
// segment if the stores lack even one of its records.
const snapshotCatchUpTimeout = 5 * time.Second

// findCoverage returns the current coverage. It must be called before the snapshot that it describes is taken.
func (n *Node) findCoverage(ctx context.Context) (coverage, error) {
	waitCtx, cancel := context.WithTimeout(ctx, snapshotCatchUpTimeout)
	defer cancel()
	held, err := n.Versions.Acquire(waitCtx, n.Log.End())
	if err != nil && ctx.Err() == nil { // The stores are behind, so take the newest version that there is.
		held, err = n.Versions.Acquire(ctx, log.Position{})
	}
	if err != nil {
		return coverage{}, err
	}
	c := coverage{at: held.Value.At, undo: held.Value.At, catalog: held.Value.Catalog}
	for _, h := range n.holders.Find(views.UndoRecords, 0) {
		if h.Holder == publish.Holder && h.After.Less(c.undo) {
			c.undo = h.After
		}
	}
	return c, held.Release()
}

// markCovered records which files of a snapshot hold only history that a restore from it does not need. They are log segments of tables,
// and files of undo records.
func (n *Node) markCovered(s *datadir.Snapshot, c coverage) error {
	if !s.Log || s.From.Less(c.at) { // the views are behind under --without-views
		return nil
	}
	s.Covered = &backup.Covered{At: backup.Position{Position: c.at}, Undo: backup.Position{Position: c.undo}}
	for _, prefix := range n.parts.Files.Covered(&s.Linked, c.at) {
		if rel, ok := c.catalog.ByTopic(prefix.Partition.Topic); ok && rel.Kind == catalog.Table {
			s.Covered.Starts = append(s.Covered.Starts, backup.Start{Partition: prefix.Partition, Offset: prefix.End})
			s.CoveredPaths = append(s.CoveredPaths, prefix.Paths...)
		}
	}
	for folder, store := range map[string]*heap.Store{"tables": n.Tables, "views": n.Views} {
		names, err := store.UndoFiles(c.undo)
		if err != nil {
			return err
		}
		for _, name := range names {
			s.CoveredPaths = append(s.CoveredPaths, filepath.Join(s.Dir, folder, name))
		}
	}
	return nil
}
