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

// coverage is the history of tables that no store or publication needs from now on.
type coverage struct {
	at, undo log.Position      // see backup.Covered
	catalog  *catalog.Snapshot // as of at
}

// catchUp is how long a snapshot lets the stores reach the log's end. A segment with one record that they lack is not covered.
const catchUp = 5 * time.Second

// coverage must be taken before the snapshot that it describes.
func (n *Node) coverage(ctx context.Context) (coverage, error) {
	patience, cancel := context.WithTimeout(ctx, catchUp)
	defer cancel()
	held, err := n.Versions.Acquire(patience, n.Log.End())
	if err != nil && ctx.Err() == nil {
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

// markCovered notes which files of a snapshot hold only that history: segments of tables, and undo records.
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
