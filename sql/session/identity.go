package session

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/settings"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file decides as which role a session acts: the role that has logged in, or one that it has assumed by SET SESSION AUTHORIZATION, SET
// ROLE or a SECURITY DEFINER function. It also caches the committed roles for all sessions.

// roleCache caches the committed roles in the form that privilege checks use. Roles are stored in the log's properties, its key-value metadata.
// The cache is rebuilt when the stored roles change.
type roleCache struct {
	store  *access.Store
	newest atomic.Pointer[cachedRoles]
}

type cachedRoles struct {
	snapshot *access.Snapshot
	roles    *auth.Roles
	// digest returns a hash of the roles' names, memberships and the attributes that affect privileges. Passwords, tokens and LOGIN are not included.
	digest func() [sha256.Size]byte
}

func digestOf(roles *auth.Roles) [sha256.Size]byte {
	var text []byte
	for _, r := range roles.List() {
		text = fmt.Appendf(text, "%d %q %v %v %v %v\n", r.OID, r.Name, r.Superuser, r.Inherit, r.BypassRLS, r.MemberOf)
	}
	return sha256.Sum256(text)
}

func (e *roleCache) current() *auth.Roles { return e.load().roles }

func (e *roleCache) load() *cachedRoles {
	now := e.store.Current()
	if have := e.newest.Load(); have != nil && have.snapshot == now {
		return have
	}
	roles := auth.NewRoles(now.Roles()).With(now)
	loaded := &cachedRoles{now, roles, sync.OnceValue(func() [sha256.Size]byte { return digestOf(roles) })}
	e.newest.Store(loaded)
	return loaded
}

// Guard returns the privilege checker for requests that are not SQL statements, such as those of Kafka clients.
func (d *Database) Guard() *auth.Guard {
	return &auth.Guard{Roles: d.roleCache.current, Catalog: d.o.Catalog.Current, Topics: d.o.Log, MayHaveLostRows: d.mayHaveLostRows}
}

// identity caches the roles as which a session acts. Session.identify computes it again when the roles, the catalog or the settings change.
type identity struct {
	login uint32 // the role that authenticated
	// assumed maps each role name that the session has been allowed to assume to the role's OID at that time. The values of SET ROLE and SET
	// SESSION AUTHORIZATION are resolved through it, so neither a rename nor a new role with an old name changes the session's role.
	assumed map[string]uint32

	roles    *auth.Roles
	catalog  *catalog.Snapshot
	settings int
	// session is session_user, which SET SESSION AUTHORIZATION changes. current is current_user, which SET ROLE changes.
	session, current *auth.Subject
	// path is search_path without quotes and with $user replaced. pathText is the same as one string, for comparisons and cache keys.
	path     []string
	pathText string
	// rowSecurityOff is set while the setting row_security is off.
	rowSecurityOff bool
}

// logIn makes a role the session user. An empty name means the bootstrap superuser.
func (s *Session) logIn(name string) (*access.Role, error) {
	roles := s.db.roleCache.current()
	role := roles.ByName(name)
	if name == "" {
		role = roles.ByOID(access.BootstrapOID)
	}
	if role == nil {
		return nil, errs.SQL(codes.InvalidAuthorizationSpecification, "role \"%s\" does not exist", name)
	}
	if !role.Login {
		return nil, errs.SQL(codes.InvalidAuthorizationSpecification, "role \"%s\" is not permitted to log in", name)
	}
	s.identity = identity{login: role.OID, assumed: map[string]uint32{role.Name: role.OID}}
	s.settings.Fix("session_authorization", role.Name)
	return role, nil
}

// checkConnectionLimit fails if a role has reached its connection limit. The caller holds d.mu.
func (d *Database) checkConnectionLimit(role *access.Role) error {
	if role.ConnectionLimit < 0 || role.Superuser {
		return nil
	}
	n := 0
	for _, s := range d.mu.sessions {
		if s.identity.login == role.OID {
			n++
		}
	}
	if n >= role.ConnectionLimit {
		return errs.SQL(codes.TooManyConnections, "too many connections for role \"%s\"", role.Name)
	}
	return nil
}

// roles returns the roles that the session's next statement sees, with the transaction's own changes.
func (s *Session) roles() *auth.Roles {
	if changed := s.changer.Roles(); changed != nil {
		return changed
	}
	return s.db.roleCache.current()
}

// who returns the role as which the next statement runs.
func (s *Session) who() *auth.Subject { return s.identify().current }

// identify returns the session's roles and search path. It computes them again if the roles, the catalog or the settings have changed.
func (s *Session) identify() *identity {
	id := &s.identity
	roles, snap, generation := s.roles(), s.snapshot(), s.settings.Generation()
	if id.current != nil && id.roles == roles && id.catalog == snap && id.settings == generation {
		return id
	}
	id.roles, id.catalog, id.settings = roles, snap, generation
	database, _ := snap.DatabaseByID(s.database)
	find := func(oid uint32, name string) *auth.Subject {
		if name != "" && name != "none" {
			oid = id.assumed[name]
		}
		if w := roles.Subject(oid, database); w != nil {
			return w
		}
		return auth.Nobody(roles) // The role has been dropped, so the session has no privileges left.
	}
	id.session = find(id.login, s.settings.Value("session_authorization"))
	id.current = find(id.session.Role.OID, s.settings.Value("role"))
	if s.routines.definer != 0 {
		id.current = find(s.routines.definer, "")
	}
	id.rowSecurityOff = s.settings.Value("row_security") == "off"
	id.path = s.settings.SearchPath(id.current.Role.Name)
	id.pathText = strings.Join(id.path, "\x00")
	return id
}

// planningRole returns the role for which statements are planned. It is the same role for all superusers, so that they share cached plans.
func (id *identity) planningRole() *auth.Subject {
	if id.current.Super {
		return id.roles.Root()
	}
	return id.current
}

// namesRole reports whether a setting changes the session's role.
func namesRole(setting string) bool {
	key := settings.Key(setting)
	return key == "role" || key == "session_authorization"
}

// assumeRole checks that the session may become the role name, by SET ROLE or SET SESSION AUTHORIZATION as setting says. It then records the
// role in identity.assumed. The caller changes the setting itself.
func (s *Session) assumeRole(setting, name string) error {
	id := s.identify()
	if name == "none" && setting == "role" {
		return nil
	}
	role, login := id.roles.ByName(name), id.roles.ByOID(id.login)
	isSuperuserLogin := login != nil && login.Superuser
	switch {
	case role == nil:
		return errs.SQL(codes.InvalidParameterValue, "role %q does not exist", name)
	case setting == "role" && !id.session.Member(role.OID):
		return denied("permission denied to set role %q", name)
	case setting != "role" && role.OID != id.login && !isSuperuserLogin:
		return denied("permission denied to set session authorization")
	}
	if id.assumed == nil {
		id.assumed = map[string]uint32{}
	}
	id.assumed[name] = role.OID
	return nil
}
