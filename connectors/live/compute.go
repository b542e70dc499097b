package live

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/parametric"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file computes a live query for each new version of the database. A group is one query with all its subscribers, and has a result for
// each set of values of the parameters (arguments). The circuit first takes the changes of the relations (follow). The results outside the
// circuit, which are new or have caused a failure, are then offered to it (admit). For any that remain outside and are out of date, the row
// executor runs the whole query (runWhole).

const (
	// admitAtOnce bounds the arguments that one step adds to a circuit, and so the step's working memory.
	admitAtOnce = 256
	// maxRebuilds bounds the search for the arguments that exhaust a circuit's memory or time. Each attempt reads all inputs again.
	maxRebuilds = 24
	// readmitAfter is how long a result whose arguments have caused a fault stays outside the circuit.
	readmitAfter = 5 * time.Second
	// The other subscribers of a group wait for the first computation of new results for at most newcomerWait, plus newcomerWaitEach for each
	// new result.
	newcomerWait     = 2 * time.Second
	newcomerWaitEach = 20 * time.Millisecond
	// After a group has computed results from scratch, it pauses for restFactor times as long as that took before it does so again. The pause
	// is between shortestRest and longestRest.
	restFactor   = 3
	shortestRest = 20 * time.Millisecond
	longestRest  = 10 * time.Second
)

// computation is the state with which one live query's results are computed.
type computation struct {
	joined  plan.Node // the plan of the circuit; nil if the query has none
	circuit *circuit  // nil until it is needed, and after it has failed
	// eventKeys has the keyed streams of which the query reads single keys.
	eventKeys map[delta.RelationID]parametric.EventKeys
	timed     bool // the result can change while no stored row does
	// outside are the results whose arguments are not in the circuit. leaving are the dropped results whose arguments may still be in it.
	outside map[*result]bool
	leaving []*result

	// computed is when the inputs or the time last changed the results. restUntil is the end of the pause: see restFactor.
	computed, restUntil time.Time
}

func (g *group) stored(rel *catalog.Relation) feed.Stored {
	return g.hub.o.Feed.Stored(rel).With(g.permit)
}

// shares reports whether the group serves all values of the query's parameters, and not just one set of them.
func (g *group) shares() bool { return len(g.plan.Types) > 0 && g.key == groupKey{shape: g.key.shape} }

// newComputation plans the circuit. arguments are those of the group's first subscriber.
func (g *group) newComputation(arguments row.Row) computation {
	p, query := g.plan, g.plan.Query
	if !g.shares() {
		query = query.With(arguments)
	}
	c := computation{outside: map[*result]bool{}, timed: p.Untracked || ivm.CallsNow(p.Plan)}
	if !p.NeedsSession && !takesArbitraryRows(p.Plan) {
		c.joined, c.eventKeys = query.Join(), p.EventKeys()
	}
	return c
}

// takesArbitraryRows reports whether a query only takes a LIMIT of arbitrary rows from one relation. Running such a query again is cheap, while a
// circuit would keep all rows.
func takesArbitraryRows(n plan.Node) (limited bool) {
	for ; !plan.HasSubquery(n); n = n.Inputs()[0] {
		switch n := n.(type) {
		case *plan.Scan:
			return limited
		case *plan.Limit:
			limited = n.Count != nil
		case *plan.Project:
		default:
			return false
		}
	}
	return false
}

// compute brings all results from one version to the next, as pending changes. An error ends the group.
func (g *group) compute(ctx context.Context, from *version.Version, to held) error {
	// Wait for all relations that are read: the version may have been chosen for another group's views, and functions read further relations.
	needed := version.IDs(g.plan.Relations...)
	for r := range g.outside {
		needed = append(needed, version.IDs(r.reads.Relations...)...)
	}
	if err := to.Await(ctx, needed...); err != nil {
		return err
	}
	for _, rel := range g.plan.Relations {
		if err := g.stored(rel).Readable(to.Value); err != nil {
			return err
		}
	}
	changed := g.follow(ctx, from, to.Value)
	if len(g.outside) == 0 {
		return nil
	}
	// New results are not in the circuit either, but only a recomputation waits for g.restUntil.
	waiting := slices.Collect(maps.Keys(g.outside))
	outdated := g.findOutdated(ctx, from, to.Value, changed)
	if len(outdated) > 0 {
		g.permit.Release()
		clock.Sleep(ctx, time.Until(g.restUntil))
		began := time.Now()
		defer func() {
			g.restUntil = time.Now().Add(min(max(restFactor*time.Since(began), shortestRest), longestRest))
		}()
	}
	if err := g.admit(ctx, to.Value, waiting); err != nil {
		return err
	}
	for r := range g.outside {
		if outdated[r] || !r.computed {
			g.hub.reruns.Add(1)
			g.touched[r] = true
			if err := g.computeWithDeadline(ctx, []*result{r}, func(ctx context.Context) error { return g.runWhole(ctx, r, to, log.Position{}) }); err != nil {
				g.fail(err, r)
			}
		}
	}
	return nil
}

// findOutdated returns the results that the circuit does not maintain, and for which the query must run again. changed says that the
// query's own inputs have changed.
func (g *group) findOutdated(ctx context.Context, from, to *version.Version, changed bool) map[*result]bool {
	changed = changed || g.plan.NeedsSession && from.Catalog != to.Catalog // a function resolves its names when it runs
	known := map[delta.RelationID]bool{}
	differs := func(rel *catalog.Relation) bool {
		if _, ok := known[rel.ID]; !ok {
			stored := g.stored(rel)
			known[rel.ID] = stored.Readable(to) != nil || stored.Differs(ctx, from, to)
		}
		return known[rel.ID]
	}
	outdated := map[*result]bool{}
	for r := range g.outside {
		if r.computed && (changed || r.reads.Untracked && time.Since(r.ran) >= beat || slices.ContainsFunc(r.reads.Relations, differs)) {
			outdated[r] = true
		}
	}
	return outdated
}

