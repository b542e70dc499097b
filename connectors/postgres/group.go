package postgres

import (
	"slices"

	"github.com/jackc/pglogrepl"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/row"
)

// A group ends at so many changes, or bytes of their messages.
const (
	groupChanges = 2000
	groupBytes   = 256 << 10
)

// group is the source transactions that share the open transaction here. While the subscription is behind, they share its append, its
// position and its tick. Only transactions that change different rows form a group, because a commit keeps only the last version of a row,
// and readers of the table's changes must get every version.
type group struct {
	// rows has a hash of each changed row's table and key.

	rows map[uint64]struct{}
	// next is the commit LSN of the transaction that was examined last, and keys are its rows.
	next lsn
	keys []uint64
	// applied counts the worker's changes. A worker starts without groups, so the transactions before a failing transaction get committed.
	applied int
	// open says that the next transaction has arrived, and will commit the changes so far.
	open    bool
	message message
	key     []byte
}

// joinsNext ends a source transaction, and reports whether the next transaction may share its commit.
func (w *worker) joinsNext() bool {
	g := &w.group
	if g.applied += w.tx.changes; g.applied < 2*groupChanges {
		return false
	}
	if g.rows == nil {
		g.rows = map[uint64]struct{}{}
	}
	known := g.next == w.tx.commit
	for _, key := range g.keys {
		g.rows[key] = struct{}{}
	}
	joins := w.examineNext() && known && len(w.changed) == 0 && len(g.rows) < groupChanges && w.size < groupBytes &&
		!slices.ContainsFunc(g.keys, func(key uint64) bool { _, again := g.rows[key]; return again })
	if !joins {
		clear(g.rows)
	}
	return joins
}

// examineNext reports whether the next transaction has arrived whole, is small, and only changes rows by their keys. It sets group.next and
// group.keys.
func (w *worker) examineNext() bool {
	g, m := &w.group, &w.group.message
	g.next, g.keys = 0, g.keys[:0]
	for i, size := 0, 0; len(g.keys) < groupChanges && size < groupBytes; i++ {
		if i == len(w.queue) {
			if len(w.stream.batches) == 0 {
				return false
			}
			w.queue = append(w.queue, <-w.stream.batches...)
		}
		size += len(w.queue[i].data)
		if m.decode(w.queue[i].data) != nil || (i == 0) != (m.kind == pglogrepl.MessageTypeBegin) {
			return false
		}
		switch m.kind {
		case pglogrepl.MessageTypeBegin, pglogrepl.MessageTypeOrigin:
		case pglogrepl.MessageTypeCommit:
			g.next = m.commit
			return len(g.keys) > 0
		case pglogrepl.MessageTypeInsert, pglogrepl.MessageTypeUpdate, pglogrepl.MessageTypeDelete:
			t := w.tables[m.relation]
			if t == nil || !t.Ready || !t.followed || t.layout == nil || w.passOf(t) != nil || !g.addKey(t, m.old) || !g.addKey(t, m.new) {
				return false
			}
		default:
			return false
		}
	}
	return false
}

// addKey notes the row of a tuple, which may be empty. It reports false if the tuple does not have the row's key.
func (g *group) addKey(t *table, tuple []field) bool {
	l := t.layout
	if len(tuple) == 0 {
		return true
	}
	if !l.byKey || len(tuple) != len(l.places) {
		return false
	}
	hash := uint64(t.oid)
	for i, place := range l.places {
		if !slices.Contains(l.rel.Key, place) {
			continue
		}
		v, err := sourceFormat.ParseText(l.rel.Columns[place].Type, tuple[i].text) // equal keys may have different texts
		if err != nil || tuple[i].kind != fieldText {
			return false
		}
		g.key = row.AppendKey(g.key[:0], l.rel.Columns[place].Type, v, false)
		hash = xxh3.HashSeed(g.key, hash)
	}
	g.keys = append(g.keys, hash)
	return true
}
