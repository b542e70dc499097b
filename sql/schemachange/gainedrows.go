package schemachange

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/version"
)

// A publication that cannot take events back can still follow a replacement that only gains rows, as the correction of a failing query does.
// The view is computed again, and the publication sends the rows that its topic lacks.

// maxComparedEvents bounds the rows of a view whose hashes are held in memory for that comparison.
const maxComparedEvents = 1_000_000

// deferSentEvents lets the statement compute a replaced view again although its events cannot be taken back. The commit then checks that
// none of them is gone (checkOnlyGains), so the view gets no new events until then.
func (d *definer) deferSentEvents(old, rel *catalog.Relation) error {
	isPlainReplacement := d.replaced == old.ID && !d.discardsExpired && !d.untried && old.AppendOnly && rel.AppendOnly && !old.KeepsRows
	if !isPlainReplacement || rel.SameRows(old) || d.findIrrevocable(old) == nil || d.isHistoryAbove(old) || !d.hasEmitted(old) {
		return nil
	}
	d.gaining = old.ID
	return d.holdEvents(old)
}

// checkOnlyGains fails unless a member's new view has each row that the former member may have sent. canCompare says that the topic will
// tell the publication which rows those are.
func (d *definer) checkOnlyGains(former *catalog.Member, is *Records, canCompare bool) error {
	committed := d.s.db.o.Catalog.Current()
	old, _ := committed.ByID(former.Relation)
	if is.Query != nil || !old.AppendOnly || is.Source.KeepsRows || !d.hasEmitted(old) {
		return nil
	}
	was, err := planUnchecked(committed, committed.PublicationByID(former.Publication), former)
	if err == nil && canCompare && d.hasOneForm(former) && d.findsSentRows(was, is) {
		if hasAll, err := d.hasAllRows(is.Source, old); hasAll || err != nil {
			return err
		}
	}
	return cannotCorrect(d.s.snapshot(), is.Member, is.Source).WithHint("%s %s", adviceToRepublish, adviceToKeepSent)
}

// hasOneForm reports whether all records that a member and its predecessors have sent are known to have the same fields and keys. The age
// of a predecessor is not known.
func (d *definer) hasOneForm(m *catalog.Member) bool {
	changed, isFirst := d.s.db.o.Catalog.Reformed(m), m.Copy && !m.Reconciles
	return changed.IsZero() || isFirst && !m.Since.Less(changed)
}

// findsSentRows reports whether a member with the plan is will know the records that one with the plan was has sent, and send no row that
// the publication has left out.
func (d *definer) findsSentRows(was, is *Records) bool {
	p := is.Publication
	hasSameFields := slices.EqualFunc(was.Source.Shown(), is.Source.Shown(), func(a, b catalog.Column) bool { return a.Name == b.Name && a.Type == b.Type })
	isPlaced := d.topicRelation(is.Member.Topic).Partitions <= 1 || len(is.Key) > 0
	isCounted := len(is.Key) == 0 || is.HasUniqueKey() || !p.Publishes("delete")
	return hasSameFields && slices.Equal(was.Key, is.Key) && isPlaced && isCounted && p.Is("copy_data")
}

// hasAllRows reports whether the query of a view returns each stored row of the committed view old. It is false if that cannot be told.
func (d *definer) hasAllRows(view, old *catalog.Relation) (bool, error) {
	if view.Spread != nil || !RunsIn(view, d.s.snapshot(), d.s.session.Expression().Settings()) {
		return false, nil
	}
	var encoded []byte
	hash := func(r row.Row) xxh3.Uint128 {
		encoded = row.EncodeRow(encoded[:0], r[:len(old.Shown())])
		return xxh3.Hash128(encoded)
	}
	missing, schema := map[xxh3.Uint128]int32{}, old.RowSchema()
	isUnknown := d.stored(old, func(v *version.Version, columns *columnar.Relation) bool {
		return columns.Rows > maxComparedEvents || columns.RowsAt(d.ctx, v.At, func(_ columnar.Origin, rec arrow.Record, i int) error {
			missing[hash(row.RowAt(rec, i, schema, nil))]++
			return nil
		}) != nil
	})
	if isUnknown {
		return false, d.ctx.Err()
	}
	err := d.s.session.EachOf(d.ctx, view.Query, func(r row.Row) error {
		if h := hash(r); missing[h] > 1 {
			missing[h]--
		} else {
			delete(missing, h)
		}
		return nil
	})
	if view.SkipsFaults() && d.ctx.Err() == nil { // The query may fail where the view does not.
		err = nil
	}
	return len(missing) == 0, err
}
