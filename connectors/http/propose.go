package http

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/sql/ingest"
)

type proposalInput struct {
	Topic string `path:"topic"`
}

type proposalOutput struct{ Body ingest.Proposal }

func registerProposal(api huma.API, o Options) {
	huma.Register(api, huma.Operation{OperationID: "propose-table", Method: http.MethodGet, Path: "/v1/topics/{topic}/proposal",
		Summary: "A CREATE TABLE for a topic", Description: "From its newest records, or from its subjects in the schema registry while it has none. Nothing is created."},
		func(ctx context.Context, in *proposalInput) (*proposalOutput, error) {
			l, t, err := o.readable(ctx, in.Topic)
			if err == nil && t.ID.IsZero() { // undeclared, so nothing has needed its schemas yet
				var ids []int32
				if ids, err = ingest.SampledSchemaIDs(ctx, l, t); err == nil && len(ids) > 0 {
					err = o.LoadSchemas(ctx, ids)
				}
			}
			if err != nil {
				return nil, failure(err)
			}
			p, err := ingest.Propose(ctx, l, o.Schemas, t)
			if err != nil {
				return nil, failure(err)
			}
			return &proposalOutput{p}, nil
		})
}
