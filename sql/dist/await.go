package dist

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// An exchanged view has two stages. Each shard computes partial results, the writer commits them to a table (the exchange), and the view is
// computed from that table. So the view lags behind its inputs, and this file lets a reader wait until it has caught up.

const (
	// maxExchangeWait is how long a statement waits for the writer's exchange while all shards answer.
	maxExchangeWait = time.Minute
	// probeEvery is how often it then looks whether they still do.
	probeEvery = 500 * time.Millisecond
)

// LastInput returns the Position of the last append so far, of rows or of a definition, that can affect a view.
func LastInput(l log.Log, snap *catalog.Snapshot, view *catalog.Relation) (last log.Position) {
	sources := snap.WithSources(view)
	for i := 0; i < len(sources); i++ {
		in := sources[i]
		last = slices.MaxFunc([]log.Position{last, in.Since, l.LastWrite(in.Topic)}, log.Position.Compare)
		causes := []delta.RelationID{in.Of}
		for _, fk := range in.ForeignKeys { // a record of the referred table may change this one
			causes = append(causes, fk.Table)
		}
		for _, id := range causes {
			if cause, ok := snap.ByID(id); ok && !slices.Contains(sources, cause) {
				sources = append(sources, cause)
			}
		}
	}
	return last
}

// Behind returns an exchanged view that some relations read and that, in version v, lacks input up to the Position needed. It returns nil
// if there is none.
func Behind(l log.Log, v *version.Version, relations []*catalog.Relation, needed log.Position) (*catalog.Relation, error) {
	for _, view := range v.Catalog.ExchangedSources(relations...) {
		p, err := version.ProgressOf(v.Catalog, v.Tables, view)
		if err != nil || p.Paused {
			return view, err
		}
		// A view that has all input so far lacks nothing, even if its Position is lower than needed.
		if p.Through.Less(needed) && p.Through.Less(LastInput(l, v.Catalog, view)) {
			return view, nil
		}
	}
	return nil, nil
}

// Overdue returns the Position up to which every reader of a view waits for the exchange, so that a missing shard cannot go unnoticed.
func Overdue(l log.Log, now time.Time) log.Position {
	at, _ := l.PositionAt(now.Add(-maxWait)) // zero in a log that is younger
	return at
}

// AwaitExchange waits until Behind finds no view, and returns the Position of that version. Errors: 57P03, and the cause of ctx.
func (c *Cluster) AwaitExchange(ctx context.Context, l log.Log, versions *views.Latest[*version.Version], relations []*catalog.Relation, needed log.Position) (log.Position, error) {
	began := time.Now()
	for probed := began; ; {
		held, err := versions.AcquireFor(ctx, views.Need{At: needed, Views: version.IDs(relations...)})
		if err != nil {
			return needed, err
		}
		at := held.Value.At
		view, err := Behind(l, held.Value, relations, needed)
		if err = errors.Join(err, held.Release()); err != nil || view == nil {
			return at, err
		}
		if time.Since(began) > maxExchangeWait {
			return at, errs.SQL(codes.CannotConnectNow, "materialized view %q has not received the results of the shards within %v", view.Name, maxExchangeWait).
				WithHint("Check the writer with `miracledb cluster status`, and retry.")
		}
		if c.Partial() && time.Since(probed) >= probeEvery { // Convene fails if a shard is missing, so the statement need not wait in vain.
			team, err := c.Convene(ctx, versions, log.Position{})
			if err != nil {
				return at, err
			}
			team.Release()
			probed = time.Now()
		}
		// Acquiring the next version only serves to wait for it.
		patient, cancel := context.WithTimeout(ctx, probeEvery)
		if next, err := versions.AcquireFor(patient, views.Need{At: log.Position{Epoch: at.Epoch, Sequence: at.Sequence + 1}}); err == nil {
			_ = next.Release() // nothing is written through it
		}
		cancel()
		if ctx.Err() != nil {
			return at, errs.New(errs.Canceled, "waiting for materialized view %q: %w", view.Name, ctx.Err())
		}
	}
}
