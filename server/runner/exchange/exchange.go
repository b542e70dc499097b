package exchange

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// This file has the loop that commits the shards' partial results of views to the log. It runs on the node that writes the log, and each
// iteration is called a round. A round asks the shards about their views at one shared cut, which is a Position at which all nodes have a
// snapshot. It announces the watermarks that have moved, and commits the partial results. A survey (survey.go) keeps the shards' snapshots of
// one cut open for that purpose. A part is an internal view that each shard computes from its own partitions.

const (
	// pollInterval is how often Run checks the catalog while no view needs the shards' results, and how long it pauses after a failed round.
	pollInterval = 200 * time.Millisecond
	// timeAdvanceInterval is how often a record is appended to advance the log's time while a watermark waits for an idle partition to time
	// out.
	timeAdvanceInterval = 500 * time.Millisecond
	// Run pauses after each round for minPause plus rowPause for each row written, up to maxPause. Every node must apply each written row, so
	// under load the longer pause lets several changes of an aggregate group be sent as one.
	minPause, rowPause, maxPause = 20 * time.Millisecond, 200 * time.Microsecond, 3 * time.Second
	// For the length of that pause, a row counts as one more row for each rowBytes of its size.
	rowBytes = 1 << 10
	// retryEvery is how long the rounds skip a view whose rows the log has refused.
	retryEvery = 3 * time.Second
	// slowAfter is how far a view may lag in a shard before a round continues without it. It is also the interval at which later rounds check
	// whether that view has caught up.
	slowAfter = 100 * time.Millisecond
)

// Options are the components that Run uses on the node that writes the log. Log and Sequencer belong to that node's current leadership term.
type Options struct {
	Log       log.Log
	Sequencer *txn.Sequencer
	Catalog   *catalog.Catalog
	Tables    *heap.Store
	Versions  *views.Latest[*version.Version]
	// Shards is nil on a node that is not a member of a sharded cluster.
	Shards *dist.Cluster
	Feed   *feed.Feed
	Tally  func() *spill.Tally
	Clock  clock.Clock
	// Exempt returns the slow views that the nodes need not compute at each shared cut, which is a Position at which all nodes otherwise
	// compute their views. Run lists them in each cut that it appends (tick.Orders.Exempt).
	Exempt func() []delta.RelationID
	// Holds gets the findings about watermarks.
	Holds *Holds
	// Failed is called after each round with its error, or with nil if it succeeded.
	Failed func(error)
}

// exchange is the state that Run keeps from one round to the next. All of it can be lost in a failover.
type exchange struct {
	Options
	// copiedAt has, for each internal view that the shards compute, the Position at which its rows were last copied to the table of partial
	// results. shards is the number of shards at that time.
	copiedAt map[delta.RelationID]log.Position
	shards   int
	// refused has the views whose rows the log has recently refused, by version.ProgressPart.
	refused map[int64]refusal
	// cleanedCatalog is the last catalog for which removeDropped found no rows of dropped views. removeDropped does not search again until the
	// catalog changes.
	cleanedCatalog *catalog.Snapshot
	// at is the Position at which the shards were last asked about their views. rowsWritten counts the rows that the last round has written,
	// which determine the pause before the next round. waitsForTime says that the passing of time alone may move a watermark.
	at           log.Position
	rowsWritten  int
	waitsForTime bool
	awaited      awaitedPartitions
	// quietSince is the time at which awaitNextCut last saw or appended a new Position at which the shards can be read.
	quietSince time.Time
	// groups caches the sets of views whose results are committed together. findGroups has computed them from groupedCatalog.
	groups         []group
	groupedCatalog *catalog.Snapshot
	// pendingSurveys are the snapshots at earlier Positions that the shards keep open, because a slow view's results have yet to be copied as
	// of those Positions.
	pendingSurveys []*survey
}

// Run commits the shards' partial results and watermarks of views to the log, in rounds, until ctx ends.
func Run(ctx context.Context, o Options) error {
	e := &exchange{Options: o, copiedAt: map[delta.RelationID]log.Position{}, refused: map[int64]refusal{}}
	e.awaited.offsets = map[log.Partition]int64{}
	defer e.releasePendingSurveys()
	defer o.Holds.clear()
	var snap *catalog.Snapshot
	needed := false // needed says that some view in snap needs the shards' partial results or watermarks.
	for ctx.Err() == nil {
		if now := o.Catalog.Current(); now != snap {
			snap = now
			needed = slices.ContainsFunc(now.Relations(), func(r *catalog.Relation) bool {
				// A view needs rounds if it merges partial results (Staged), or if its watermarks are announced (SharedTime). So does a view with
				// emit = 'on_window_close' (Final) whose rows are stored in the shards (Spread).
				isShardedFinalView := r.Spread != nil && r.Final && o.Shards != nil
				return r.Staged() || r.SharedTime || isShardedFinalView
			})
		}
		var err error
		_, hasPartials := snap.Partials()
		mayHaveDroppedRows := hasPartials && e.cleanedCatalog != snap
		active := needed || mayHaveDroppedRows
		if active {
			err = errs.Guard(func() error { return e.runRound(ctx) })
		} else {
			e.releasePendingSurveys()
		}
		o.Failed(err)
		if err != nil || !active {
			clock.Sleep(ctx, pollInterval)
			continue
		}
		clock.Sleep(ctx, min(minPause+time.Duration(e.rowsWritten)*rowPause, maxPause))
		e.awaitNextCut(ctx)
	}
	o.Failed(nil)
	return nil
}

