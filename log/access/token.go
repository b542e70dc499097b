package access

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

const (
	tokenPrefix = "token/" // token/ID
	// tokenMark begins each token, so that people and scanners of source code know one.
	tokenMark = "mdb_"
	tokenID   = 12 // the length of an id
	maxTokens = 10_000
	// maxAncestors bounds a chain of tokens that have created each other, which each request walks.
	maxAncestors = 8
	// auditUseEvery is how often the use of one token from one address is audited.
	auditUseEvery = time.Hour
)

// Token authenticates a program as a role over HTTP. Its text, mdb_ID_SECRET, is shown once; the log has a hash of it.
type Token struct {
	ID      string    `json:"-"`
	Role    uint32    `json:"role"`
	Hash    []byte    `json:"hash"`
	Made    time.Time `json:"made"`
	Expires time.Time `json:"expires"`
	Comment string    `json:"comment,omitempty"`
	// Parent is the id of the token that has created this one, and with which it ends; "": none has.
	Parent string `json:"parent,omitempty"`
}

// ErrToken is the error for a token that is unknown, expired or revoked.
var ErrToken = errs.SQL(codes.InvalidPassword, "the token is unknown, expired or revoked").
	WithHint("`miracledb token create` creates one.")

// CreateToken creates a token for a role and returns its text, which cannot be retrieved later. Errors: 42704, Invalid, Limit.
func (s *Store) CreateToken(ctx context.Context, role, comment string, lifetime time.Duration) (text string, t Token, err error) {
	return s.DeriveToken(ctx, "", role, comment, lifetime)
}

// DeriveToken is CreateToken for a request that the token with the id parent has authenticated. Errors: also ErrToken.
func (s *Store) DeriveToken(ctx context.Context, parent, role, comment string, lifetime time.Duration) (text string, t Token, err error) {
	if lifetime <= 0 || len(comment) > maxACLField {
		return "", t, errs.New(errs.Invalid, "a token must expire in the future, and its comment must have at most %d bytes", maxACLField)
	}
	now := clock.System{}.Now().UTC().Truncate(time.Second)
	t = Token{ID: strings.ToLower(rand.Text()[:tokenID]), Made: now, Expires: now.Add(lifetime), Comment: comment, Parent: parent}
	text = tokenMark + t.ID + "_" + strings.ToLower(rand.Text())
	hash := sha256.Sum256([]byte(text))
	t.Hash = hash[:]
	err = s.log.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		all := read(p)
		r := all.Role(role)
		if r == nil {
			return nil, noRole(role)
		}
		t.Role = r.OID
		if err := all.inherit(&t); err != nil {
			return nil, err
		}
		set := map[string][]byte{}
		all.removeTokens(set, func(old Token) bool { return !old.holds() || all.RoleByOID(old.Role) == nil })
		if len(all.tokens)-len(set) >= maxTokens {
			return nil, errs.New(errs.Limit, "the limit of %d tokens is reached", maxTokens).WithHint("`miracledb token revoke ID` removes one.")
		}
		value, err := json.Marshal(t)
		set[tokenPrefix+t.ID] = value
		// The token refers to its role by OID. A role without a stored record gets one, which fixes its OID.
		if err == nil && p.Values[rolePrefix+role] == nil {
			err = (&roleRecord{Role: *r.Clone(), PasswordMechanisms: r.mechanisms}).set(set, role)
		}
		return set, err
	})
	return text, t, err
}

// inherit checks that a new token's parent is valid and its chain is not too long, and makes the token expire no later than its parent.
func (s *Snapshot) inherit(t *Token) error {
	if t.Parent == "" {
		return nil
	}
	if _, err := s.TokenRole(t.Parent); err != nil {
		return err
	}
	if until := s.tokens[t.Parent].Expires; until.Before(t.Expires) {
		t.Expires = until
	}
	for id, n := t.Parent, 1; id != ""; id, n = s.tokens[id].Parent, n+1 {
		if n > maxAncestors {
			return errs.New(errs.Limit, "a token descends from at most %d others", maxAncestors).WithHint("Create it with a password.")
		}
	}
	return nil
}

