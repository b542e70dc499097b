package feed

import (
	"context"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// An erasure replaces all rows of an append-only view, and the new ones have the erasure's Position. The stream keeps each event in its place.
// So a reader that was behind, and holds no rows, gets what it lacks by running the view's query on the stream's events.

// EventQuery computes the rows of an append-only view from one event of a keyed stream. It is for one goroutine at a time.
type EventQuery struct {
	Stream *catalog.Relation
	// Rows returns rows that last until its next call.
	Rows func(ctx context.Context, event row.Row) ([]row.Row, error)
}

// findEventQuery returns the query for the rows that the view has got after a Position. It returns nil if there is none, or if anything but
// erasures has replaced the view's rows since then.
func (r *reader) findEventQuery(v *version.Version, after log.Position) *EventQuery {
	if r.o.EventQuery == nil || r.rel.Interleaved && r.atCuts(v) || !r.o.Catalog.IsOnlyErased(r.rel, after) {
		return nil
	}
	q := r.o.EventQuery(v.Catalog, r.rel)
	if q == nil || after.Less(q.Stream.RestatedAt) {
		return nil
	}
	return q
}

// Outdated is Restarted for a reader that holds no rows, and so need not learn of an erasure.
func (f *Feed) Outdated(v *version.Version, rel *catalog.Relation, at log.Position) error {
	err := Restarted(v, rel, at)
	if err != nil && (&reader{o: &f.o, rel: rel}).findEventQuery(v, at) != nil {
		return nil
	}
	return err
}

// MarkOf returns the suffix of the tokens for a relation's changes. holdsRows says that their reader has begun with a snapshot.
func (f *Feed) MarkOf(rel *catalog.Relation, holdsRows bool) string {
	if holdsRows && f.o.isViewOfEvents(rel) {
		return mirrorMark + f.o.timelineMark()
	}
	return f.o.timelineMark()
}

// HoldsRows reports whether a token says that its reader has begun with a snapshot.
func HoldsRows(token string) bool {
	token, _ = version.CutTimeline(token)
	return strings.HasSuffix(token, mirrorMark)
}

// computed visits the rows that q gives for the events between two Positions. They have no ordinals, and are numbered from -1 downwards within
// their append.
func (r *reader) computed(ctx context.Context, v *version.Version, q *EventQuery, from, to log.Position, fn visitor) error {
	var o origin
	return (&reader{o: r.o, rel: q.Stream}).appended(ctx, v, from, to, func(of origin, _, event row.Row) error {
		if of.at != o.at {
			o = origin{at: of.at}
		}
		rows, err := q.Rows(ctx, event)
		for i := 0; i < len(rows) && err == nil; i++ {
			o.n--
			err = fn(o, nil, rows[i])
		}
		return err
	})
}
