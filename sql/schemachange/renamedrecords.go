package schemachange

import (
	"context"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A new name for a column or a label changes no stored row, but it outdates records of a table's own topic. If the records' keys change, the
// table is rewritten, which retires the old keys (owntopic.go). Otherwise the rows are written again as they are: those with a renamed label,
// or all if a column takes a name that older records have for another.

// hasOtherLabels reports whether a later version of a type spells a label of an enum otherwise.
func hasOtherLabels(is, was row.Type) bool {
	now, then := is.AppendEnums(nil), was.AppendEnums(nil)
	return len(now) == len(then) && !slices.EqualFunc(now, then, func(a, b row.Type) bool {
		return a.OID != b.OID || a.Enum() == nil || b.Enum() == nil || !a.Enum().Renames(b.Enum())
	})
}

// respellsKeys reports whether new names give the rows of a table other keys in its topic.
func (s *Changer) respellsKeys(was, is *catalog.Relation) bool {
	follow := s.db.o.Sequencer.Followed
	return slices.Equal(was.Key, is.Key) && slices.ContainsFunc(is.Key, func(i int) bool {
		then, now := &was.Columns[i], &is.Columns[i]
		return now.Name != then.Name && !ingest.SameKeys(follow(was), follow(is)) || hasOtherLabels(now.Type, then.Type) || !hasSameFieldNames(now.Type, then.Type)
	})
}

// listRedefinedTables returns the tables that have their id in an earlier catalog too, and for which differs is true.
func (s *Changer) listRedefinedTables(before *catalog.Snapshot, differs func(was, is *catalog.Relation) bool) []*catalog.Relation {
	return slices.DeleteFunc(s.snapshot().Relations(), func(is *catalog.Relation) bool {
		was, existed := before.ByID(is.ID)
		return !existed || was == is || is.Kind != catalog.Table || !hasRecords(is) || !differs(was, is)
	})
}

// followNames ends a statement that may have renamed a column or a label. before is the catalog at its start, and earlier counts the
// transaction's records then.
func (s *Changer) followNames(ctx context.Context, before *catalog.Snapshot, earlier int) error {
	mayRename := func(r *catalog.Record) bool {
		_, existed := before.ByID(r.ID)
		return !r.Dropped && (existed || r.Type != nil)
	}
	if records := s.records(); !slices.ContainsFunc(records[min(earlier, len(records)):], mayRename) {
		return nil
	}
	d := &definer{s: s, ctx: ctx}
	// The transaction's earlier changes of a table get the new labels only from a record of that table.
	for _, table := range s.listRedefinedTables(before, isRelabeled) {
		if !s.session.Tx().Changed(table.ID) {
			continue
		}
		if err := d.add(&catalog.Record{ID: table.ID, Relation: clone(table), Topic: s.topicOf(table)}); err != nil {
			return err
		}
	}
	return d.renewRespelledKeys(before)
}

// renewRespelledKeys rewrites the tables whose record keys have other names than in an earlier catalog.
func (d *definer) renewRespelledKeys(before *catalog.Snapshot) error {
	s := d.s
	for _, table := range s.listRedefinedTables(before, s.respellsKeys) {
		committed, exists := s.db.o.Catalog.Current().ByID(s.committedID(table))
		if !exists {
			continue
		}
		if err := d.freeze(committed.ID); err != nil {
			return err
		}
		if !slices.ContainsFunc(s.stableOffsets(committed), func(end int64) bool { return end > 0 }) {
			continue
		}
		if log.LevelOf(s.db.o.Log) < log.LevelExact {
			return notUpgraded("a new name in the keys of a table's records")
		}
		if err := d.renewKeys(d.ctx, []*catalog.Relation{table}); err != nil {
			return err
		}
	}
	return nil
}

// listRelabeled returns the columns of a table in which a label has got another name.
func listRelabeled(was, is *catalog.Relation) (columns []int) {
	for i := range min(len(was.Columns), len(is.Columns)) {
		if !is.Columns[i].Dropped && hasOtherLabels(is.Columns[i].Type, was.Columns[i].Type) {
			columns = append(columns, i)
		}
	}
	return columns
}

func isRelabeled(was, is *catalog.Relation) bool { return listRelabeled(was, is) != nil }

// reusesName reports whether a column of a committed table has got a name under which records may have another column's values.
func (s *Changer) reusesName(was, is *catalog.Relation) bool {
	for i, c := range is.Columns {
		if c.Hidden || i < len(was.Columns) && was.Columns[i].Name == c.Name {
			continue
		}
		for _, earlier := range s.db.o.Catalog.Layouts(was) {
			for j, other := range earlier.Columns {
				if j != i && (other.Name == c.Name || strings.ToLower(other.Name) == c.Name || slices.Contains(other.Former, c.Name)) {
					return true
				}
			}
		}
	}
	return false
}

// WriteRenamed comes before the commit of a transaction. It writes the rows again whose records new names have outdated, and that the
// transaction has not written itself.
func (s *Changer) WriteRenamed(ctx context.Context) error {
	if !slices.ContainsFunc(s.records(), func(r *catalog.Record) bool { return r.Type != nil || r.Relation != nil && r.Version > 1 }) {
		return nil
	}
	committed, err := s.refreshedBase()
	if err != nil {
		return err
	}
	d, tx := &definer{s: s, ctx: ctx}, s.session.Tx()
	for _, is := range s.listRedefinedTables(committed, func(was, is *catalog.Relation) bool { return isRelabeled(was, is) || s.reusesName(was, is) }) {
		was, _ := committed.ByID(is.ID)
		all := s.reusesName(was, is) && !tx.Truncated(is.ID)
		if all {
			if all, err = s.mayRepeatRows(ctx, was); err != nil {
				return err
			}
		}
		if !all && !isRelabeled(was, is) {
			continue
		}
		if err := d.freeze(is.ID); err != nil {
			return err
		}
		// A written row is an update for subscribers and webhooks. But a Kafka cluster's compaction would keep a mere report instead of the row.
		reports := all && !s.db.shared() && log.LevelOf(s.db.o.Log) >= log.LevelExact
		err = tx.Rewrite(is.ID, is.ID, func() error { return s.writeRenamedRows(ctx, was, is, all && !reports) })
		if err == nil && reports {
			err = d.repeatRows(is)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// mayRepeatRows reports whether the server may write a table's rows to its topic again. A topic that no table has created is its producers'.
func (s *Changer) mayRepeatRows(ctx context.Context, table *catalog.Relation) (bool, error) {
	if !ingest.TakesReports(table) || table.CreatedTopic {
		return ingest.TakesReports(table), nil
	}
	return s.isTopicOfRelation(ctx, table.Topic)
}

func (s *Changer) writeRenamedRows(ctx context.Context, was, is *catalog.Relation, all bool) error {
	tx, columns := s.session.Tx(), listRelabeled(was, is)
	return s.session.Writes().EachCommitted(ctx, is, func(key []byte, r row.Row) error {
		isOutdated := all || slices.ContainsFunc(columns, func(i int) bool {
			return !r[i].IsNull() && r[i].Text(was.Columns[i].Type) != r[i].Text(is.Columns[i].Type)
		})
		if _, isWritten := tx.Own(is.ID, key); isWritten || !isOutdated {
			return nil
		}
		if err := tx.Write(txn.Change{Relation: is, Key: rows.Key(nil, is, r), Old: r, New: r}); err != nil {
			return err
		}
		return s.fits()
	})
}
