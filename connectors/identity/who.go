package identity

import (
	"context"
	"net/http"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
)

// visitor is who a request is of, and how that is known: machine (it comes from here, and needs no password), password, token, session.
type visitor struct {
	role  *access.Role
	by    string
	visit access.Visit
	token string // its id
}

type visitorKey struct{}

func withVisitor(ctx context.Context, v visitor) context.Context {
	return context.WithValue(ctx, visitorKey{}, v)
}

func visitorOf(r *http.Request) visitor {
	v, _ := r.Context().Value(visitorKey{}).(visitor)
	return v
}

// who finds out whose request it is. What is wrong is refused, from this machine too; who says nothing may be the first role. Errors: unknown,
// Limited, Denied.
func (d *handler) who(r *http.Request, v access.Visit) (visitor, error) {
	scheme, rest, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	switch {
	case strings.EqualFold(scheme, "Basic"):
		name, password, ok := r.BasicAuth()
		if !ok {
			return visitor{}, unknown{errs.SQL(codes.InvalidAuthorizationSpecification, "the Authorization header has no valid user name and password")}
		}
		return d.byPassword(r.Context(), v, name, password)
	case strings.EqualFold(scheme, "Bearer"):
		text := strings.TrimSpace(rest)
		role, err := d.o.Gate.Token(v, text)
		return visitor{role, "token", v, access.TokenID(text)}, asUnknown(err)
	case scheme != "":
		return visitor{}, unknown{errs.SQL(codes.InvalidAuthorizationSpecification, "the authorization scheme must be Basic or Bearer")}
	}
	if role, ok := d.sessions.find(d.cookie(r), d.o.Gate.Store.Current()); ok {
		return visitor{role: role, by: "session", visit: v}, nil
	}
	role, open := d.o.Gate.Who(v)
	switch {
	case open:
		return visitor{role: role, by: "machine", visit: v}, asUnknown(role.MayLogin())
	case d.o.Gate.Closed(v) != nil:
		err := d.o.Gate.Closed(v)
		d.o.Gate.Failed(v, err)
		return visitor{}, err
	}
	return visitor{}, unknown{errs.SQL(codes.InvalidAuthorizationSpecification, "a user name and password are required").
		WithHint("Use curl -u USER, or Authorization: Bearer TOKEN. `miracledb user create` and `miracledb token create` create them.")}
}

// byPassword lets in who knows a user's password, or who needs none.
func (d *handler) byPassword(ctx context.Context, v access.Visit, name, password string) (visitor, error) {
	v.Name = name
	if role, open := d.o.Gate.Who(v); open {
		return visitor{role: role, by: "machine", visit: v}, asUnknown(role.MayLogin())
	}
	role, _, err := d.o.Gate.Password(ctx, v, password)
	return visitor{role: role, by: "password", visit: v}, asUnknown(access.Wrong(name, err))
}

// asUnknown marks errors of identity, so that the answer asks for another one: all but limits.
func asUnknown(err error) error {
	if _, limited := access.WaitOf(err); err == nil || limited {
		return err
	}
	return unknown{err}
}
