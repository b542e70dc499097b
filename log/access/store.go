package access

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// The prefix of a property's name says what it stores. docs/internals/format/properties.md describes the values.
const (
	scramPrefix = "scram/" // scram/MECHANISM/USER
	rolePrefix  = "role/"  // role/NAME
	// secretName is the property from which salts of users that do not exist are made.
	secretName = "secret"
)

// passing is this process's random secret, which is used while the log has none. Setting a password stores it.
var passing = []byte(rand.Text())

// Store reads and changes the roles, credentials, tokens, ACLs and quotas that are stored in a log's Properties.
type Store struct {
	log Log

	mu struct {
		sync.Mutex
		of      *log.Properties
		current *Snapshot
	}
}

// Log is what a Store needs of a log.Log.
type Log interface {
	log.PropertyStore
	End() log.Position
}

// NewStore makes a Store.
func NewStore(l Log) *Store { return &Store{log: l} }

// Snapshot is the decoded form of one version of the Properties. It never changes.
type Snapshot struct {
	users map[string]map[Mechanism]Credential
	roles roles
	// passwords is set if any role has a password that is valid for every protocol.
	passwords bool
	secret    []byte
	tokens    map[string]Token
	acls      acls
	quotas    map[QuotaEntity]map[string]float64
}

// Current returns the newest durable Snapshot. Unreadable values count as absent, so they authenticate nobody.
func (s *Store) Current() *Snapshot {
	p := s.log.Properties()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.of != p {
		s.mu.of, s.mu.current = p, read(p)
	}
	return s.mu.current
}

func read(p *log.Properties) *Snapshot {
	s := &Snapshot{
		secret: passing,
		tokens: map[string]Token{},
		users:  map[string]map[Mechanism]Credential{},
		acls:   acls{map[Target][]ACL{}, map[Resource][]int{}},
		quotas: map[QuotaEntity]map[string]float64{},
	}
	if secret := p.Values[secretName]; secret != nil {
		s.secret = secret
	}
	records := map[string]*roleRecord{}
	for name, value := range p.Values {
		if rest, ok := strings.CutPrefix(name, scramPrefix); ok {
			mechanism, user, _ := strings.Cut(rest, "/")
			var c Credential
			if json.Unmarshal(value, &c) == nil {
				s.user(user)[Mechanism(mechanism)] = c
			}
		} else if role, ok := strings.CutPrefix(name, rolePrefix); ok {
			var r roleRecord
			if json.Unmarshal(value, &r) == nil {
				records[role] = &r
			}
		} else if id, ok := strings.CutPrefix(name, tokenPrefix); ok {
			t := Token{ID: id}
			if json.Unmarshal(value, &t) == nil {
				s.tokens[id] = t
			}
		} else if strings.HasPrefix(name, aclPrefix) {
			s.acls.read(name, value)
		} else if strings.HasPrefix(name, quotaPrefix) {
			readQuotas(s.quotas, name, value)
		}
	}
	s.complete(records)
	return s
}

func (s *Snapshot) user(name string) map[Mechanism]Credential {
	u := s.users[name]
	if u == nil {
		u = map[Mechanism]Credential{}
		s.users[name] = u
	}
	return u
}

// HasUsers reports whether there is any user.
func (s *Snapshot) HasUsers() bool { return len(s.users) > 0 }

// Users lists the users, by name.
func (s *Snapshot) Users() []string { return slices.Sorted(maps.Keys(s.users)) }

// Credentials are those of a user, none when there is no such user.
func (s *Snapshot) Credentials(user string) map[Mechanism]Credential { return s.users[user] }

// CredentialChange sets a user's credential for a mechanism, or removes it.
type CredentialChange struct {
	User       string
	Mechanism  Mechanism
	Credential *Credential // nil: removed
}

// ErrNoCredential: there is nothing to remove.
var ErrNoCredential = errs.New(errs.NotFound, "there is no such credential")

// AlterCredentials applies each change independently. faults has an error for each change that was refused (ErrNoCredential, Invalid), and
// err is set if the whole call has failed.
//
// The credentials that one call sets become their user's password in every protocol. An older credential of another mechanism stays valid
// only for Kafka's SCRAM. A user gets LOGIN with its first credential. With its last credential it loses its tokens and LOGIN, because
// without a password it could log in from loopback.
func (s *Store) AlterCredentials(ctx context.Context, changes []CredentialChange) (faults []error, err error) {
	end := s.log.End()
	err = s.log.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		set, renewed := map[string][]byte{}, map[string]bool{}
		faults = make([]error, len(changes))
		for i, c := range changes {
			one := map[string][]byte{}
			if faults[i] = read(p.With(set)).alterCredential(one, c, renewed[c.User], end); faults[i] == nil {
				maps.Copy(set, one)
				renewed[c.User] = renewed[c.User] || c.Credential != nil
			}
		}
		return set, nil
	})
	return faults, err
}