// errExpensive makes a subscription begin again with a circuit of its own, so that it does not delay the subscribers with other arguments.
var errExpensive = errs.SQL(codes.QueryCanceled, "the result takes too much time or memory to share a circuit")

// computeWithDeadline calls compute for some results. If they are all new and share the group with others, which must wait meanwhile, it gives up
// after a short time with errExpensive.
func (g *group) computeWithDeadline(ctx context.Context, results []*result, compute func(context.Context) error) error {
	if !g.shares() || slices.ContainsFunc(results, func(r *result) bool { return r.published }) {
		return compute(ctx)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, newcomerWait+time.Duration(len(results))*newcomerWaitEach, errExpensive)
	defer cancel()
	if err := compute(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// follow steps the circuit from one version to the next, and reports whether results may have changed. After an error, or if a row fails,
// all results are removed from the circuit.
func (g *group) follow(ctx context.Context, from, to *version.Version) (changed bool) {
	inputs, differs, err := g.readDifferences(ctx, from, to)
	defer release(inputs)
	if changed = differs || g.timed && time.Since(g.computed) >= beat; changed {
		g.computed = time.Now()
	}
	c, leaving := g.circuit, g.leaving
	g.leaving = nil
	if c == nil {
		return changed
	}
	if err == nil {
		err = c.remove(ctx, leaving)
	}
	if err == nil && changed {
		err = c.advance(ctx, inputs, to.At)
	}
	if err == nil && c.faults > 0 {
		err = c.remove(ctx, g.markAllOutside())
	}
	if err != nil || c.wasteful() {
		g.discard()
	}
	return changed || err != nil
}

// markAllOutside records that the circuit no longer maintains any result, and returns the results that it did maintain.
func (g *group) markAllOutside() (evicted []*result) {
	for _, r := range g.results {
		if !g.outside[r] {
			g.outside[r], evicted = true, append(evicted, r)
		}
	}
	return evicted
}

// discard frees the circuit, and returns the results that it had.
func (g *group) discard() []*result {
	if g.circuit == nil {
		return nil
	}
	g.circuit.close()
	g.circuit = nil
	return g.markAllOutside()
}

// isExhausted reports whether a circuit has failed for lack of memory or time. After any other failure, the row executor runs the query and
// decides whether it fails.
func isExhausted(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && (e.State == codes.OutOfMemory || e.State == codes.QueryCanceled)
}

// admit adds results to the circuit, which it builds if necessary. If a batch of results fails, it is halved until the results that cause the
// failure are found.
func (g *group) admit(ctx context.Context, v *version.Version, waiting []*result) error {
	now := time.Now()
	waiting = slices.DeleteFunc(waiting, func(r *result) bool { return now.Before(r.readmit) })
	slices.SortFunc(waiting, func(a, b *result) int { return cmp.Compare(a.id, b.id) }) // Oldest first, so that a limit refuses the newest.
	batches := slices.Collect(slices.Chunk(waiting, admitAtOnce))
	for rebuilds := 0; len(batches) > 0 && g.joined != nil && ctx.Err() == nil; {
		var err error
		if g.circuit == nil {
			if g.circuit, err = buildCircuit(ctx, g, v); isExhausted(err) && g.shares() {
				return errExpensive
			} else if isExhausted(err) {
				return err
			} else if err != nil {
				g.joined = nil
				break
			}
		}
		if g.circuit.faults > 0 { // a row fails whatever the arguments are
			break
		}
		batch := batches[0]
		batches = batches[1:]
		added := false
		err = g.computeWithDeadline(ctx, batch, func(ctx context.Context) (err error) {
			added, err = g.circuit.add(ctx, v, batch)
			return err
		})
		switch {
		case added:
			for _, r := range batch {
				delete(g.outside, r)
			}
		case len(batch) > 1 && rebuilds < maxRebuilds:
			batches = append(batches, batch[:len(batch)/2], batch[len(batch)/2:])
		case isExhausted(err):
			g.fail(err, batch...)
		default:
			for _, r := range batch {
				r.readmit = now.Add(readmitAfter)
			}
		}
		if err != nil {
			rebuilds++
			batches = append(slices.Collect(slices.Chunk(g.discard(), admitAtOnce)), batches...)
		}
	}
	return ctx.Err()
}

// runWhole computes a result by running the whole query in the row executor. It reads the version v or, if v is nil, the database as of the
// Position past. Any goroutine may call it for a result that it owns.
func (g *group) runWhole(ctx context.Context, r *result, v held, past log.Position) error {
	ctx, cancel := context.WithTimeoutCause(ctx, longestStep, errSlow)
	defer cancel()
	g.hub.mu.Lock()
	room := max(r.usage.room(), 0) + r.bytes
	g.hub.mu.Unlock()
	work := limit.Account{Pool: g.hub.o.Memory}
	defer work.Close()
	r.restart()
	r.reads, r.ran = session.Reads{}, time.Now()
	return r.query.RunNoting(ctx, v, past, &r.reads, func(values row.Row) error {
		e := g.renderer.render(values)
		r.add(e, 1)
		if work.Work() > room {
			return errMemory
		}
		return work.Take(e.bytes())
	})
}
