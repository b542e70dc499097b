package iceberg

import (
	"context"
	"slices"
	"strconv"
	"strings"

	ice "github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/version"
)

// exportStream appends the rows after a Position. The table may have rows that exist nowhere else, so it is replaced only while none has expired.
func (c *commit) exportStream(ctx context.Context, v *version.Version, from log.Position) (rows int64, err error) {
	if err := c.evolveSpec(ctx); err != nil {
		return 0, err
	}
	if err := c.readManifests(); err != nil {
		return 0, err
	}
	operation := table.OpAppend
	if !c.is(relationProperty) || from.IsZero() || feed.Restarted(v, c.rel, from) != nil || c.hasOldLabels() {
		from = log.Position{}
		c.clear()
	} else if i := slices.IndexFunc(c.layout, func(c column) bool { return c.retyped }); i >= 0 {
		return 0, errs.New(errs.Conflict, "column %q has another type in Iceberg table %s: set another namespace", c.layout[i].Name, c.target.Member.Table)
	} else if slices.ContainsFunc(c.layout, func(c column) bool { return c.fresh && c.Before != nil }) {
		if err := c.fillDefaults(ctx); err != nil {
			return 0, err
		}
	}
	if c.shards != nil {
		rows, err = c.addFromShards(ctx, from)
	} else {
		rows, err = c.addStored(ctx, v, from)
	}
	if err != nil || rows == 0 && !from.IsZero() && c.current() {
		return 0, err
	}
	if len(c.removed) > 0 {
		operation = table.OpOverwrite
	}
	if err := c.propose(ctx, operation, v.At); err != nil {
		return 0, err
	}
	return rows, c.mergeStream(ctx, v.At)
}

// labels is the value of labelsProperty.
func (c *commit) labels() string {
	return strconv.FormatUint(xxh3.HashString(c.layout.renamedLabels()), 16)
}

// hasOldLabels reports whether an append-only view's rows must be written again for a renamed enum label. sql/schemachange refuses the
// rename if the table may have rows that exist nowhere else.
func (c *commit) hasOldLabels() bool {
	written := c.table.Properties()[labelsProperty]
	return c.rel.AppendOnly && !c.rel.Expires() && written != "" && written != c.labels()
}

// addStored adds the rows that this node got after a Position.
func (c *commit) addStored(ctx context.Context, v *version.Version, after log.Position) (rows int64, err error) {
	w, projected := &rowWriter{commit: c}, make(row.Row, len(c.layout))
	read := func(add func(row.Row) error) error {
		return c.feed.StreamRows(ctx, v, c.rel, after, c.target.Member.Since, func(stored row.Row) error {
			for i, column := range c.layout {
				projected[i] = stored[column.place]
			}
			rows++
			return add(projected)
		})
	}
	if c.timeColumn() >= 0 {
		err = c.addPartitioned(read)
	} else if err = read(w.add); err == nil {
		err = w.close()
	}
	return rows, err
}

// ownFiles returns the data files that can be copied: those of this package, unless another engine has deleted rows.
func (c *commit) ownFiles() []ice.DataFile {
	files := c.files()
	if slices.ContainsFunc(files, func(f ice.DataFile) bool { return f.ContentType() != ice.EntryContentData }) {
		return nil
	}
	return slices.DeleteFunc(files, func(f ice.DataFile) bool { return !strings.HasSuffix(f.FilePath(), rowsKind+".parquet") })
}

// fillDefaults writes all files again. In format version 2, a field that a file lacks is NULL.
func (c *commit) fillDefaults(ctx context.Context) error {
	files := c.ownFiles()
	if len(files) < len(c.files()) {
		return errs.New(errs.Conflict, "another engine has changed Iceberg table %s, so its rows cannot get a new column's default: drop the column, or set another namespace",
			c.target.Member.Table)
	}
	return c.copyFiles(ctx, files)
}

// mergeStream merges small files in a snapshot of its own, which readers of appends skip.
func (c *commit) mergeStream(ctx context.Context, at log.Position) error {
	if err := c.readManifests(); err != nil {
		return err
	}
	var files []ice.DataFile
	for _, group := range byPartition(c.ownFiles()) {
		files = append(files, toMerge(group, func(f ice.DataFile) (int64, int64) { return f.Count(), f.FileSizeBytes() })...)
	}
	if len(files) == 0 {
		return nil
	}
	if err := c.copyFiles(ctx, files); err != nil {
		return err
	}
	return c.propose(ctx, table.OpReplace, at)
}

// copyFiles writes files again, each into its own partition.
func (c *commit) copyFiles(ctx context.Context, files []ice.DataFile) (err error) {
	for _, group := range byPartition(files) {
		w := &rowWriter{commit: c}
		w.partition, err = c.partitionOf(group[0])
		for i := 0; i < len(group) && err == nil; i++ {
			err = w.copyFile(ctx, group[i].FilePath(), func(int) bool { return true })
		}
		if err == nil {
			err = w.close()
		}
		if err != nil {
			return err
		}
	}
	return nil
}
