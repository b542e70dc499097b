package http

import (
	"context"
	"net/http"
	"sync"

	"github.com/danielgtaylor/huma/v2"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// running are the queries that their clients have given an id, so that another request can cancel them.
type running struct {
	mu struct {
		sync.Mutex
		queries map[runningKey]context.CancelCauseFunc
	}
}

type runningKey struct{ user, id string }

// begin returns the context of a query; end must be called. Without an id nobody can cancel it but its client, by going away.
func (r *running) begin(ctx context.Context, id string) (_ context.Context, end func(), err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	if id == "" {
		return ctx, func() { cancel(nil) }, nil
	}
	key := runningKey{ownerKey(ctx), id}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.queries[key] != nil {
		cancel(nil)
		return nil, nil, errs.New(errs.Exists, "a query with the id %q is running", id)
	}
	if r.mu.queries == nil {
		r.mu.queries = map[runningKey]context.CancelCauseFunc{}
	}
	r.mu.queries[key] = cancel
	return ctx, func() {
		r.mu.Lock()
		delete(r.mu.queries, key)
		r.mu.Unlock()
		cancel(nil)
	}, nil
}

func (r *running) cancel(key runningKey) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	cancel := r.mu.queries[key]
	if cancel == nil {
		return errs.New(errs.NotFound, "no query with the id %q is running", key.id)
	}
	cancel(errs.SQL(codes.QueryCanceled, "canceling statement due to user request"))
	return nil
}

type cancelInput struct {
	ID string `path:"id" doc:"the id given with the query" maxLength:"200"`
}

func registerCancel(api huma.API, r *running) {
	huma.Register(api, huma.Operation{OperationID: "cancel-query", Method: http.MethodDelete, Path: "/v1/query/{id}",
		Summary: "Cancel a running query", Description: "It ends with SQLSTATE 57014. 404: it is not running, or is another user's.",
		DefaultStatus: http.StatusNoContent},
		func(ctx context.Context, in *cancelInput) (*struct{}, error) {
			if err := r.cancel(runningKey{ownerKey(ctx), in.ID}); err != nil {
				return nil, failure(err)
			}
			return nil, nil
		})
}
