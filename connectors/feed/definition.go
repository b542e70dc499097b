package feed

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// subject identifies the reader (channel) that subscriptions can share. It is equal for subscriptions that get the same frames.
type subject struct {
	user, text string
	meaning    string
	// since is the Position from which the text has had this meaning. A token from before it describes the rows of another definition.
	since log.Position
	// mirror is set if the subscribers keep a copy of a keyed stream or of a view of events. Unlike subscribers that only follow the new
	// events, they must be told when rows are erased or replaced.
	mirror bool
}

// definition is a user's query with the meaning that it had when it was planned. It stops being valid when a change of the catalog or of the
// user's settings gives the text another meaning. It is safe for concurrent use.
type definition struct {
	subject
	catalog *catalog.Catalog
	request Request
	query   Query
	// held is the last catalog in which the definition was found to hold.
	held atomic.Pointer[catalog.Snapshot]
}

// plan plans a query, and returns a Position at which its definition holds and all that was committed before is visible.
func (f *Feed) plan(ctx context.Context, request Request) (*result, log.Position, error) {
	for {
		before := f.o.Catalog.Current()
		query, err := f.o.Query(ctx, request)
		if err == nil {
			_, err = follow(query.Relation())
		}
		if err == nil {
			err = query.Relation().RefuseMerged("a subscription to changes")
		}
		if err == nil && !f.o.Frozen && before.ExchangedSources(query.Relation()) != nil {
			_, err = f.o.Shards.AwaitExchange(ctx, f.o.Log, f.o.Versions, []*catalog.Relation{query.Relation()}, f.o.Log.End())
		}
		if err != nil {
			return nil, log.Position{}, err
		}
		held, err := f.o.acquire(ctx, query.Relation(), f.o.Log.End())
		if err != nil {
			return nil, log.Position{}, err
		}
		at := held.Value.At
		if err := held.Release(); err != nil {
			return nil, at, err
		}
		d := &definition{subject: subject{user: request.User, text: request.Query, meaning: query.Meaning()}, request: request, catalog: f.o.Catalog, query: query}
		d.mirror = request.Snapshot && (query.Relation().Events != nil || f.o.isViewOfEvents(query.Relation()))
		// A plan made while the definition changed, even between two records of one transaction, may be of either.
		if d.since = d.redefinedAt(); d.since.IsZero() || d.since.Less(before.Position()) || f.o.Catalog.Current() == before {
			r, err := newResult(ctx, &f.o, d)
			return r, at, err
		}
	}
}

func (d *definition) redefinedAt() log.Position {
	var types []row.Type
	for _, c := range d.query.Columns() {
		types = append(types, c.Type)
	}
	relations, path := d.query.Named()
	return later(later(d.catalog.Redefined(relations, path, types), d.catalog.Retyped(d.query.Computed())), d.erasedAt())
}

// viewsRedefinedAt is redefinedAt for the plain views of the query alone.
func (d *definition) viewsRedefinedAt() log.Position {
	relations, path := d.query.Named()
	return d.catalog.Redefined(slices.DeleteFunc(slices.Clone(relations), func(r *catalog.Relation) bool { return r.Kind != catalog.View }), path, nil)
}

// erasedAt returns the Position of the last erasure or restatement of a keyed stream whose subscribers keep its rows, or zero. A stream sends no
// deletions, so they need a new snapshot.
func (d *definition) erasedAt() log.Position {
	rel := d.query.Relation()
	if !d.mirror || rel.Events == nil {
		return log.Position{}
	}
	if now, exists := d.catalog.Current().ByID(rel.ID); exists {
		rel = now
	}
	for _, e := range slices.Backward(d.catalog.Erasures()) {
		if e.Topic == rel.Topic {
			return later(e.At, rel.RestatedAt)
		}
	}
	return rel.RestatedAt
}

// valid fails when the user may not follow the query any more, and with NotFound when the query has another definition. The catalog is never
// behind a version, so what was read before a successful call is of this definition.
func (d *definition) valid(ctx context.Context) error {
	denied := d.query.Check(ctx)
	if d.request.Follow && errs.Is(denied, errs.NotFound) {
		return redefined(d.query.Relation())
	}
	now := d.catalog.Current()
	if now == d.held.Load() {
		return denied
	}
	if d.redefinedAt() == d.since {
		d.held.Store(now)
		return denied
	}
	relations, _ := d.query.Named()
	for _, r := range relations {
		_, renamed := now.ByID(r.ID)
		if _, replaced := now.In(max(r.Database, catalog.DatabaseID)).Lookup(r.Schema, r.Name); !renamed && !replaced {
			return errs.New(errs.Conflict, "relation %q was dropped", r.Name)
		}
	}
	return redefined(relations[0])
}

// errChanged is the cause of the errors of redefined.
var errChanged = errors.New("has changed")

func redefined(rel *catalog.Relation) error {
	return errs.New(errs.NotFound, "the definition of %q %w", rel.Name, errChanged)
}
