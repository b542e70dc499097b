package dist

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Every node maintains the second stage of a view, so more shards do not make that stage cheaper. The writer therefore pauses the exchange
// of a busy view that nobody uses. Each node reports the views that its clients use.

// useLasts is how long a view counts as used after a read. A subscription reads its view in every version.
const useLasts = time.Minute

// uses has the time of this node's last read of each Exchanged view.
type uses struct {
	sync.Mutex
	last map[delta.RelationID]time.Time
}

// NoteUse records that a client reads some relations. A nil Cluster records nothing.
func (c *Cluster) NoteUse(snap *catalog.Snapshot, relations ...*catalog.Relation) {
	if c == nil {
		return
	}
	for _, view := range snap.ExchangedSources(relations...) {
		c.uses.Lock()
		c.uses.last[view.ID] = time.Now()
		c.uses.Unlock()
	}
}

// UsedHere lists the Exchanged views that this node's clients have lately read.
func (c *Cluster) UsedHere() []delta.RelationID {
	c.uses.Lock()
	defer c.uses.Unlock()
	maps.DeleteFunc(c.uses.last, func(_ delta.RelationID, at time.Time) bool { return time.Since(at) > useLasts })
	return slices.Collect(maps.Keys(c.uses.last))
}

// Unused returns the views whose exchange may pause. A query can merge their parts itself, and neither a client, a publication nor
// another materialized view uses their stored rows. Outside a sharded cluster no view pauses.
func (c *Cluster) Unused(snap *catalog.Snapshot) map[delta.RelationID]bool {
	if c == nil {
		return nil
	}
	unused, used := map[delta.RelationID]bool{}, append(c.UsedHere(), c.o.UsedElsewhere()...)
	for _, view := range snap.Relations() {
		if view.Staged() && !view.Stage.Gathers && !view.Final && !view.SharedTime && !view.SkipsFaults() {
			unused[view.ID] = true
		}
		for _, source := range snap.ExchangedSources(view) {
			if source.ID != view.ID {
				used = append(used, source.ID)
			}
		}
	}
	for _, published := range snap.Members(func(m *catalog.Member) bool { return unused[m.Relation] }) {
		used = append(used, published.Relation)
	}
	for _, id := range used {
		delete(unused, id)
	}
	return unused
}

// FindPaused returns a view among the sources of some relations whose exchange is paused in a version; nil: there is none.
func FindPaused(v *version.Version, relations ...*catalog.Relation) *catalog.Relation {
	for _, view := range v.Catalog.ExchangedSources(relations...) {
		if p, _ := version.ProgressOf(v.Catalog, v.Tables, view); p.Paused { // reading the view reports damage
			return view
		}
	}
	return nil
}

// Wake is NoteUse for a reader of stored rows. If an exchange was paused, it waits until that has caught up. Errors: those of AwaitExchange.
func (c *Cluster) Wake(ctx context.Context, l log.Log, versions *views.Latest[*version.Version], relations ...*catalog.Relation) error {
	if c == nil {
		return nil
	}
	held, err := versions.AcquireFor(ctx, views.Need{})
	if err != nil {
		return err
	}
	c.NoteUse(held.Value.Catalog, relations...)
	paused := FindPaused(held.Value, relations...)
	if err = held.Release(); err == nil && paused != nil {
		_, err = c.AwaitExchange(ctx, l, versions, relations, l.End())
	}
	return err
}

// ErrPaused is the error of a node that needs the stored rows of a paused view, and cannot ask a writer to resume the exchange.
func ErrPaused(view *catalog.Relation) error {
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q is not merged while no member of its sharded cluster uses it", view.Name).
		WithHint("Read it with a plain query, or connect to a member of the running cluster.")
}
