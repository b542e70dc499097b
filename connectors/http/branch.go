package http

import (
	"context"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/backup"
)

// BranchRequest asks for a branch. Without a target it is one of the present.
type BranchRequest struct {
	Data      string `json:"data" doc:"the new data directory: an absolute path on the server's machine" minLength:"1"`
	Timestamp string `json:"to_timestamp,omitempty" doc:"RFC 3339"`
	Offset    string `json:"to_offset,omitempty" example:"orders/0=1234"`
	Point     string `json:"to_point,omitempty" doc:"the name of a restore point"`
}

// Branch is a branch that was made.
type Branch struct {
	Data      string    `json:"data"`
	ClusterID string    `json:"cluster_id"`
	Position  string    `json:"position" doc:"its last append"`
	Time      time.Time `json:"time"`
	Warnings  []string  `json:"warnings,omitempty"`
}

func registerBranch(api huma.API, o Options) {
	type output struct{ Body Branch }
	huma.Register(api, huma.Operation{OperationID: "branch", Method: http.MethodPost, Path: "/v1/branches", Summary: "Make a paused copy of the database in a new data directory"},
		func(ctx context.Context, in *struct{ Body BranchRequest }) (*output, error) {
			if err := o.mayBackUp(ctx); err != nil {
				return nil, err
			}
			var target *backup.Target
			if b := in.Body; b != (BranchRequest{Data: b.Data}) {
				t, err := backup.ParseTargetOrPoint(b.Offset, b.Timestamp, b.Point, false)
				if err != nil {
					return nil, failure(err)
				}
				target = &t
			}
			r, err := o.Branch(ctx, in.Body.Data, target)
			if err != nil {
				return nil, failure(err)
			}
			return &output{Branch{in.Body.Data, r.ClusterID, r.Position.String(), r.Time, r.Warnings}}, nil
		})
}
