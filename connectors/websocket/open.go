package websocket

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/connectors/live"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/session"
)

// runner sends a subscription's batches until it ends, as feed.Subscription.Run does. It must be called, because it frees the subscription.
type runner func(ctx context.Context, send func(...*feed.Batch) error) error

// open opens the one subscription that a URL names. The feed serves it if it needs no state, and the hub otherwise.
func open(r *http.Request, f *feed.Feed, hub *live.Hub, q feed.Request) (runner, error) {
	ctx := r.Context()
	q.Claims = identity.ClaimsOf(ctx)
	if text := r.URL.Query().Get("params"); text != "" && json.Unmarshal([]byte(text), &q.Params) != nil {
		return nil, errs.New(errs.Invalid, "params must be a JSON array")
	}
	if s, err := f.Open(ctx, q); !errors.Is(err, session.ErrNeedsState) {
		return s.Run, err
	}
	text, err := f.QueryOf(q)
	if err != nil {
		return nil, err
	}
	s, err := hub.Open(ctx, live.Request{User: q.User, Claims: q.Claims, Query: text, Params: q.Params, Snapshot: q.Snapshot, From: q.From})
	if err != nil && !live.MustResnapshot(err) {
		return nil, err
	}
	return func(ctx context.Context, send func(...*feed.Batch) error) error {
		if err == nil {
			c := hub.Connect(live.ConnectionOptions{Send: send, Authenticated: q.Authenticated,
				Ended: func(_ string, why error) error { return why }})
			c.Add(s)
			err = c.Run(ctx)
		}
		if live.MustResnapshot(err) {
			return feed.Resnapshot(q.Relation, err, send)
		}
		return err
	}, nil
}

// statusOfCode has the HTTP statuses of errors that a retry does not fix. fault.Status would return statuses that invite a retry, or that
// say "not found".
var statusOfCode = map[codes.Code]int{
	codes.OutOfMemory:                http.StatusRequestEntityTooLarge,
	codes.ConfigurationLimitExceeded: http.StatusTooManyRequests,
	codes.FeatureNotSupported:        http.StatusBadRequest,
}

func refuse(w http.ResponseWriter, q feed.Request, why error) {
	p := fault.New(why)
	if status := statusOfCode[codes.Code(p.Code)]; status != 0 && (q.Query != "" || p.Status != http.StatusNotFound) {
		p.Status, p.Title = status, http.StatusText(status)
	}
	if codes.Code(p.Code) == codes.QueryCanceled || errs.Is(why, errs.Canceled) { // a subscription only reads, so it may be tried again
		p.Status, p.Title = http.StatusServiceUnavailable, http.StatusText(http.StatusServiceUnavailable)
	}
	p.Write(w)
}

// transient reports whether a subscription has ended because of the node's state, and not because of its query.
func transient(why error) bool {
	if e, ok := errors.AsType[*errs.Error](why); ok && (e.State == codes.QueryCanceled || statusOfCode[e.State] != 0) {
		return false
	}
	return errs.Is(why, errs.Unavailable) || errs.Is(why, errs.Canceled)
}
