package identity

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
)

// visitor is who a request is of, and how that is known: machine (it comes from here, and needs no password), password, token, session, jwt.
type visitor struct {
	role    *access.Role
	by      string
	visit   access.Visit
	token   string // its id
	session session
	// claims and expires are those of a JWT, and key is the thumbprint of the key that has signed it.
	claims, key string
	expires     time.Time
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
	scheme, rest, _ := strings.Cut(authorization(r), " ")
	switch {
	case strings.EqualFold(scheme, "Basic"):
		name, password, ok := r.BasicAuth()
		if !ok {
			return visitor{}, unknown{errs.SQL(codes.InvalidAuthorizationSpecification, "the Authorization header has no valid user name and password")}
		}
		return d.byPassword(r.Context(), v, name, password)
	case strings.EqualFold(scheme, "Bearer"):
		text := strings.TrimSpace(rest)
		if p := d.o.Provider; p != nil && p.Keys != "" && strings.Contains(text, ".") {
			return d.byProvider(r, v, text)
		}
		role, err := d.o.Gate.Token(v, text)
		return visitor{role: role, by: "token", visit: v, token: access.TokenID(text)}, asUnknown(err)
	case scheme != "":
		return visitor{}, unknown{errs.SQL(codes.InvalidAuthorizationSpecification, "the authorization scheme must be Basic or Bearer")}
	}
	if cookie := d.cookie(r); cookie != "" {
		s, role := d.o.Sessions.find(r.Context(), cookie, d.o.Gate.Store.Current())
		if role == nil || role.Password == nil && !d.needsNoPassword(v, role) {
			return visitor{}, unknown{errs.SQL(codes.InvalidAuthorizationSpecification, "the session is unknown or has ended").WithHint("Sign in again.")}
		}
		return visitor{role: role, by: "session", visit: v, session: s}, nil
	}
	role, open := d.o.Gate.Identify(v)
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

// needsNoPassword reports whether a visitor may be a role without proving it.
func (d *handler) needsNoPassword(v access.Visit, role *access.Role) bool {
	v.Name = role.Name
	_, open := d.o.Gate.Identify(v)
	return open
}

// Subprotocols lists those that the handshake of a WebSocket offers.
func Subprotocols(r *http.Request) []string {
	return strings.Fields(strings.ReplaceAll(strings.Join(r.Header.Values("Sec-WebSocket-Protocol"), " "), ",", " "))
}

// authorization returns a request's credentials. A browser's WebSocket can set no header, so it offers its token as the subprotocol bearer.TOKEN.
func authorization(r *http.Request) string {
	for _, offered := range Subprotocols(r) {
		if token, ok := strings.CutPrefix(offered, "bearer."); ok {
			return "Bearer " + token
		}
	}
	return r.Header.Get("Authorization")
}

// byPassword lets in who knows a user's password, or who needs none.
func (d *handler) byPassword(ctx context.Context, v access.Visit, name, password string) (visitor, error) {
	v.Name = name
	if err := d.o.Gate.RefuseUnknown(v); err != nil {
		return visitor{}, unknown{err}
	}
	if role, open := d.o.Gate.Identify(v); open {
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
