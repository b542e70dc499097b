package datadir

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// ForServer returns o with the hooks that make a restored backup a data directory. Check refuses a log from which the stores could not be
// rebuilt, and Finish writes MetaName and the signal files.
func ForServer(ctx context.Context, o backup.RestoreOptions) backup.RestoreOptions {
	o.Check = func(l log.Log, r *backup.Result) error {
		if r.Omitted != nil {
			return checkOmitted(ctx, l, r.Omitted)
		}
		if r.Snapshot != "" {
			return nil
		}
		err := runner.CheckRebuild(ctx, l, r.Time)
		if !errors.Is(err, runner.ErrIncompleteLog) {
			return err
		}
		if !o.AllowIncomplete && (!o.Target.Latest || r.Detoured) { // the newest position lacks a snapshot only in the backups of earlier releases
			return errs.New(errs.NotFound, "cannot restore append %v, which is before the first whole snapshot: %w", r.Position, err).
				WithHint("Choose a time from the first backup on (`miracledb backup list`), or restore what is left with --allow-incomplete.")
		}
		r.Incomplete, r.Warnings = true, append(r.Warnings, err.Error())
		return nil
	}
	o.Finish = func(folder string, r *backup.Result) error {
		d, m := At(vfs.OrDefault(o.FS), folder), Meta{Format: FormatVersion, ClusterID: r.ClusterID, Shard: r.Shard, WithoutErasures: o.WithoutErasures}
		m.Protection = r.Protection
		if !r.Shard.IsZero() {
			m.Format = ShardedFormat
		}
		if d.Has(MetaName) {
			if err := d.readMeta(); err != nil {
				return err
			}
			m.Format = max(m.Format, d.Meta.Format)
			m.Lost, m.Split = d.Meta.Lost, d.Meta.Split
			if o.Target.Latest && r.Omitted == nil {
				m.Restored = d.Meta.Origin
			}
			if !r.Shard.IsZero() {
				m.Source = Source{d.Meta.Origin, d.Meta.Source.Ends}
			}
		}
		b, err := json.Marshal(m)
		if err != nil {
			return err
		}
		if r.Omitted != nil {
			err = dropOmittedUndo(d.FS, folder, r.Omitted)
		}
		if r.Incomplete {
			err = errors.Join(err, vfs.Replace(d.FS, d.Join(RebuildSignal), nil))
		}
		if o.Rehearsal {
			err = errors.Join(err, d.pause(""))
		} else if !o.TakeOver {
			err = errors.Join(err, d.pause(undecided))
		}
		return errors.Join(err, vfs.Replace(d.FS, d.Join(MetaName), append(b, '\n')))
	}
	return o
}

// dropOmittedUndo tells the restored heaps in folder that a restore with --without-history has left out their files of undo records.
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
	return rel.Replaces == 0 && rel.IsTableOrStream() &&
		slices.ContainsFunc(starts, func(s backup.Start) bool { return s.Partition.Topic == topic })
}