// alterCredential adds a change to set. renewed says that the same call has set a credential of the user before. end is the end of the log.
func (s *Snapshot) alterCredential(set map[string][]byte, c CredentialChange, renewed bool, end log.Position) error {
	if err := checkUser(c.User); err != nil {
		return err
	}
	_, had := s.users[c.User][c.Mechanism]
	if c.Credential == nil && !had {
		return errs.New(errs.NotFound, "%w: %s of %s", ErrNoCredential, c.Mechanism, c.User)
	}
	name := scramPrefix + string(c.Mechanism) + "/" + c.User
	set[name] = nil
	old := s.Role(c.User)
	if old == nil {
		if c.User == "public" || c.User == "none" || strings.HasPrefix(c.User, "pg_") {
			return errs.New(errs.Invalid, "role name %q is reserved", c.User)
		}
		old = NewRole(c.User)
		old.OID, old.Since = s.roles.newOID(), end
		old.Key = newStorageKey(old.Name, old.OID)
	}
	r := roleRecord{Role: *old.Clone(), PasswordMechanisms: old.mechanisms}
	// others are the mechanisms of the user's newest password that this change does not touch.
	others := slices.DeleteFunc(slices.Clone(r.PasswordMechanisms), func(m Mechanism) bool { return m == c.Mechanism })
	ofUser := func(t Token) bool { return t.Role == r.OID }
	switch {
	case c.Credential != nil:
		set[secretName] = s.secret
		value, err := json.Marshal(c.Credential)
		if err != nil {
			return errs.New(errs.Internal, "credential: %w", err)
		}
		if !r.Login && len(s.users[c.User]) == 0 {
			s.removeTokens(set, ofUser) // An earlier release left the tokens of a deleted user behind.
		}
		if !renewed {
			others = nil
		}
		// Replacing a password keeps NOLOGIN, except for the bootstrap role, through which an operator recovers from a lost password.
		r.Login = r.Login || len(s.users[c.User]) == 0 || r.OID == BootstrapOID
		set[name], r.PasswordMechanisms = value, append(others, c.Mechanism)
		if r.expired() {
			r.ValidUntil = nil // The expiry belonged to the old password.
		}
	case len(s.users[c.User]) == 1: // The user's last credential is removed.
		r.PasswordMechanisms, r.Login = nil, r.Login && r.OID == BootstrapOID
		r.Deletions++
		s.removeTokens(set, ofUser)
	case len(others) > 0:
		r.PasswordMechanisms = others
	}
	return r.set(set, c.User)
}

// AddACLs adds ACLs that have passed Check, all of them or none.
func (s *Store) AddACLs(ctx context.Context, list []ACL) error {
	byTarget := map[Target][]ACL{}
	for _, a := range list {
		byTarget[a.Target] = append(byTarget[a.Target], a)
	}
	return s.log.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		set := map[string][]byte{}
		for t, more := range byTarget {
			value, err := changeACLs(p, t, func(*ACL) bool { return true }, more...)
			if err != nil {
				return nil, err
			}
			set[t.property()] = value
		}
		return set, nil
	})
}

// DeleteACLs removes the ACLs that match any of the filters, and returns the matches of each filter.
func (s *Store) DeleteACLs(ctx context.Context, filters []Filter) (gone [][]ACL, err error) {
	err = s.log.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		all := read(p)
		set, touched := map[string][]byte{}, map[Target]bool{}
		gone = make([][]ACL, len(filters))
		for i, f := range filters {
			gone[i] = all.ACLs(f)
			for _, a := range gone[i] {
				touched[a.Target] = true
			}
		}
		for t := range touched {
			value, err := changeACLs(p, t, func(a *ACL) bool {
				return !slices.ContainsFunc(filters, func(f Filter) bool { return f.matches(a) })
			})
			if err != nil {
				return nil, err
			}
			set[t.property()] = value
		}
		return set, nil
	})
	return gone, err
}
