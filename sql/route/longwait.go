package route

import (
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// longWait is the time after which a client is told which view its statement is waiting for.
const longWait = 2 * time.Second

// announceLongWait sends the client a notice about each view among relations that lacks a Position after longWait. The notice is sent from
// another goroutine, so the caller must not use its session until end has returned.
func (s *Reader) announceLongWait(at log.Position, relations []*catalog.Relation) (end func()) {
	isView := func(rel *catalog.Relation) bool { return rel.Kind == catalog.MaterializedView }
	if !slices.ContainsFunc(relations, isView) {
		return func() {}
	}
	announced := make(chan struct{})
	timer := time.AfterFunc(longWait, func() {
		defer close(announced)
		for _, rel := range relations {
			if isView(rel) && !s.hasReached(rel, at) {
				s.session.Announce(errs.SQL(codes.SuccessfulCompletion, "waiting for materialized view %q, which is behind", rel.Name).
					WithHint("After SET miracledb.read = stale, a query reads the rows that the view has. miracledb_views shows its lag and the cause."))
			}
		}
	})
	return func() {
		if !timer.Stop() {
			<-announced
		}
	}
}

func (d *Stores) hasReached(view *catalog.Relation, at log.Position) bool {
	h, ok := d.o.Versions.NewestWith(view.ID)
	if !ok {
		return false
	}
	defer func() { _ = h.Release() }() // The snapshot was not read.
	return !h.Value.At.Less(at)
}