// awaitNextCut waits for a shared cut (a Position at which all nodes have a snapshot) after e.at. It returns earlier if it is time to check
// the slow views. It appends a cut itself if a watermark waits for time to pass.
func (e *exchange) awaitNextCut(ctx context.Context) {
	timeout := timeAdvanceInterval
	if len(e.pendingSurveys) > 0 {
		timeout = slowAfter
	}
	for ctx.Err() == nil {
		waitCtx, cancel := context.WithTimeout(ctx, timeout)
		next := log.Position{Epoch: e.at.Epoch, Sequence: e.at.Sequence + 1}
		held, err := e.Versions.AcquireFor(waitCtx, views.Need{At: next, Shared: true, IsPatient: true})
		timedOut := waitCtx.Err() != nil
		cancel()
		if err == nil {
			_ = held.Release() // The snapshot was never used, so the error does not matter.
			e.quietSince = time.Now()
			return
		}
		mustAdvanceTime := e.waitsForTime && time.Since(e.quietSince) >= timeAdvanceInterval
		// A cut is also appended if the wait has failed for a reason other than the timeout.
		if mustAdvanceTime || !timedOut {
			if at, err := e.appendCut(ctx, nil); err == nil { // If the log is failing, the next round reports that.
				e.at, e.quietSince = at, time.Now()
			}
			return
		}
		if len(e.pendingSurveys) > 0 {
			return
		}
	}
}

func (e *exchange) appendCut(ctx context.Context, announcements []ivm.Announcement) (log.Position, error) {
	return AppendCut(ctx, e.Log, e.Clock.Now(), tick.Orders{Announcements: announcements, Exempt: e.Exempt()})
}

// AppendCut appends a shared cut, a record at whose Position all nodes compute their views and carry out the orders. It waits until the record
// is durable, and returns its Position.
func AppendCut(ctx context.Context, l log.Log, now time.Time, orders tick.Orders) (at log.Position, err error) {
	ticket, err := orders.Submit(ctx, l, now)
	if err != nil {
		return at, err
	}
	err = ticket.Wait(ctx)
	return ticket.Position, err
}

// runRound commits the shards' partial results once. It first handles the slow views that earlier rounds have left unfinished, each at the
// Position of that earlier round. It then handles all other views, at the newest Position that all nodes can read.
func (e *exchange) runRound(ctx context.Context) error {
	e.rowsWritten, e.waitsForTime = 0, false
	if err := e.updateAwaited(ctx); err != nil {
		return err
	}
	if err := e.resume(ctx); err != nil {
		return err
	}
	s, err := e.beginSurvey(ctx)
	if err != nil {
		return err
	}
	if snap := s.Version.Catalog; snap != e.groupedCatalog {
		e.groupedCatalog, e.groups = snap, findGroups(snap)
	}
	s.groups = slices.DeleteFunc(slices.Clone(e.groups), e.isBehind)
	return e.advance(ctx, s, slowAfter)
}

// releasePendingSurveys releases the snapshots that the shards keep open for slow views.
func (e *exchange) releasePendingSurveys() {
	for _, s := range e.pendingSurveys {
		s.Release()
	}
	e.pendingSurveys = nil
}

// findThrough returns, for each view that is merged from the shards' partial results, the Position up to which those results reflect the
// view's input. The map's key is version.ProgressPart. The Position is that of v, unless the view reads another merged view whose own
// exchange is behind.
func (e *exchange) findThrough(v *version.Version) (map[int64]log.Position, error) {
	all := map[int64]log.Position{}
	for _, view := range v.Catalog.Relations() {
		if !view.Exchanged() {
			continue
		}
		through := v.At
		for _, in := range v.Catalog.ExchangedSources(view)[1:] { // The first is the view itself.
			p, err := version.ProgressOf(v.Catalog, v.Tables, in)
			if err != nil {
				return nil, err
			}
			// A source that is behind holds the view back only if it has had input after its own Position Through.
			if p.Through.Less(through) && p.Through.Less(dist.LastInput(e.Log, v.Catalog, in)) {
				through = p.Through
			}
		}
		all[version.ProgressPart(view)] = through
	}
	return all, nil
}
