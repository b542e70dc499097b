package postgres

import (
	"context"
	"fmt"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/rows"
)

// raise stores why a table may differ from its source, in the same transaction as the change that shows it. The first reason stays.
// covered says that the pass which is under way reads the source's rows as they are after the cause.
func (w *worker) raise(t *table, covered bool, format string, args ...any) {
	if t.setAlarm(covered, format, args...) {
		w.storeAlarm(t)
	}
}

// setAlarm reports whether it has changed the table's state. Any reason says more than writtenHere, which it replaces.
func (t *table) setAlarm(covered bool, format string, args ...any) bool {
	repairs := t.Repairs && covered
	if t.Alarm != "" && t.Repairs == repairs && (t.Alarm != writtenHere || format == writtenHere) {
		return false
	}
	t.Alarm, t.Repairs = fmt.Sprintf(format, args...), repairs
	return true
}

func (w *worker) storeAlarm(t *table) {
	w.touch(t)
	if rel, ok := w.replica.Catalog().ByTopic(t.topic); ok {
		w.logger.Warn("a table may differ from its source", "table", rel.Name, "reason", t.Alarm)
	}
}

// alarm is raise for a row that is being written.
func (to target) alarm(format string, args ...any) {
	p := to.w.passOf(to.t)
	to.w.raise(to.t, p != nil && p.whole && to.w.tx.open && p.snapshot.sees(to.w.tx.xid), format, args...)
}

// repaired ends a pass over all rows that has found or made the table equal to the pass's snapshot.
func (w *worker) repaired(t *table) {
	if t.Repairs {
		t.Alarm, t.Repairs = "", false
		w.touch(t)
	}
}

// omits reports whether the publications leave out any of some operations.
func (t *table) omits(operations ...string) bool {
	for _, operation := range operations {
		if t.Coverage != nil && strings.Contains(t.Coverage.Omits, operation) {
			return true
		}
	}
	return false
}

// missing is called when the row of an update or delete is not here.
func (to target) missing() {
	t, at := to.t, to.w.tx.commit
	// A reselect reads ahead of the stream, and removes a row whose delete is yet to come.
	if t.Ready && at >= t.Since && at >= t.Reselected && !t.omits("insert", "update") && !(t.Partial && t.Accepted) {
		to.alarm("the source updated or deleted a row that is not here")
	}
}

// ambiguous is called when a replica identity does not identify one row.
func (to target) ambiguous() {
	to.alarm("the source updated or deleted a row that its replica identity does not identify (On the source: give the table and all its partitions the same " +
		"primary key, or REPLICA IDENTITY FULL)")
}

// recopy has a table copied again, because rows have values on the source that the stream will not deliver.
func (w *worker) recopy(t *table) {
	w.abandonPass(t)
	if !t.canRecopy() {
		w.raise(t, false, "the source has rewritten its rows, and without a key they cannot be matched with the rows here")
		return
	}
	t.Ready, t.Stale, t.Repairs, t.After, t.Copied = false, true, false, nil, 0
	w.touch(t)
}

// beingRecopied is the alarm of a table with Outdated. It ends with the copy, whatever the publications leave out.
const beingRecopied = "the source has changed its values without sending them, so it is being copied again"

// recopyRewritten is recopy for a table whose values are known to be out of date.
func (w *worker) recopyRewritten(t *table) {
	w.recopy(t)
	t.Outdated = !t.Ready
}

// canRecopy is false if a copy would add or delete rows that the subscription is meant to leave alone.
func (t *table) canRecopy() bool { return t.Key != nil || !t.Partial && t.removesUnconfirmed() }

// removesUnconfirmed reports whether a copy deletes the rows that the source does not have.
func (t *table) removesUnconfirmed() bool {
	if t.Resync {
		return !t.omits("delete")
	}
	return t.Key == nil && !t.omits("delete", "truncate")
}

// keySet has hashes of heap keys.
type keySet map[uint64]struct{}

// confirm notes that the source has a row, while a table with a key is copied over older rows.
func (to target) confirm(r row.Row) {
	if to.t.confirmed != nil {
		to.t.confirmed[xxh3.Hash(rows.Key(nil, to.rel, r))] = struct{}{}
	}
}

// sweep deletes or reports the rows that neither the copy nor the stream has confirmed.
func (to target) sweep(ctx context.Context, p *pass) error {
	t, extra := to.t, 0
	unconfirmed := func(key []byte) error {
		if t.removesUnconfirmed() {
			return to.removeKey(ctx, key)
		}
		extra++
		return nil
	}
	for key := range p.unconfirmed.all() {
		if err := unconfirmed(key); err != nil {
			return err
		}
	}
	if t.confirmed != nil {
		if err := to.each(ctx, func(key []byte, _ row.Row) error {
			if _, ok := t.confirmed[xxh3.Hash(key)]; ok {
				return nil
			}
			return unconfirmed(key)
		}); err != nil {
			return err
		}
	}
	if extra > 0 && !t.omits("delete", "truncate") {
		to.w.raise(t, false, "the source lacks %d of its rows", extra)
	}
	return nil
}
