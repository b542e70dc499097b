package sql

import (
	"errors"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// ErrNeedsLeader is wrapped by the error of a request that a follower has refused before the request had any effect.
var ErrNeedsLeader = errors.New("this request needs the leader")

// NeedsLeader returns an error that wraps ErrNeedsLeader. address is the leader's address for the client's protocol, or "" if it is not
// known.
func NeedsLeader(state codes.Code, message, address string) *errs.Error {
	e := errs.New(errs.Invalid, "%w", ErrNeedsLeader)
	e.State, e.Message, e.Detail = state, message, "This node is a follower."
	if address == "" {
		return e.WithHint("Connect to the leader. This node does not know its address now.")
	}
	return e.WithHint("Connect to the leader at %s.", address)
}
