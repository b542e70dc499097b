package version

import (
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// A client may present a Position, for example to read its own writes or to resume a subscription. This file checks such a Position against
// this node's log: whether the log has reached it, and whether a restore has removed it from the history.

// confirmTimeout bounds the wait for the leader's confirmation. It is longer than an election takes.
const confirmTimeout = 10 * time.Second

// Reached reports whether the log has reached p. A client may have got p from a member that is ahead of this member, so a replicated log
// first catches up with its leader. Errors: Unavailable while there is no leader.
func Reached(ctx context.Context, l log.Log, p log.Position) (bool, error) {
	if r, ok := l.(log.Replicated); ok && l.End().Less(p) {
		confirmCtx, cancel := context.WithTimeout(ctx, confirmTimeout)
		defer cancel()
		if _, err := r.Confirm(confirmCtx); ctx.Err() != nil {
			return false, context.Cause(ctx)
		} else if err != nil {
			return false, errs.New(errs.Unavailable, "this node is behind position %v and cannot reach a leader: %v", p, err)
		}
	}
	return !l.End().Less(p), nil
}

// RefuseUndone fails for a Position of an earlier epoch that a restore or the reset of a cluster has undone. Such a Position compares as
// less than the log's end, although the log does not contain it. Errors: Invalid.
func RefuseUndone(l log.Log, p log.Position) error {
	if p.Epoch < l.End().Epoch && !l.InHistory(p) {
		return errs.SQL(codes.InvalidParameterValue, "position %v is not in this log's history", p).
			WithDetail("A restore or the reset of a cluster has continued from an earlier position.")
	}
	return nil
}
