package identity

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	josejson "github.com/go-jose/go-jose/v4/json"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
)

const (
	// A key set is read again after keysLast, or for a token that no known key has signed, but not within keysPause of the last try.
	keysLast  = 5 * time.Minute
	keysPause = 5 * time.Second
	// keysWithin and maxKeySet bound the reading.
	keysWithin = 5 * time.Second
	maxKeySet  = 1 << 20
	// clockSkew is how far the provider's clock may be ahead. Expiry has no such allowance.
	clockSkew = time.Minute
)

// algorithms leaves out HMAC: a key set is public.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}

// JWT names the identity provider whose tokens are accepted. The zero value accepts none.
type JWT struct {
	// Keys is the file or URL of the provider's key set (RFC 7517).
	Keys string
	// Issuer and Audience must be a token's iss and among its aud.
	Issuer, Audience string
	// Roles are the roles that a token's claim "role" may name. A token without that claim gets the first.
	Roles []string
}

func (o JWT) remote() bool { return strings.Contains(o.Keys, "://") }

// Validate checks the options, and reads a key set that is a file. Errors: Invalid.
func (o JWT) Validate(ctx context.Context) error {
	given := []bool{o.Keys != "", o.Issuer != "", o.Audience != "", len(o.Roles) > 0}
	switch {
	case !slices.Contains(given, true):
		return nil
	case slices.Contains(given, false):
		return errs.New(errs.Invalid, "--jwt-keys, --jwt-issuer, --jwt-audience and --jwt-roles must be given together")
	case !o.remote():
		if _, err := o.readKeys(ctx); err != nil {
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

func (o JWT) openKeys(ctx context.Context) (io.ReadCloser, error) {
	if !o.remote() {
		return os.Open(o.Keys)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, o.Keys, nil)
	if err != nil {
		return nil, err
	}
	r.Close = true
	answer, err := http.DefaultTransport.RoundTrip(r) // a redirect could leave TLS
	if err != nil {
		return nil, err
	} else if answer.StatusCode != http.StatusOK {
		return nil, errors.Join(fmt.Errorf("the provider answered %s", answer.Status), answer.Body.Close())
	}
	return answer.Body, nil
}

// readKeys returns the signing keys of the set. It skips keys of unknown kinds (RFC 7517, section 5).
func (o JWT) readKeys(ctx context.Context) (keys []jose.JSONWebKey, _ error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), keysWithin)
	defer cancel()
	from, err := o.openKeys(ctx)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	var set struct{ Keys []json.RawMessage }
	if err := json.NewDecoder(io.LimitReader(from, maxKeySet)).Decode(&set); err != nil {
		return nil, fmt.Errorf("invalid key set: %w", err)
	}
	for _, text := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(text) == nil && key.IsPublic() && key.Use != "enc" {
			keys = append(keys, key)
		}
	}
	if keys == nil {
		return nil, errors.New("the key set has no public signing key")
	}
	return keys, nil
}

// Provider verifies the tokens of an identity provider. It keeps the last key set while the provider cannot be reached.
type Provider struct {
	JWT
	reading sync.Mutex
	last    atomic.Pointer[keySet]
}

type keySet struct {
	keys  []jose.JSONWebKey
	tried time.Time
	err   error
}

// keys returns a key set whose reading was tried within some time.
func (p *Provider) keys(ctx context.Context, within time.Duration) *keySet {
	last := p.last.Load()
	if last != nil && time.Since(last.tried) < within {
		return last
	}
	p.reading.Lock()
	defer p.reading.Unlock()
	if p.last.Load() == last {
		keys, err := p.readKeys(ctx)
		if err != nil && last != nil {
			keys = last.keys
		}
		p.last.Store(&keySet{keys, time.Now(), err})
	}
	return p.last.Load()
}

func invalidToken(format string, args ...any) error {
	return unknown{errs.SQL(codes.InvalidAuthorizationSpecification, "invalid token: "+format, args...)}
}

// payload returns the claims of a token that the provider has signed.
func (p *Provider) payload(ctx context.Context, text string) ([]byte, error) {
	signed, err := jose.ParseSignedCompact(text, algorithms)
	if err != nil {
		return nil, invalidToken("it is not a JWT with a public-key signature")
	}
	var set *keySet
	for _, within := range []time.Duration{keysLast, keysPause} {
		set = p.keys(ctx, within)
		for _, key := range set.keys {
			if id := signed.Signatures[0].Header.KeyID; id != "" && id != key.KeyID {
				continue
			}
			if claims, err := signed.Verify(key); err == nil {
				return claims, nil
			}
		}
	}
	if set.keys == nil {
		return nil, errs.New(errs.Unavailable, "the keys of the identity provider cannot be read: %v", set.err)
	}
	return nil, invalidToken("no key of the identity provider has signed it")
}

// verify returns the visitor that a token stands for.
func (p *Provider) verify(ctx context.Context, text string, users *access.Snapshot) (visitor, error) {
	payload, err := p.payload(ctx, text)
	if err != nil {
		return visitor{}, err
	}
	var claims struct {
		jwt.Claims
		Role string `json:"role"`
	}
	if err := josejson.Unmarshal(payload, &claims); err != nil { // unlike encoding/json it tells "role" from "Role"
		return visitor{}, invalidToken("role, iss and sub must be strings, and exp, nbf and iat numbers")
	}
	if !time.Now().Before(claims.Expiry.Time()) {
		return visitor{}, invalidToken("it has expired, or has no exp")
	}
	if err := claims.ValidateWithLeeway(jwt.Expected{Issuer: p.Issuer, AnyAudience: jwt.Audience{p.Audience}}, clockSkew); err != nil {
		return visitor{}, invalidToken("%s", strings.TrimPrefix(err.Error(), "go-jose/go-jose/jwt: "))
	}
	name := cmp.Or(claims.Role, p.Roles[0])
	role := users.Role(name)
	switch {
	case !slices.Contains(p.Roles, name):
		return visitor{}, invalidToken("its role %.70q is not in --jwt-roles", name)
	case !takesClaims(role):
		return visitor{}, invalidToken("its role %q must exist, have LOGIN, and not be a superuser", name)
	}
	return visitor{role: role, by: "jwt", claims: string(payload), expires: claims.Expiry.Time()}, nil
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
