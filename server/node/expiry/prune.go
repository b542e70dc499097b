package expiry

import (
	"context"
	"log/slog"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// The catalog's topic keeps the definitions of dropped objects. They are pruned (forgotten) once they are older than --history. The writer,
// which is the node that leads, chooses them and appends a record, so that every node and every replay forgets the same definitions.

const (
	// A record is appended only for at least fewestPruned objects. It names at most about mostPruned, so that it stays small.
	fewestPruned, mostPruned = 32, 2000
	// The writer looks for such objects pruneSteps times within --history, but at least once in longestPruneStep.
	pruneSteps                          = 4
	shortestPruneStep, longestPruneStep = 50 * time.Millisecond, time.Minute
)

// PruneOptions are what PruneCatalog needs.
type PruneOptions struct {
	// Log is the node's log, and Writer the handle of the term in which it leads.
	Log, Writer log.Log
	Catalog     *catalog.Catalog
	Runner      *runner.Runner
	Clock       clock.Clock
	Logger      *slog.Logger
	// History is the value of --history. Zero means its default.
	History time.Duration
	// MayWrite reports whether the server may append a record that no client has asked for.
	MayWrite func() bool
}

// pruner is the state with which one term's writer prunes the catalog.
type pruner struct {
	PruneOptions
	collector *catalog.Collector
	// settled is the number of dropped objects at which a search last found too few to prune. No search runs until that number changes.
	settled int
}

// PruneCatalog prunes dropped definitions until ctx ends.
func PruneCatalog(ctx context.Context, o PruneOptions) error {
	p := pruner{PruneOptions: o, collector: catalog.NewCollector()}
	step := longestPruneStep
	if o.History > 0 {
		step = min(max(o.History/pruneSteps, shortestPruneStep), step)
	}
	for clock.Sleep(ctx, step) {
		if !p.isDue() {
			continue
		}
		if err := p.prune(ctx); err != nil && ctx.Err() == nil {
			o.Logger.Warn("dropped definitions could not be pruned", "error", err)
			p.collector = catalog.NewCollector()
			clock.Sleep(ctx, longestPruneStep)
		}
	}
	return nil
}

func (p *pruner) isDue() bool {
	if !p.MayWrite() {
		return false
	}
	dropped := p.Catalog.CountDropped()
	return dropped >= fewestPruned && dropped != p.settled
}

// prune appends records until too few objects are left for another.
func (p *pruner) prune(ctx context.Context) error {
	start := p.Runner.HistoryStart()
	until, err := p.Log.PositionAt(start)
	if start.IsZero() || err != nil { // Nothing is known to be that old.
		return nil
	}
	for {
		dropped := p.Catalog.CountDropped()
		if err := p.collector.Read(ctx, p.Log); err != nil {
			return err
		}
		if err := p.Runner.WaitApplied(ctx, p.Log.End()); err != nil {
			return err
		}
		ids := p.collector.Find(until, mostPruned)
		if len(ids) < fewestPruned {
			if !until.Less(p.Catalog.Current().Position()) { // All definitions are old enough, so only a new drop can change the result.
				p.settled = dropped
			}
			return nil
		}
		if err := p.commit(ctx, p.Catalog.NewPrune(ids, until)); err != nil {
			return err
		}
	}
}

func (p *pruner) commit(ctx context.Context, r *catalog.Record) error {
	encoder := ingest.NewEncoder(p.Clock.Now(), nil, 0)
	if err := encoder.Catalog(r); err != nil {
		return err
	}
	batches, _, err := encoder.Finish()
	if err != nil {
		return err
	}
	_, err = log.Commit(ctx, p.Writer, log.Append{Batches: batches})
	return err
}
