package dist

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// ViewStatus is the state of a sharded view, or of a part of a view, in all shards together.
type ViewStatus struct {
	Trouble version.Trouble `json:",omitzero"`
	// Faults counts the faults, also those that are set aside. Listed are the first faults of each shard.
	Faults int64           `json:",omitempty"`
	Listed []version.Fault `json:",omitempty"`
	version.Closing
	// Behind says that some shard has described an earlier Position, because the view is slow there. Lag is the largest of those shards' lags.
	Behind bool          `json:",omitempty"`
	Lag    time.Duration `json:",omitempty"`
}

// StatusRequest asks for the state of views. It also asks for a list of at most Faults faults of View, and of each of its parts.
type StatusRequest struct {
	View   delta.RelationID
	Faults int
	// Only has the sorted ids of the views and parts to describe; nil: all.
	Only []delta.RelationID `json:",omitempty"`
	// Patience is the lag beyond which a shard describes a view without waiting for it. With 0, which earlier releases send, it always waits.
	Patience time.Duration `json:",omitempty"`
}

// Unreadable returns why this node's rows of a sharded relation are not those of its shard, apart from the Trouble of a view. Errors: 55000.
func Unreadable(c *catalog.Catalog, snap *catalog.Snapshot, rel *catalog.Relation) error {
	if err := CheckPlacement(snap, rel); err != nil {
		return err
	}
	return c.Incomplete(rel)
}

// CheckPlacement fails if a relation is, or is computed from, a view whose keys may by now be in several shards. Errors: 55000.
func CheckPlacement(snap *catalog.Snapshot, rel *catalog.Relation) error {
	for _, view := range snap.WithSources(rel) {
		if view.Spread != nil && view.Spread.ByKey && !snap.PlacedByKey(view.ID) {
			return errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q relies on the shard key of a stream whose topic has got more partitions", view.Name).
				WithHint("Drop the view and create it again.")
		}
	}
	return nil
}

// Stopped returns why a view does not follow its query, as far as a node knows without asking: on this node, or in the exchange.
func Stopped(v *version.Version, view *catalog.Relation) error {
	if err := v.View(view.ID).Broken; err != nil {
		return err
	}
	if err := CheckPlacement(v.Catalog, view); err != nil {
		return err
	}
	for _, source := range v.Catalog.ExchangedSources(view) {
		if p, _ := version.ProgressOf(v.Catalog, v.Tables, source); p.Trouble.Stopped != "" { // reading the view reports damage
			return errors.New(p.Trouble.Stopped)
		}
	}
	return nil
}

// statusServer answers a StatusRequest for this node. cluster may be nil.
type statusServer struct {
	cluster  *Cluster
	catalog  *catalog.Catalog
	versions *views.Latest[*version.Version]
}

func (n statusServer) stream() Stream { return Stream{Method: "dist.Status", Answer: n.answer} }

func (n statusServer) answer(ctx context.Context, held Version, body []byte, send func([]byte) error) error {
	var request StatusRequest
	if err := json.Unmarshal(body, &request); err != nil {
		return err
	}
	all, began := map[delta.RelationID]ViewStatus{}, time.Now()
	for _, rel := range held.Value.Catalog.WithInternal() {
		_, isNamed := slices.BinarySearch(request.Only, rel.ID)
		isRequested := request.Only == nil || isNamed
		isInShards := rel.Spread != nil || rel.PartOf != 0
		if !isRequested || !isInShards {
			continue
		}
		arrived, err := n.await(ctx, held, rel.ID, request.Patience, began)
		if err != nil {
			return err
		}
		if arrived {
			all[rel.ID], err = n.describe(held.Value, rel, &request)
		} else {
			all[rel.ID], err = n.describeBehind(rel, &request)
		}
		if err != nil {
			return err
		}
	}
	answer, _ := json.Marshal(all) // numbers and texts
	return send(answer)
}

// await reports whether a view arrives in a version before its lag, or the time since the request began, exceeds the patience.
func (n statusServer) await(ctx context.Context, held Version, view delta.RelationID, patience time.Duration, began time.Time) (bool, error) {
	if patience == 0 || held.Has(view) {
		return true, held.Await(ctx, view)
	}
	patient, cancel := context.WithTimeout(ctx, patience-max(n.lag(view), time.Since(began)))
	defer cancel()
	err := held.Await(patient, view)
	if err != nil && patient.Err() != nil && ctx.Err() == nil {
		return false, nil
	}
	return true, err
}

func (n statusServer) lag(view delta.RelationID) time.Duration {
	if n.cluster == nil {
		return 0
	}
	return n.cluster.o.Lag(view)
}

func (n statusServer) describe(v *version.Version, rel *catalog.Relation, request *StatusRequest) (s ViewStatus, err error) {
	s = ViewStatus{Trouble: v.TroubleOf(rel), Closing: v.View(rel.ID).Closing}
	if err := Unreadable(n.catalog, v.Catalog, rel); err != nil {
		s.Trouble = version.Trouble{Stopped: err.Error()}
	}
	s.Faults, err = v.View(rel.ID).Rows().Count(version.FaultsOf(rel.ID))
	if s.Faults > 0 && request.View == cmp.Or(rel.PartOf, rel.ID) {
		s.Listed, err = version.Faults(v.View(rel.ID).Rows(), rel.ID, request.Faults)
	}
	return s, err
}

// describeBehind describes a view as far as it has come.
func (n statusServer) describeBehind(rel *catalog.Relation, request *StatusRequest) (s ViewStatus, err error) {
	version.Inspect(n.versions, rel, func(v *version.Version) {
		if then, existed := v.Catalog.ByID(rel.ID); existed {
			s, err = n.describe(v, then, request)
		}
	})
	s.Behind, s.Lag = true, n.lag(rel.ID)
	return s, err
}

// Status asks all shards for the state of their views. c is this node's catalog.
func (t *Team) Status(ctx context.Context, c *catalog.Catalog, request StatusRequest) (map[delta.RelationID]ViewStatus, error) {
	body, _ := json.Marshal(request) // numbers
	all := map[delta.RelationID]ViewStatus{}
	for shard := range t.Size() {
		var own map[delta.RelationID]ViewStatus
		if err := t.Ask(ctx, shard, statusServer{t.cluster, c, t.versions}.stream(), body, func(answer []byte) error { return json.Unmarshal(answer, &own) }); err != nil {
			return nil, err
		}
		for id, s := range own {
			if rel, ok := t.Version.Catalog.ByID(id); !ok || rel.Spread == nil && shard > 0 { // All shards have the same copy of such a part.
				continue
			}
			sum := all[id]
			if sum.Trouble.Origin == id && s.Trouble.Origin == id {
				sum.Trouble.Count += s.Trouble.Count
			}
			all[id] = ViewStatus{Trouble: cmp.Or(sum.Trouble, s.Trouble), Faults: sum.Faults + s.Faults, Listed: append(sum.Listed, s.Listed...),
				Closing: sum.With(s.Closing), Behind: sum.Behind || s.Behind, Lag: max(sum.Lag, s.Lag)}
		}
	}
	return all, nil
}
