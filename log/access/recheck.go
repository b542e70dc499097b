package access

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// ErrRevoked ends a request whose token or session has ended.
var ErrRevoked = errs.SQL(codes.InvalidAuthorizationSpecification, "the request's token or session is no longer valid")

type recheckKey struct{}

// WithRecheck attaches to a request a function that fails once its credential has been revoked or has expired.
func WithRecheck(ctx context.Context, recheck func() error) context.Context {
	return context.WithValue(ctx, recheckKey{}, recheck)
}

// RecheckOf returns the function that WithRecheck has attached, or nil. A long-running request calls it to notice a revocation.
func RecheckOf(ctx context.Context) func() error {
	recheck, _ := ctx.Value(recheckKey{}).(func() error)
	return recheck
}
