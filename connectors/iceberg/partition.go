package iceberg

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	ice "github.com/apache/iceberg-go"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// transforms are the values of Target.PartitionBy.
var transforms = map[string]ice.Transform{"day": ice.DayTransform{}, "hour": ice.HourTransform{}}

// partition is where a data file belongs. The zero partition is that of the spec without fields, with which every table is created.
type partition struct {
	spec   ice.PartitionSpec
	values map[int]any // by the id of the partition field
}

// timeColumn returns the index in the layout of the event time by which new files are partitioned; -1: they are not.
func (c *commit) timeColumn() int {
	if transforms[c.target.PartitionBy] == nil {
		return -1
	}
	return slices.IndexFunc(c.layout, func(column column) bool { return column.place == c.rel.EventTime() })
}

// spec returns the partition spec of new files; ok is false if the table's default spec must change first.
func (c *commit) spec() (_ ice.PartitionSpec, ok bool) {
	at := c.timeColumn()
	if at < 0 {
		return *ice.UnpartitionedSpec, true
	}
	spec := c.table.Spec()
	return spec, spec.NumFields() == 1 && spec.Field(0).SourceIDs[0] == c.layout[at].field.ID && spec.Field(0).Transform.Equals(transforms[c.target.PartitionBy])
}

// evolveSpec makes the table's default spec that of the publication. Older files keep their spec.
func (c *commit) evolveSpec(ctx context.Context) error {
	spec, ok := c.spec()
	if ok {
		return nil
	}
	source, found := c.table.Schema().FindFieldByID(c.layout[c.timeColumn()].field.ID)
	if !found {
		return errs.New(errs.Conflict, "Iceberg table %s lacks the event time by which it is partitioned: set another namespace", c.target.Member.Table)
	}
	tx := c.table.NewTransaction()
	update := tx.UpdateSpec(true)
	for _, field := range spec.Fields() {
		update.RemoveField(field.Name)
	}
	if err := update.AddField(source.Name, transforms[c.target.PartitionBy], "_event_"+c.target.PartitionBy).Commit(); err != nil {
		return err
	}
	if err := c.lake.confirm(ctx); err != nil {
		return err
	}
	next, err := tx.Commit(ctx)
	if err == nil {
		c.table = next
	}
	return err
}

// noTime is the ordinal of the partition for event times that are NULL, or that are written as NULL.
const noTime = math.MinInt64

// ordinalOf returns the days or hours from 1970 to an event time.
func (c *commit) ordinalOf(v row.Value) int64 {
	if v.IsNull() || v.IsInf() != 0 {
		return noTime
	}
	unit := time.Hour.Microseconds()
	if c.target.PartitionBy == "day" {
		unit *= 24
	}
	return (v.Int() - (v.Int()%unit+unit)%unit) / unit
}

// addPartitioned adds the rows that read gives, with files of their own for each partition. It sorts them first, so one file is open at a
// time however the event times are spread.
func (c *commit) addPartitioned(read func(add func(row.Row) error) error) error {
	spec, ok := c.spec()
	if !ok {
		return errs.New(errs.Conflict, "the partition spec of Iceberg table %s has changed meanwhile", c.target.Member.Table)
	}
	sorted, at := c.feed.Tally(), c.timeColumn()
	defer sorted.Close()
	var entry []byte
	var count uint64
	err := read(func(r row.Row) error {
		count++
		if count%groupRows == 0 {
			c.alive()
		}
		entry = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(entry[:0], uint64(c.ordinalOf(r[at]))), count)
		entry = row.EncodeRow(entry, r)
		return sorted.Add(entry, 1)
	})
	if err != nil {
		return err
	}
	w, current := &rowWriter{commit: c}, int64(0)
	err = sorted.Each(func(entry []byte, _ int64) error {
		if ordinal := int64(binary.BigEndian.Uint64(entry)); ordinal != current || w.partition.values == nil {
			if err := w.close(); err != nil {
				return err
			}
			current, w.partition = ordinal, c.partitionAt(spec, ordinal)
		}
		r, _, err := row.DecodeRow(entry[16:], nil, nil)
		if err != nil {
			return err
		}
		return w.add(r)
	})
	if err != nil {
		return err
	}
	return w.close()
}

func (c *commit) partitionAt(spec ice.PartitionSpec, ordinal int64) partition {
	var value any
	if ordinal != noTime && c.target.PartitionBy == "day" {
		value = ice.Date(ordinal)
	} else if ordinal != noTime {
		value = int32(ordinal)
	}
	return partition{spec, map[int]any{spec.Field(0).FieldID: value}}
}

// byPartition groups data files by their spec and partition.
func byPartition(files []ice.DataFile) map[string][]ice.DataFile {
	groups := map[string][]ice.DataFile{}
	for _, f := range files {
		key := fmt.Sprint(f.SpecID(), f.Partition())
		groups[key] = append(groups[key], f)
	}
	return groups
}

func (c *commit) partitionOf(f ice.DataFile) (partition, error) {
	spec := c.table.Metadata().PartitionSpecByID(int(f.SpecID()))
	if spec == nil {
		return partition{}, fmt.Errorf("the table has no partition spec %d", f.SpecID())
	}
	p := partition{*spec, map[int]any{}}
	for _, field := range spec.Fields() {
		p.values[field.FieldID] = f.Partition()[field.FieldID]
	}
	return p, nil
}
