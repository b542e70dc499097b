package http

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// Cluster is what an operator can ask of any member of a cluster.
type Cluster interface {
	Status(context.Context) (ClusterStatus, error)
	// Transfer returns when a member leads; with 0, any other one than now.
	Transfer(ctx context.Context, to uint64) error
	Remove(ctx context.Context, id uint64) error
	Check(context.Context) (ClusterCheck, error)
}

// ClusterStatus is a cluster as one member knows it.
type ClusterStatus struct {
	Leader   uint64          `json:"leader" doc:"the leader's id; 0 if this member knows none"`
	Term     uint64          `json:"term"`
	Self     uint64          `json:"self" doc:"the id of the member that answers"`
	Members  []ClusterMember `json:"members"`
	Warnings []Alarm         `json:"warnings" doc:"problems that need an operator"`
}

// ClusterMember is a member as of its last report.
type ClusterMember struct {
	ID           uint64        `json:"id"`
	Role         string        `json:"role" enum:"leader,follower,learner,joining" doc:"a learner has no vote; a joining member has not started yet, or in a sharded cluster has not caught up"`
	Reachable    bool          `json:"reachable"`
	Addresses    log.Addresses `json:"addresses"`
	Position     string        `json:"position" doc:"what its tables have applied; empty: not known"`
	Age          *float64      `json:"age" doc:"seconds since its tables last had every commit; null: not known"`
	Lag          *float64      `json:"lag" doc:"age in seconds of the oldest commit that its tables lack; null if unknown"`
	Version      string        `json:"version"`
	Level        int           `json:"level,omitempty" doc:"the newest kind of entries and definitions that its release reads"`
	Shard        string        `json:"shard" doc:"its part of each sharded stream; 1/1: everything"`
	StoppedViews []string      `json:"stopped_views,omitempty"`
}

// UpgradeEndsWithout returns the warning for the removal of the last member with the oldest release. ends is false for any other member.
func (s ClusterStatus) UpgradeEndsWithout(id uint64) (warning Alarm, ends bool) {
	i := slices.IndexFunc(s.Members, func(m ClusterMember) bool { return m.ID == id })
	if i < 0 || len(s.Members) == 1 || s.Members[i].Level == 0 {
		return Alarm{}, false
	}
	last := s.Members[i]
	if slices.ContainsFunc(s.Members, func(m ClusterMember) bool { return m.ID != id && m.Level <= last.Level }) {
		return Alarm{}, false
	}
	return Alarm{Severity: "warning", Message: fmt.Sprintf("the removal of member %d ends the upgrade: no member can run its release, %s, afterwards", id, last.Version),
		Hint: "To keep the way back, let a node with that release join before the removal."}, true
}

// ClusterCheck is the comparison of all relations between the members, at one position.
type ClusterCheck struct {
	Position    string              `json:"position"`
	Equal       bool                `json:"equal" doc:"every member was compared, and nothing differs"`
	Relations   int                 `json:"relations"`
	Compared    []uint64            `json:"compared" doc:"the ids of the members that were compared"`
	Skipped     []SkippedMember     `json:"skipped"`
	Differences []ClusterDifference `json:"differences"`
}

// SkippedMember is a member that could not be compared.
type SkippedMember struct {
	ID     uint64 `json:"id"`
	Reason string `json:"reason"`
}

// ClusterDifference is a relation that is not the same on all members.
type ClusterDifference struct {
	Relation string         `json:"relation"`
	Members  []MemberDigest `json:"members"`
}

// MemberDigest is a relation on one member.
type MemberDigest struct {
	ID      uint64 `json:"id"`
	Rows    int64  `json:"rows"`
	Hash    string `json:"hash" doc:"empty: the relation is missing or stopped there"`
	Faults  int64  `json:"faults,omitempty" doc:"the rows on which a view fails"`
	Stopped string `json:"stopped,omitempty" doc:"why a view has stopped"`
}

// mayOperate checks the caller before it says whether there is a cluster.
func (o *Options) mayOperate(ctx context.Context, changes bool) error {
	switch v, err := o.viewer(ctx); {
	case err != nil:
		return err
	case changes && !v.Superuser():
		return errs.New(errs.Denied, "permission denied: only a superuser may change or check the cluster")
	case !v.Monitors():
		return errs.New(errs.Denied, "permission denied: the cluster's status is for superusers and members of pg_monitor")
	case o.Cluster == nil:
		return errs.New(errs.NotFound, "this server is not a member of a cluster").WithHint("Start it with --cluster HOST:PORT.")
	}
	return nil
}

func registerCluster(api huma.API, o Options) {
	type status struct{ Body ClusterStatus }
	// answer carries out a change, if there is one, and returns the status after it.
	answer := func(ctx context.Context, change func(context.Context) error) (s *status, err error) {
		if err = o.mayOperate(ctx, change != nil); err == nil && change != nil {
			// The change may end this node's term, and with it the request's context. It has a time limit of its own.
			err = change(context.WithoutCancel(ctx))
		}
		s = new(status)
		if err == nil {
			s.Body, err = o.Cluster.Status(ctx)
		}
		if err != nil {
			return nil, failure(err)
		}
		return s, nil
	}
	huma.Register(api, huma.Operation{OperationID: "cluster-status", Method: http.MethodGet, Path: "/v1/cluster", Summary: "List the cluster's members, its leader and their lag",
		Description: "Any member answers from what the others have reported, also without a leader."},
		func(ctx context.Context, _ *struct{}) (*status, error) { return answer(ctx, nil) })
	type transfer struct {
		Body *struct {
			To uint64 `json:"to,omitempty" doc:"the id of the new leader; without it, the voter that lags least"`
		}
	}
	huma.Register(api, huma.Operation{OperationID: "cluster-transfer", Method: http.MethodPost, Path: "/v1/cluster/transfer", Summary: "Hand leadership to another member"},
		func(ctx context.Context, in *transfer) (*status, error) {
			var to uint64
			if in.Body != nil {
				to = in.Body.To
			}
			return answer(ctx, func(ctx context.Context) error { return o.Cluster.Transfer(ctx, to) })
		})
	type member struct {
		ID uint64 `path:"id" minimum:"1"`
	}
	huma.Register(api, huma.Operation{OperationID: "cluster-remove", Method: http.MethodDelete, Path: "/v1/cluster/members/{id}", Summary: "Remove a member permanently"},
		func(ctx context.Context, in *member) (*status, error) {
			var before ClusterStatus
			after, err := answer(ctx, func(ctx context.Context) error {
				before, _ = o.Cluster.Status(ctx) // the removal reports the same error
				return o.Cluster.Remove(ctx, in.ID)
			})
			if warning, ends := before.UpgradeEndsWithout(in.ID); ends && err == nil {
				after.Body.Warnings = append(after.Body.Warnings, warning)
			}
			return after, err
		})
	type check struct{ Body ClusterCheck }
	huma.Register(api, huma.Operation{OperationID: "cluster-check", Method: http.MethodPost, Path: "/v1/cluster/check", Summary: "Compare all relations between the members",
		Description: "Each member reads all its rows at one position. Writes continue meanwhile."},
		func(ctx context.Context, _ *struct{}) (c *check, err error) {
			if c, err = new(check), o.mayOperate(ctx, true); err == nil {
				c.Body, err = o.Cluster.Check(ctx)
			}
			if err != nil {
				return nil, failure(err)
			}
			return c, nil
		})
}
