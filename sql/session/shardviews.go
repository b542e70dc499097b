package session

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// In a sharded cluster, each node maintains a view over sharded streams for its own shard only. This file collects the state of such views
// from all shards, for the system catalogs. That state includes faults, which are the rows on which a view's query fails.
//
// Some views merge the partial results of all shards. Those results reach the view through a later commit, which is called the exchange. This
// file also has the waits for that commit.

const (
	// shardStatusTimeout is how long a query of the system catalogs waits for the other shards to report the status of their views.
	shardStatusTimeout = 5 * time.Second
	// statusLag is how far a view may lag before a status query stops waiting for it to catch up, and shows its earlier state instead.
	statusLag = 2 * time.Second
)

// askShards returns the status of the materialized views, combined over all shards. If the shards do not answer, it sets shardsErr and returns nil.
func (e *environment) askShards(request dist.StatusRequest) (all map[delta.RelationID]dist.ViewStatus) {
	if e.shardsErr != nil {
		return nil
	}
	s := e.s
	ctx, cancel := context.WithTimeout(s.statementContext(), shardStatusTimeout)
	defer cancel()
	o := &s.db.o
	request.Patience = statusLag
	// Convene chooses a snapshot at or after the log's end that all shards share, and team asks the shards at that snapshot.
	team, err := o.Shards.Convene(ctx, o.Versions, o.Log.End())
	if err == nil {
		defer team.Release()
		all, err = team.Status(ctx, o.Catalog, request)
	}
	e.shardsErr = err
	return all
}

// addShardStatus extends this node's status of each view in list to the whole cluster. It adds up the failing rows (faults) and late rows of all
// shards, and takes the greatest lag and any failure of a shard.
func (e *environment) addShardStatus(snap *catalog.Snapshot, list []version.Status) {
	ask := sync.OnceValue(func() map[delta.RelationID]dist.ViewStatus { return e.askShards(dist.StatusRequest{}) })
	for i := range list {
		v := &list[i]
		// The shards are asked at most once, and only if a view needs them. ask returns nil if they have not answered.
		if slices.ContainsFunc(snap.WithSources(v.Relation), snap.Sharded) && ask() == nil {
			v.Unavailable = e.shardsErr
		}
		late := int64(0)
		// InShards lists the view itself if each shard stores some of its rows, and the internal views that compute its partial results.
		for _, rel := range snap.InShards(v.Relation) {
			all, known := ask()[rel.ID]
			if !known || v.Broken != nil {
				continue
			}
			if rel == v.Relation { // The total of all shards includes this node's own faults.
				v.Faults = 0
			}
			if v.Relation.Final {
				for _, h := range ivm.FindHolds(all.Times, snap, time.Now(), nil) {
					v.Lateness = append(slices.Clip(v.Lateness), h.Warning)
				}
			}
			late += all.Late
			v.Lag = max(v.Lag, all.Lag)
			v.Faults, v.Late = v.Faults+all.Faults, late
			// A shard reports either failing rows that make the view unreadable (Failure), or the reason why the view has stopped (Broken).
			if err := all.Trouble.Err(snap, v.Relation); err != nil {
				v.Backfilling = false
				if !errors.As(err, &v.Failure) {
					v.Broken = errors.New(all.Trouble.Stopped)
				}
			}
		}
	}
}

// withShardFaults returns the rows on which a view's query fails, from all shards. own are the failing rows that this node has stored for the
// view, and the argument most limits the length of the result.
func (e *environment) withShardFaults(view *catalog.Relation, own []version.Fault, most int) ([]version.Fault, error) {
	relations := e.s.snapshot().InShards(view)
	if relations == nil {
		return own, nil
	}
	all := e.askShards(dist.StatusRequest{View: view.ID, Faults: most})
	if e.shardsErr != nil {
		return nil, errs.SQL(codes.CannotConnectNow, "the faults of materialized view %q are not known: %v", view.Name, e.shardsErr)
	}
	if view.Spread != nil {
		// Each shard stores some of the view's rows (Spread), so the shards' answer already includes this node's own faults.
		own = nil
	}
	for _, rel := range relations {
		own = append(own, all[rel.ID].Listed...)
	}
	return own[:min(len(own), most)], nil
}

// awaitStages waits, after a commit in a sharded cluster, until its new materialized views have received the partial results of all shards.
// Errors are ignored, because the commit stays valid without those results, and a query of such a view then reports the reason.
func (s *Session) awaitStages(ctx context.Context, defined []*catalog.Record, at log.Position) {
	for _, r := range defined {
		if rel, ok := s.db.o.Catalog.Current().ByID(r.ID); ok && rel.Exchanged() && !s.starting {
			filled, err := s.db.o.Shards.AwaitExchange(ctx, s.db.o.Log, s.db.o.Versions, []*catalog.Relation{rel}, at)
			if err != nil {
				return
			}
			s.reader.AdvanceReadPosition(filled)
		}
	}
}

// awaitExchanged waits until the stored rows of the given relations reflect all input that this node knows of. The wait is needed only in a
// sharded cluster, where a view that merges the shards' partial results receives them through a later commit.
func (d *Database) awaitExchanged(ctx context.Context, relations ...*catalog.Relation) error {
	o := &d.o
	// A frozen log, as on a restored shard, never gets that commit.
	if o.Frozen || o.Catalog.Current().ExchangedSources(relations...) == nil {
		return nil
	}
	_, err := o.Shards.AwaitExchange(ctx, o.Log, o.Versions, relations, o.Log.End())
	return err
}
