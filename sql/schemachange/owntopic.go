package schemachange

import (
	"reflect"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file keeps a table's own topic equal to the table through its definitions, for consumers and for a later declaration over the topic.

// changesRecordKeys reports whether a rewrite may give a row another key in the table's topic.
func changesRecordKeys(st *plan.Alter, old, next *catalog.Relation) bool {
	if st.Rekeyed || !slices.Equal(old.Key, next.Key) || !ingest.SameKeys(old, next) {
		return true
	}
	return slices.ContainsFunc(st.Compute, func(c plan.SetColumn) bool {
		if !slices.Contains(next.Key, c.Column) {
			return false
		}
		was, is := old.Columns[c.Column].Type.OID, next.Columns[c.Column].Type.OID
		isWrittenAlike := row.KindOf(was) == row.KindOf(is) && (row.KindOf(is) == row.KindInt || row.KindOf(is) == row.KindText)
		return !keepsIdentity(c.Expr, c.Column) || !isWrittenAlike || old.Options[mapping.KeyFormat] == "binary"
	})
}

// retireKeys writes a tombstone for each committed key that a rewrite of old may not write again, and reports whether there is one. The
// rewritten rows follow, so a key that stays in use gets its row back.
func (d *definer) retireKeys(st *plan.Alter, old, next *catalog.Relation) (some bool, _ error) {
	s, tx := d.s, d.s.session.Tx()
	committed, exists := s.db.o.Catalog.Current().ByID(s.committedID(old))
	// A member of an earlier release would take the tombstones for deletes.
	if !exists || !hasRecords(old) || old.Kind != catalog.Table || log.LevelOf(s.db.o.Log) < log.LevelExact {
		return false, nil
	}
	topic, _ := s.db.o.Log.TopicByID(committed.Topic)
	follow := s.db.o.Sequencer.Followed
	produced, now := follow(committed), s.db.o.Clock.Now().UnixMilli()
	retire := func(_ []byte, r row.Row) error {
		tombstone, err := ingest.RetiredKey(produced, r, topic.Partitions, now)
		if err != nil {
			return err
		}
		some = true
		if err := tx.Write(txn.Change{Relation: ingest.RawRecords, New: tombstone}); err != nil {
			return err
		}
		return s.fits()
	}
	all, isUntouched := changesRecordKeys(st, follow(old), follow(next)), tx.OnlyRewrote(old.ID) || s.isCommitted(old) && !tx.Changed(old.ID)
	if err := s.db.o.Sequencer.EachUnreported(d.ctx, committed, nil, retire); err != nil || !all && isUntouched {
		return some, err
	}
	err := s.session.Writes().EachCommitted(d.ctx, committed, func(key []byte, r row.Row) error {
		own, isChanged := tx.Own(old.ID, key)
		if isThere := own != nil || !isChanged && old.ID == committed.ID && !tx.Truncated(old.ID); isThere && !all {
			return nil
		}
		return retire(key, r)
	})
	return some, err
}

// reportCascades writes the records that a table's topic still lacks, where they must not come after the commit.
func (d *definer) reportCascades(rel *catalog.Relation) error {
	committed, exists := d.s.db.o.Catalog.Current().ByID(rel.ID)
	if !exists || committed.Kind != catalog.Table {
		return nil
	}
	return d.s.session.Tx().ReportCascades(d.ctx, committed, d.s.db.o.Clock.Now(), d.s.session.LockTimeout())
}

// repeatOutdatedRows comes before a table is dropped and its topic is kept. It writes all rows again if a later declaration would
// otherwise read values that they do not have.
func (d *definer) repeatOutdatedRows(rel *catalog.Relation) error {
	s := d.s
	table, exists := s.db.o.Catalog.Current().ByID(rel.ID)
	isOutdated := func(l catalog.Layout) bool { return outdatesRecords(l.Relation, table) }
	if !exists || table.Kind != catalog.Table || !slices.ContainsFunc(s.db.o.Catalog.Layouts(table), isOutdated) {
		return nil
	}
	if may, err := s.mayRepeatRows(d.ctx, table); !may || err != nil {
		return err
	}
	if err := d.freeze(table.ID); err != nil {
		return err
	}
	return d.repeatRows(table)
}

// repeatRows writes a record that changes no row for each row of a table that the transaction has not written.
func (d *definer) repeatRows(table *catalog.Relation) error {
	s := d.s
	topic, _ := s.db.o.Log.TopicByID(table.Topic)
	produced, now := s.db.o.Sequencer.Followed(table), s.db.o.Clock.Now()
	return s.session.Writes().EachCommitted(d.ctx, table, func(key []byte, r row.Row) error {
		if _, isWritten := s.session.Tx().Own(table.ID, key); isWritten {
			return nil
		}
		record, err := ingest.ReportRecord(produced, key, rows.Encode(r), r, topic.Partitions, now)
		if err != nil {
			return err
		}
		if err := s.session.Tx().Write(txn.Change{Relation: ingest.RawRecords, New: record}); err != nil {
			return err
		}
		return s.fits()
	})
}

// outdatesRecords reports whether the records of an earlier definition may have a dropped column, or lack a field that had another default.
func outdatesRecords(was, is *catalog.Relation) bool {
	for i, c := range is.Columns {
		switch {
		case c.Dropped:
			return true
		case c.Hidden || c.Generated != "":
		case i < len(was.Columns):
			if was.Columns[i].Default != c.Default || was.Columns[i].Generated != "" {
				return true
			}
		case c.Default != "" && c.Const == nil, !reflect.DeepEqual(c.Before, c.Const):
			return true
		}
	}
	return false
}

// listFormerNames returns the earlier names of a relation's columns by their present names, for the raw relation of its topic.
func listFormerNames(rel *catalog.Relation) map[string][]string {
	names := map[string][]string{}
	for _, c := range rel.Columns {
		if !c.Hidden && len(c.Former) > 0 {
			names[c.Name] = c.Former
		}
	}
	return names
}

// inheritFormerNames lets the columns of a new declaration read the records from before they were renamed. A name that is declared too is
// that column's.
func inheritFormerNames(rel, raw *catalog.Relation) {
	rel.Columns = slices.Clone(rel.Columns)
	for i := range rel.Columns {
		c := &rel.Columns[i]
		if former := raw.FormerNames[c.Name]; former != nil && !c.Hidden {
			c.Former = slices.DeleteFunc(slices.Clone(former), func(name string) bool { return rel.ColumnIndex(name) >= 0 })
		}
	}
}
