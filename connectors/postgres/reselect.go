package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/rows"
)

// complete supplies the unchanged TOAST values of an update that cannot be taken from the row here. exists is false when the source no longer
// has the row; a later change of the stream then deletes it or moves it to another key.
func (to target) complete(ctx context.Context, m *message, old found) (exists bool, err error) {
	lacks := false
	for i := range m.new {
		if m.new[i].kind == fieldUnchanged && len(m.old) > 0 && m.old[i].kind == fieldText {
			m.new[i] = m.old[i]
		}
		lacks = lacks || m.new[i].kind == fieldUnchanged
	}
	// A reselect reads ahead of the stream. If the row moves to another key after that, the values may have been those of its key's next row.
	moved := len(m.old) > 0 && to.w.tx.commit < to.t.Reselected
	if !lacks || old.row != nil && !to.t.Stale && !moved {
		return true, nil
	}
	ok, err := to.w.consult(ctx, to.t, func(visible bool) (err error) {
		if !visible {
			if exists, err = to.reselectEarlier(ctx, m, old); exists || err != nil {
				return err
			}
		}
		exists, err = to.reselect(ctx, m.new)
		return err
	})
	if !ok && err == nil {
		to.w.leaveToCopy(to.t)
	}
	return exists, err
}

// reselect reads the unchanged values of a tuple from the source's table, which has the stream's transaction.
func (to target) reselect(ctx context.Context, tuple []field) (exists bool, err error) {
	values, err := to.selectUnchanged(ctx, tuple, tuple)
	if err != nil {
		return false, err
	}
	fillUnchanged(tuple, values)
	to.w.touch(to.t)
	if values == nil {
		to.t.Reselected, err = to.w.src.queryLSN(ctx, "pg_current_wal_insert_lsn()")
	} else {
		to.t.Reselected, err = pglogrepl.ParseLSN(values[len(tuple)].text)
	}
	return values != nil, err
}

// reselectEarlier is reselect for a transaction that queries do not see. It holds the row's lock, so they see the row as the transaction has
// found it. ok is false if the transaction has become visible meanwhile.
func (to target) reselectEarlier(ctx context.Context, m *message, old found) (ok bool, err error) {
	if _, written := to.w.tx.written[to.hash(old.key)]; written && old.row != nil {
		return true, nil
	}
	identity := m.old
	if len(identity) == 0 {
		identity = m.new
	}
	values, err := to.selectUnchanged(ctx, m.new, identity)
	if err != nil {
		return false, err
	}
	if visible, err := to.w.isVisible(ctx); visible || err != nil {
		return false, err
	}
	if values == nil {
		return false, errLocked
	}
	fillUnchanged(m.new, values)
	return true, nil
}

// noteWritten remembers that a row has the values that the stream's transaction has given it, if they may be asked for.
func (to target) noteWritten(r row.Row) {
	if tx := &to.w.tx; tx.open && (to.t.Stale || tx.commit < to.t.Reselected) {
		if tx.written == nil {
			tx.written = keySet{}
		}
		tx.written[to.hash(rows.Key(nil, to.rel, r))] = struct{}{}
	}
}

func (to target) hash(key []byte) uint64 { return xxh3.HashSeed(key, uint64(to.t.oid)) }

func fillUnchanged(tuple, values []field) {
	for i := range min(len(tuple), len(values)) {
		if tuple[i].kind == fieldUnchanged {
			tuple[i] = values[i]
		}
	}
}

// selectUnchanged returns the values that a tuple lacks, followed by the source's LSN, from the row with an identity; nil if there is none.
func (to target) selectUnchanged(ctx context.Context, tuple, identity []field) ([]field, error) {
	src := to.w.src
	from, names, err := src.currentNames(ctx, to.t.oid)
	if err != nil || from == "" {
		return nil, err
	}
	var selected, conditions []string
	var args [][]byte
	for i, c := range to.columns {
		name := "NULL" // of a column that was dropped since
		if k := slices.IndexFunc(to.t.Columns, func(known column) bool { return known.Name == c.Name }); k >= 0 {
			name = names[to.t.Columns[k].Number-1]
		}
		selected = append(selected, "NULL")
		switch {
		case tuple[i].kind == fieldUnchanged:
			selected[i] = name
		case !c.identity || to.byKey && len(to.identity) == len(to.columns) && !slices.Contains(to.rel.Key, to.places[i]):
		case identity[i].kind == fieldNull:
			conditions = append(conditions, name+" IS NULL")
		default:
			args = append(args, []byte(identity[i].text))
			conditions = append(conditions, fmt.Sprintf("%s = $%d", name, len(args)))
		}
	}
	result := src.PgConn().ExecParams(ctx, "SELECT "+strings.Join(selected, ", ")+", pg_current_wal_insert_lsn() FROM "+from+
		" WHERE "+strings.Join(conditions, " AND ")+" LIMIT 1", args, nil, nil, nil).Read()
	if result.Err != nil || len(result.Rows) == 0 {
		return nil, result.Err
	}
	return fieldsOf(nil, result.Rows[0]), nil
}
