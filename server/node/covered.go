package node

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/connectors/publish"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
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
func (n *Node) markCovered(s *Snapshot, c coverage) error {
	if !s.Log || s.From.Less(c.at) { // the views are behind under --without-views
		return nil
	}
	s.Covered = &backup.Covered{At: backup.Position{Position: c.at}, Undo: backup.Position{Position: c.undo}}
	for _, prefix := range n.files.Covered(&s.linked, c.at) {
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

// dropOmittedUndo makes the heaps of a restore in folder forget the files that it has left out.
func dropOmittedUndo(fs vfs.FS, folder string, o *backup.Omitted) (err error) {
	for _, store := range []string{"tables", "views"} {
		missing := map[string]int64{}
		for _, f := range o.Files {
			if filepath.Dir(f.Name) == store {
				missing[filepath.Base(f.Name)] = f.Size
			}
		}
		if len(missing) > 0 {
			err = errors.Join(err, heap.DropUndo(fs, filepath.Join(folder, store), o.Undo.Position, missing))
		}
	}
	return err
}

// checkOmitted refuses a restored log that declares a relation over a topic whose records were left out: its replay would read them.
func checkOmitted(ctx context.Context, l log.Log, o *backup.Omitted) error {
	reader := catalog.ReadTopic(l, 0)
	known := map[delta.RelationID]bool{}
	for reader.Next(ctx) {
		for _, r := range reader.Records {
			if r.Relation == nil || known[r.ID] {
				continue
			}
			known[r.ID] = true
			if !declaredOver(r, o.Starts) {
				continue
			}
			if at, err := reader.Position(); err != nil {
				return err
			} else if o.At.Less(at) {
				return errs.New(errs.NotFound, "cannot leave out the history: %q was declared over it at append %v, after the snapshot", r.Relation.Name, at).
					WithHint("Restore without --without-history.")
			}
		}
	}
	return reader.Err()
}

// declaredOver reports whether a relation's first record gives it the earlier records of a topic that has one of the starts.
func declaredOver(r *catalog.Record, starts []backup.Start) bool {
	rel := r.Relation
	topic := rel.Topic
	if r.Topic != nil {
		topic, _ = catalog.ParseTopicID(r.Topic.ID) // the log has checked it
	}
	return rel.Replaces == 0 && (rel.Kind == catalog.Table || rel.Kind == catalog.Stream) &&
		slices.ContainsFunc(starts, func(s backup.Start) bool { return s.Partition.Topic == topic })
}
