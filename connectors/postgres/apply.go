package postgres

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/rows"
)

// table is a replicated table.
type table struct {
	tableState
	oid   uint32
	topic log.TopicID
	// announced are the columns of the stream's tuples. followed says that the table has been altered to them.
	announced []column
	followed  bool
	layout    *layout
	// locked is the last transaction for which the source could not be asked about the table, until it can be again. skipped is the last one
	// whose rows are left to a copy.
	locked, skipped lsn
	// index finds rows when the replica identity is not the primary key; nil until a change needs it.
	index *rowIndex
	// altered says that the source's definition has changed, though the stream may never tell. No pass begins before retry.
	altered bool
	retry   time.Time
	// confirmed is not nil while a table with a key is copied over older rows.
	confirmed keySet
	// check is the comparison with the source that a user waits for.
	check *check
	// unstored counts the records that were searched for local writes since the state was stored.
	unstored int64
}

// target is a table that is open for writing tuples of one layout.
type target struct {
	*write.Table
	*layout
	w *worker
	t *table
}

// found is a row here with its heap key. The zero value is no row.
type found struct {
	key []byte
	row row.Row
}

// apply writes one change of the stream.
func (w *worker) apply(ctx context.Context, m *message) error {
	if m.kind == pglogrepl.MessageTypeTruncate {
		return w.truncate(ctx, m.truncated)
	}
	to, ok, err := w.target(ctx, m.relation)
	if !ok {
		return err
	}
	if n := len(to.columns); len(m.old) != n && len(m.old) != 0 || len(m.new) != n && m.kind != pglogrepl.MessageTypeDelete {
		return malformed(m.kind)
	}
	if to.t.skipped == w.tx.commit {
		return to.vacate(ctx, m)
	}
	var old found
	if m.kind != pglogrepl.MessageTypeInsert {
		identity := m.old
		if len(identity) == 0 {
			identity = m.new
		}
		switch old, err = to.find(ctx, identity); {
		case errors.Is(err, errAmbiguous):
			to.ambiguous()
			return nil
		case err != nil:
			return err
		case old.row == nil:
			to.missing()
		}
	}
	if m.kind == pglogrepl.MessageTypeDelete {
		return to.remove(ctx, old)
	}
	if exists, err := to.complete(ctx, m, old); err != nil {
		return err
	} else if !exists {
		return to.remove(ctx, old)
	}
	return to.put(ctx, old, m.new)
}

// target opens a table for the stream's transaction; ok is false when the transaction's changes of it are not wanted.
func (w *worker) target(ctx context.Context, oid uint32) (_ target, ok bool, err error) {
	t := w.tables[oid]
	if t == nil || w.leftToCopy(t) {
		return target{}, false, nil
	}
	if !t.followed && w.tx.commit >= t.Since { // an earlier transaction may have columns that are older than the table here
		if t.locked != w.tx.commit {
			if err := w.followStream(ctx, t); err != nil {
				return target{}, false, err
			}
		}
		t.followed = t.locked == 0
		if !t.followed && t.skipped != w.tx.commit && !sameShape(t.announced, t.Columns) { // any other alteration can be followed afterwards
			w.leaveToCopy(t)
		}
		if w.leftToCopy(t) {
			return target{}, false, nil
		}
	}
	rel, ok := w.replica.Catalog().ByTopic(t.topic)
	if !ok {
		return target{}, false, nil
	}
	if t.layout == nil || t.layout.rel != rel {
		if t.layout, err = newLayout(rel, t.identified()); err != nil && sameShape(t.announced, t.Columns) {
			return target{}, false, err
		}
		if x := t.index; x != nil && (x.rel.ID != rel.ID || !slices.Equal(x.places, t.layout.identity)) {
			t.index = nil
		}
	}
	writer, err := w.replica.Table(ctx, rel)
	return target{writer, t.layout, w, t}, err == nil, err
}

// identified returns the announced columns with the replica identity that their tuples have.
func (t *table) identified() []column {
	if t.Identity == nil {
		return t.announced
	}
	columns := slices.Clone(t.announced)
	for i, c := range columns {
		columns[i].identity = slices.ContainsFunc(t.Columns, func(known column) bool { return known.Name == c.Name && slices.Contains(t.Identity, known.Number) })
	}
	return columns
}

var errAmbiguous = errors.New("the replica identity does not identify a row")

// loose reports whether rows that differ may have the same replica identity.
func (to target) loose() bool {
	return !to.byKey && len(to.identity) < len(to.columns) && (to.t.Ready || to.t.Identity != nil)
}

// find locks the row that an update or delete means, and takes it out of the table's index.
func (to target) find(ctx context.Context, identity []field) (old found, err error) {
	if len(to.identity) == 0 && to.loose() {
		return found{}, errAmbiguous
	}
	probe, err := to.parse(to.blank, identity, true)
	if err != nil { // the row was rejected, unless a label is new
		return found{}, to.w.checkLabels(ctx, to.t)
	}
	if to.byKey {
		old.key = rows.Key(nil, to.rel, probe)
	} else {
		if to.t.index == nil {
			if to.t.index, err = to.buildIndex(ctx, to.identity); err != nil {
				return found{}, err
			}
		}
		if to.loose() && to.t.index.count(probe) > 1 {
			return found{}, errAmbiguous
		}
		old.key = to.t.index.take(probe)
	}
	to.supersede(old.key, probe)
	return to.lock(ctx, old.key)
}

func (to target) lock(ctx context.Context, key []byte) (found, error) {
	if key == nil {
		return found{}, nil
	}
	r, ok, err := to.Current(ctx, key, plan.ForUpdate)
	if !ok {
		return found{}, err
	}
	return found{key, r}, err
}

