package feed

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// A reader's place in a keyed stream must outlast the erasure of other keys' events, so it must not count the rows before it.

// addChange is add for a change after the snapshot. An event keeps its number within its append, whichever others are erased.
func (n *numbering) addChange(o origin, before, after row.Row) error {
	if n.shape.Relation.Events != nil {
		if o.at != n.place.Within {
			if err := n.endPosition(); err != nil {
				return err
			}
		}
		n.place.Within, n.place.Skip = o.at, o.n
	}
	return n.add(o.at, before, after)
}

// byAppend makes each append to a keyed stream a span of its own while a subscriber catches up. next passes rows to the unused writer.
func (w *writer) byAppend(rel *catalog.Relation, next visitor) visitor {
	if rel.Events == nil || w.span.sent > 0 {
		return next
	}
	unused, last := *w, w.span.from
	return func(o origin, before, after row.Row) error {
		if o.at != last {
			if last != unused.span.from {
				b, err := w.end()
				if b != nil {
					err = w.full(b)
				}
				if err != nil {
					return err
				}
			}
			*w = unused
			w.span, last = token{from: last, to: o.at}, o.at
		}
		return next(o, before, after)
	}
}

// readableSince returns the first Position from which a subscriber can resume. since is that of the query's last redefinition, which does not
// matter for a keyed stream: its subscribers hold no rows that would have to change.
func (f *Feed) readableSince(rel *catalog.Relation, since log.Position) log.Position {
	if rel.Events != nil {
		return f.o.Catalog.Vacated(rel)
	}
	return since
}
