package dist

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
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
}

// StatusRequest asks for so many faults of a view and its parts, beside the state of all views.
type StatusRequest struct {
	View   delta.RelationID
	Faults int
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

func statusStream(c *catalog.Catalog) Stream {
	return Stream{Method: "dist.Status", Answer: func(ctx context.Context, held Version, body []byte, send func([]byte) error) (err error) {
		var request StatusRequest
		if err := json.Unmarshal(body, &request); err != nil {
			return err
		}
		v, all := held.Value, map[delta.RelationID]ViewStatus{}
		for _, rel := range v.Catalog.WithInternal() {
			if rel.Spread == nil && rel.PartOf == 0 {
				continue
			}
			if err := held.Await(ctx, rel.ID); err != nil {
				return err
			}
			s := ViewStatus{Trouble: v.TroubleOf(rel), Closing: v.View(rel.ID).Closing}
			if err := Unreadable(c, v.Catalog, rel); err != nil {
				s.Trouble = version.Trouble{Stopped: err.Error()}
			}
			if s.Faults, err = v.View(rel.ID).Rows().Count(version.FaultsOf(rel.ID)); s.Faults > 0 && request.View == cmp.Or(rel.PartOf, rel.ID) {
				s.Listed, err = version.Faults(v.View(rel.ID).Rows(), rel.ID, request.Faults)
			}
			all[rel.ID] = s
			if err != nil {
				return err
			}
		}
		answer, _ := json.Marshal(all) // numbers and texts
		return send(answer)
	}}
}

// Status asks all shards for the state of their views. c is this node's catalog.
func (t *Team) Status(ctx context.Context, c *catalog.Catalog, request StatusRequest) (map[delta.RelationID]ViewStatus, error) {
	body, _ := json.Marshal(request) // numbers
	all := map[delta.RelationID]ViewStatus{}
	for shard := range t.Size() {
		var own map[delta.RelationID]ViewStatus
		if err := t.Ask(ctx, shard, statusStream(c), body, func(answer []byte) error { return json.Unmarshal(answer, &own) }); err != nil {
			return nil, err
		}
		for id, s := range own {
			if rel, ok := t.Version.Catalog.ByID(id); !ok || rel.Spread == nil && shard > 0 { // the first shard speaks for what all have
				continue
			}
			sum := all[id]
			if sum.Trouble.Origin == id && s.Trouble.Origin == id {
				sum.Trouble.Count += s.Trouble.Count
			}
			all[id] = ViewStatus{cmp.Or(sum.Trouble, s.Trouble), sum.Faults + s.Faults, append(sum.Listed, s.Listed...), sum.With(s.Closing)}
		}
	}
	return all, nil
}