// each visits the table's rows as the open transaction sees them.
func (to target) each(ctx context.Context, fn func(key []byte, r row.Row) error) error {
	if err := to.w.settle(ctx); err != nil {
		return err
	}
	return to.Each(ctx, to.rel, func(r row.Row) error { return fn(rows.Key(nil, to.rel, r), r) })
}

// buildIndex leaves out the rows that a pass has yet to confirm.
func (to target) buildIndex(ctx context.Context, places []int) (*rowIndex, error) {
	unconfirmed := map[string]bool{}
	if p := to.w.passOf(to.t); p != nil {
		for key := range p.unconfirmed.all() {
			unconfirmed[string(key)] = true
		}
	}
	x := &rowIndex{to.rel, places, map[digest][][]byte{}}
	return x, to.each(ctx, func(key []byte, r row.Row) error {
		if !unconfirmed[string(key)] {
			x.add(r, key)
		}
		return nil
	})
}

func (to target) remove(ctx context.Context, old found) error {
	if old.row == nil {
		return nil
	}
	to.changed(old.row, nil)
	return to.Delete(ctx, old.key, old.row)
}

// removeKey deletes the row at a key if there is one.
func (to target) removeKey(ctx context.Context, key []byte) error {
	old, err := to.lock(ctx, key)
	if err != nil {
		return err
	}
	return to.remove(ctx, old)
}

// put writes a tuple in the place of old, or as a new row.
func (to target) put(ctx context.Context, old found, tuple []field) error {
	base := old.row
	if base == nil {
		base = to.blank
	}
	r, err := to.parse(base, tuple, false)
	if err != nil {
		return to.rejectUnparsed(ctx, old, tuple, err)
	}
	if old.row == nil {
		return to.insert(ctx, r, tuple)
	}
	return to.written(ctx, old, r, tuple, to.Update(ctx, old.key, old.row, r))
}

// insert adds r, which is tuple parsed. A row that has its key takes its values.
func (to target) insert(ctx context.Context, r row.Row, tuple []field) error {
	if place := to.rel.Key[0]; to.rel.Columns[place].Hidden {
		r[place] = rows.NewID()
	}
	inserted, err := to.Insert(ctx, r, &write.Conflict{Columns: to.rel.Key})
	if inserted == nil && err == nil {
		if to.t.Ready && !to.t.Partial && !to.t.omits("update", "delete", "truncate") {
			to.alarm("the source inserted a row whose key was here already")
		}
		to.changed(r, r)
		to.noteWritten(r)
		return to.overwrite(ctx, r, tuple)
	}
	return to.written(ctx, found{}, r, tuple, err)
}

// overwrite changes the row that has r's key, if there is one and it differs.
func (to target) overwrite(ctx context.Context, r row.Row, tuple []field) error {
	old, err := to.lock(ctx, rows.Key(nil, to.rel, r))
	if err != nil || old.row == nil || !slices.Contains(to.places, -1) && digestOf(to.rel, to.places, old.row) == digestOf(to.rel, to.places, r) {
		return err
	}
	if to.t.index != nil {
		to.t.index.remove(old.row, old.key)
	}
	return to.put(ctx, old, tuple)
}

// written takes the outcome of writing r.
func (to target) written(ctx context.Context, old found, r row.Row, tuple []field, err error) error {
	if err == nil && to.t.index != nil {
		to.t.index.add(r, rows.Key(nil, to.rel, r))
	}
	if err == nil {
		to.changed(old.row, r)
		to.noteWritten(r)
	}
	to.checkComputed()
	if !unfit(err) {
		return err
	}
	if relax := to.copiedRule(err); relax != nil {
		return relax
	}
	return to.reject(ctx, old, tuple, err)
}

// changed tells a pass what the stream has done to a row. before or after may be nil.
func (to target) changed(before, after row.Row) {
	p := to.w.passOf(to.t)
	later := p == nil || !p.snapshot.sees(to.w.tx.xid)
	if !to.w.tx.open || !later {
		return
	}
	if after != nil {
		to.confirm(after)
	}
	if p != nil && p.check != nil {
		to.layout, _ = newLayout(to.rel, p.columns()) // the pass ends when the table changes
		p.expected.add(to, before, -1)
		p.expected.add(to, after, 1)
	}
}

func (to target) rejectUnparsed(ctx context.Context, old found, tuple []field, reason error) error {
	if err := to.w.checkLabels(ctx, to.t); err != nil {
		return err
	}
	return to.reject(ctx, old, tuple, reason)
}

// reject sends a tuple to t__rejected. The row's older version goes too, so that the table has no row that the source lacks.
func (to target) reject(ctx context.Context, old found, tuple []field, reason error) error {
	if err := to.removeKey(ctx, old.key); err != nil {
		return err
	}
	to.alarm("a row was rejected (%.200s)", reason)
	key, value := to.record(tuple)
	return to.w.replica.Reject(to.rel, reason.Error(), key, value)
}

func (w *worker) truncate(ctx context.Context, oids []uint32) error {
	for _, oid := range oids {
		to, ok, err := w.target(ctx, oid)
		if ok {
			w.abandonPass(to.t)
			err = to.each(ctx, func(key []byte, _ row.Row) error { return to.removeKey(ctx, key) })
			to.t.index, to.t.Truncated, to.t.Partial = nil, w.tx.xid, false // both sides now have the same rows
			w.touch(to.t)
			if !to.t.Stale { // a stale table may wait for the values of a rewrite that comes after this
				w.markReady(to.t) // the stream has every row that the table gets from here on
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
