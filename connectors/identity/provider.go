package identity

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	josejson "github.com/go-jose/go-jose/v4/json"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
)

// clockSkew is how far the provider's clock may be ahead. Expiry has no such allowance.
const clockSkew = time.Minute

// algorithms leaves out HMAC: a key set is public.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512,
	jose.EdDSA, edDSAByCurve}

// JWT names the identity provider whose tokens are accepted. The zero value accepts none.
type JWT struct {
	// Keys is the file or URL of the provider's key set (RFC 7517).
	Keys string
	// Issuer must be a token's iss. Audience must be among its aud or, if it has none, be its client_id.
	Issuer, Audience string
	// Roles are the roles that a token's role claim may name. A token without that claim gets the first, and one that names several the last of them.
	Roles []string
	// RoleClaim is the name of that claim, with dots between the names of nested claims. "" means "role".
	RoleClaim string
}

func (o JWT) remote() bool { return strings.Contains(o.Keys, "://") }

// Validate checks the options, and reads a key set that is a file. Errors: Invalid.
func (o JWT) Validate(ctx context.Context) error {
	given := []bool{o.Keys != "", o.Issuer != "", o.Audience != "", len(o.Roles) > 0}
	switch {
	case !slices.Contains(given, true) && cmp.Or(o.RoleClaim, defaultRoleClaim) == defaultRoleClaim:
		return nil
	case slices.Contains(given, false):
		return errs.New(errs.Invalid, "--jwt-keys, --jwt-issuer, --jwt-audience and --jwt-roles must be given together")
	case !o.remote():
		set, err := o.readKeys(ctx)
		if err == nil && len(set.keys) == 0 {
			err = set.fault()
		}
		if err != nil {
			return errs.New(errs.Invalid, "--jwt-keys: %w", err)
		}
		return nil
	}
	u, err := url.Parse(o.Keys)
	if err != nil || u.Scheme != "https" && (u.Scheme != "http" || u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback()) {
		return errs.New(errs.Invalid, "--jwt-keys must be a file, an https URL, or an http URL of this machine")
	}
	return nil
}

func invalidToken(format string, args ...any) error {
	return unknown{errs.SQL(codes.InvalidAuthorizationSpecification, "invalid token: "+format, args...)}
}

// uncheckable is why a token can be neither accepted nor called invalid, so that its client tries again.
func uncheckable(reason any) error {
	return errs.New(errs.Unavailable, "the token cannot be checked with the keys of the identity provider: %v", reason)
}

// payload returns the claims of a token that the provider has signed, and the key.
func (p *Provider) payload(ctx context.Context, text string) ([]byte, *signingKey, error) {
	arrived := time.Now()
	token, err := jose.ParseSignedCompact(text, algorithms)
	if err != nil {
		return nil, nil, invalidToken("it is not a JWT with a public-key signature")
	}
	header := token.Signatures[0].Header
	if typ := header.ExtraHeaders[jose.HeaderType]; !signsIn(typ) {
		return nil, nil, invalidToken("its typ %.70q is not that of an access token or an ID token", fmt.Sprint(typ))
	}
	var claims []byte
	var key *signingKey
	r := p.awaitReading(ctx, func(r *reading) bool {
		claims, key = r.valid().verify(token)
		// The key may be newer than any reading that began before the token arrived.
		return key != nil || r.began.After(arrived)
	})
	if r == nil {
		return nil, nil, uncheckable("the provider does not answer")
	}
	if key != nil {
		return claims, key, nil
	}
	if r.err != nil || len(r.set.keys) == 0 {
		return nil, nil, uncheckable(r.fault())
	}
	if i := slices.IndexFunc(r.set.unusable, func(k unusableKey) bool { return k.id == header.KeyID }); i >= 0 {
		return nil, nil, uncheckable(r.set.unusable[i])
	}
	return nil, nil, invalidToken("no key of the identity provider has signed it with %s", header.Algorithm)
}

// verify returns the visitor that a token stands for.
func (p *Provider) verify(ctx context.Context, text string, users *access.Snapshot) (visitor, error) {
	payload, key, err := p.payload(ctx, text)
	if err != nil {
		return visitor{}, err
	}
	var registered jwt.Claims
	var all map[string]any
	if josejson.Unmarshal(payload, &registered) != nil || json.Unmarshal(payload, &all) != nil { // unlike encoding/json, josejson tells "sub" from "Sub"
		return visitor{}, invalidToken("iss and sub must be strings, and exp, nbf and iat numbers")
	}
	if !time.Now().Before(registered.Expiry.Time()) {
		return visitor{}, invalidToken("it has expired, or has no exp")
	}
	// Cognito's access tokens have no aud. A token that has one is meant for that audience, whichever client has asked for it.
	if client, ok := all["client_id"].(string); ok && len(registered.Audience) == 0 {
		registered.Audience = jwt.Audience{client}
	}
	if err := registered.ValidateWithLeeway(jwt.Expected{Issuer: p.Issuer, AnyAudience: jwt.Audience{p.Audience}}, clockSkew); err != nil {
		return visitor{}, invalidToken("%s", strings.TrimPrefix(err.Error(), "go-jose/go-jose/jwt: "))
	}
	if findClaim(all, logoutEvent) != nil {
		return visitor{}, invalidToken("it is a logout token")
	}
	name, err := p.chooseRole(findClaim(all, cmp.Or(p.RoleClaim, defaultRoleClaim)))
	if err != nil {
		return visitor{}, err
	}
	role := users.Role(name)
	if !takesClaims(role) {
		return visitor{}, invalidToken("its role %q must exist, have LOGIN, and not be a superuser", name)
	}
	return visitor{role: role, by: "jwt", claims: string(payload), expires: registered.Expiry.Time(), key: key.thumbprint}, nil
}

func takesClaims(r *access.Role) bool { return r != nil && r.Login && !r.Superuser }

// routesWithClaims are open to the users of an identity provider. The other routes keep things by role, such as tokens and saved queries,
// and these users share a role.
var routesWithClaims = []string{"/v1/query", "/v1/subscribe", "/v1/append", "/v1/export", "/v1/me"}

func (d *handler) byProvider(r *http.Request, v access.Visit, text string) (visitor, error) {
	who, err := d.o.Provider.verify(r.Context(), text, d.o.Gate.Store.Current())
	if errors.As(err, new(unknown)) {
		_, _ = d.o.Gate.Token(v, "") // the gate audits an invalid token; the answer stays 401, on which clients renew their token
	} else if err == nil && !slices.Contains(routesWithClaims, r.URL.Path) {
		err = errs.New(errs.Denied, "a token of the identity provider is valid only for %s", strings.Join(routesWithClaims, ", "))
	}
	who.visit = v
	return who, err
}

// ClaimsOf returns the claims of a request's JWT as JSON; "" if it has none.
func ClaimsOf(ctx context.Context) string {
	v, _ := ctx.Value(visitorKey{}).(visitor)
	return v.claims
}