// removeTokens adds to set the removal of the chosen tokens and their descendants.
func (s *Snapshot) removeTokens(set map[string][]byte, chosen func(Token) bool) {
	for id := range s.tokens {
		for t, ok := s.tokens[id]; ok; t, ok = s.tokens[t.Parent] {
			if chosen(t) {
				set[tokenPrefix+id] = nil
			}
		}
	}
}

// RevokeToken removes a token and its descendants. Errors: NotFound.
func (s *Store) RevokeToken(ctx context.Context, id string) error {
	return s.log.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		if p.Values[tokenPrefix+id] == nil {
			return nil, errs.New(errs.NotFound, "there is no token %q", id).WithHint("`miracledb token list` shows them.")
		}
		set := map[string][]byte{tokenPrefix + id: nil}
		read(p).removeTokens(set, func(t Token) bool { return t.ID == id })
		return set, nil
	})
}

// Tokens lists the tokens, the oldest first.
func (s *Snapshot) Tokens() []Token {
	all := make([]Token, 0, len(s.tokens))
	for _, t := range s.tokens {
		all = append(all, t)
	}
	slices.SortFunc(all, func(a, b Token) int { return cmp.Or(a.Made.Compare(b.Made), strings.Compare(a.ID, b.ID)) })
	return all
}

// TokenID returns the part of a token's text that is not secret.
func TokenID(text string) string {
	id, _, _ := strings.Cut(strings.TrimPrefix(text, tokenMark), "_")
	return id
}

// TokenRole returns the role of the token with an id, as long as it and its ancestors are valid. Errors: ErrToken, 28000.
func (s *Snapshot) TokenRole(id string) (*Role, error) {
	for t, ok := s.tokens[id]; ; t, ok = s.tokens[t.Parent] {
		switch role := s.RoleByOID(t.Role); {
		case !ok || role == nil || !t.holds():
			return nil, ErrToken
		case !role.Login:
			return nil, role.MayLogin()
		case t.Parent == "":
			return s.RoleByOID(s.tokens[id].Role), nil
		}
	}
}

// Token authenticates a client by a token's text. A token cannot be guessed, so invalid tokens never lock out a valid token or a password.
// They are limited only to keep them from flooding the audit log. Errors: ErrToken, Limited, 28000.
func (g *Gate) Token(v Visit, text string) (*Role, error) {
	now, id, hash := g.Store.Current(), TokenID(text), sha256.Sum256([]byte(text))
	v.Name = "token"
	why := "unknown or revoked token"
	var err error = ErrToken
	if t := now.tokens[id]; hmac.Equal(hash[:], t.Hash) {
		var role *Role
		if role, err = now.TokenRole(id); err == nil {
			v.Name = role.Name
			if g.uses.first(id + v.origin()) {
				g.audit(v, "token", "used token "+id)
			}
			return role, nil
		}
		why = "token " + id + " has expired, or its role may not log in"
	}
	if wait := g.failures.tokens.Take(v.origin(), failuresOfName); wait > 0 {
		g.limiter.count(Refusals{Listener: v.Listener, By: "failed logins"})
		return nil, limited(0, wait, "too many invalid tokens from %s", v.origin())
	}
	g.Failed(v, errors.New(why))
	return nil, err
}

// uses remembers whose use of a token was audited.
type uses struct {
	mu struct {
		sync.Mutex
		since time.Time
		seen  map[string]bool
	}
}

// first reports whether a key is new in the present period.
func (u *uses) first(key string) bool {
	now := clock.System{}.Now()
	u.mu.Lock()
	defer u.mu.Unlock()
	if now.Sub(u.mu.since) >= auditUseEvery || len(u.mu.seen) >= 10*maxTokens {
		u.mu.since, u.mu.seen = now, map[string]bool{}
	}
	seen := u.mu.seen[key]
	u.mu.seen[key] = true
	return !seen
}

// holds reports whether the token has not expired.
func (t *Token) holds() bool { return clock.System{}.Now().Before(t.Expires) }
