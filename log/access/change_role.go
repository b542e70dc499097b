package access

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// RoleChange makes, replaces or drops a role. A role that is dropped while another one gets its OID is renamed: it keeps its
// password, its members and its ACLs.
type RoleChange struct {
	Name string
	Role *Role // nil: dropped. An OID of 0 stays what it was; a new role gets one
	// Password is a new password from NewPassword, which takes milliseconds and so is called before ChangeRoles. If it is nil, Role.Password
	// decides whether the old one is kept. If it is empty, the password is removed, also for Kafka.
	Password Password
}

// ChangeRoles applies the changes that decide returns for the newest roles, all of them or none. decide must be quick, because every
// append waits for it. Errors: decide's; 42704, 2BP01, 0A000, Invalid, Limit.
func (s *Store) ChangeRoles(ctx context.Context, decide func(*Snapshot) ([]RoleChange, error)) (RoleUndo, error) {
	var undo RoleUndo
	end := s.log.End()
	err := s.log.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		now := read(p)
		changes, err := decide(now)
		if err != nil {
			return nil, err
		}
		undo.before = p.Values
		if undo.written, err = now.changeRoles(changes, end); err != nil {
			return nil, err
		}
		successors := now.successors(changes)
		now.removeSavedQueries(undo.written, p, successors)
		return undo.written, now.moveACLs(undo.written, successors)
	})
	if err != nil { // A canceled call may return while decide still runs, so undo must not be read.
		return RoleUndo{}, err
	}
	return undo, nil
}

// RoleUndo records what a call of ChangeRoles has overwritten. The old roles would not be enough, because a Role shows only one of its
// credentials.
type RoleUndo struct {
	before, written map[string][]byte
}

// UndoRoles reverts a successful call of ChangeRoles. It keeps what others have written since then.
func (s *Store) UndoRoles(ctx context.Context, undo RoleUndo) error {
	return s.log.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		restored := map[string][]byte{}
		for name, value := range undo.written {
			if name != secretName && bytes.Equal(p.Values[name], value) {
				restored[name] = undo.before[name]
			}
		}
		return restored, nil
	})
}

// Postdate moves the beginning of all that a call of ChangeRoles has given to the present end of the log. A transaction stores its roles
// before its rows, and they must not reach back to the rows that it has deleted.
func (s *Store) Postdate(ctx context.Context, change RoleUndo) error {
	end, before := s.log.End(), read(&log.Properties{Values: change.before})
	return s.log.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		set := map[string][]byte{}
		for _, r := range read(p).Roles() {
			if change.written[rolePrefix+r.Name] == nil {
				continue
			}
			record := roleRecord{Role: *r.dated(before.RoleByOID(r.OID), end), PasswordMechanisms: r.mechanisms}
			if err := record.set(set, r.Name); err != nil {
				return nil, err
			}
		}
		return set, nil
	})
}

// successors maps the principal of each renamed role to its new principal, and that of each dropped role to "".
func (s *Snapshot) successors(changes []RoleChange) map[Principal]Principal {
	next := map[Principal]Principal{}
	for _, c := range changes {
		if c.Role != nil {
			continue
		}
		oid := s.Role(c.Name).OID
		next[User(c.Name)] = ""
		if i := slices.IndexFunc(changes, func(c RoleChange) bool { return c.Role != nil && c.Role.OID == oid }); i >= 0 {
			next[User(c.Name)] = User(changes[i].Name)
		}
	}
	return next
}

// removeSavedQueries adds the removal of the saved queries of dropped roles to set.
func (s *Snapshot) removeSavedQueries(set map[string][]byte, p *log.Properties, successors map[Principal]Principal) {
	for principal, next := range successors {
		if next != "" {
			continue
		}
		prefix := SavedQueryPrefix(s.Role(strings.TrimPrefix(string(principal), "User:")).StorageKey())
		for name := range p.Values {
			if strings.HasPrefix(name, prefix) {
				set[name] = nil
			}
		}
	}
}

// changeRoles returns the properties that change. Drops are applied first, so that a rename finds the old role in gone by its OID.
func (s *Snapshot) changeRoles(changes []RoleChange, end log.Position) (map[string][]byte, error) {
	set := map[string][]byte{}
	gone := map[uint32]*Role{}
	for _, c := range changes {
		if c.Role != nil {
			continue
		}
		old := s.Role(c.Name)
		switch {
		case old == nil:
			return nil, noRole(c.Name)
		case old.OID == BootstrapOID:
			return nil, errs.SQL(codes.DependentObjectsStillExist, "cannot drop or rename role %s because it is required by the database system", c.Name)
		}
		gone[old.OID] = old
		set[rolePrefix+c.Name] = nil
		if err := s.setPassword(set, c.Name, nil); err != nil {
			return nil, err
		}
	}
	changed := map[string]bool{}
	for _, c := range changes {
		if c.Role == nil {
			continue
		}
		stored := s.RoleByOID(c.Role.OID)
		if c.Role.OID == 0 {
			stored = s.Role(c.Name)
		}
		named := *c.Role
		named.Name = c.Name
		c.Role = named.dated(stored, end)
		if err := s.setRole(set, c, gone[c.Role.OID]); err != nil {
			return nil, err
		}
		delete(gone, c.Role.OID)
		changed[c.Name] = true
	}
	return set, s.forget(set, gone, changed, end)
}

// setRole adds a role's properties to set. If the role is being renamed, renamed is the role under its old name.
func (s *Snapshot) setRole(set map[string][]byte, c RoleChange, renamed *Role) error {
	if err := checkUser(c.Name); err != nil {
		return err
	}
	old, r := s.Role(c.Name), roleRecord{Role: *c.Role}
	if old == nil {
		old = renamed
	}
	if old == nil {
		old = &Role{OID: s.roles.newOID()}
	}
	if r.OID == 0 {
		r.OID = old.OID
	}
	switch stored := s.RoleByOID(r.OID); {
	case stored == nil:
		r.Key = newStorageKey(c.Name, r.OID)
	case stored.Name != c.Name:
		r.Key = stored.StorageKey()
	default:
		r.Key = stored.Key
	}
	if r.OID == BootstrapOID && !r.Superuser {
		return errs.SQL(codes.FeatureNotSupported, "the bootstrap role %s must have the SUPERUSER attribute", c.Name)
	}
	password := Password(s.users[old.Name])
	r.PasswordMechanisms = old.mechanisms
	switch {
	case c.Password != nil:
		password = c.Password
		r.PasswordMechanisms = slices.Sorted(maps.Keys(password))
	case r.Password == nil && old.Password != nil: // The password is removed.
		password, r.PasswordMechanisms = nil, nil
	case r.Password != nil && (old.Password == nil || !old.Password.equal(r.Password)): // The Role brings a new credential.
		r.PasswordMechanisms = []Mechanism{r.Password.Mechanism()}
		password = Password{r.PasswordMechanisms[0]: *r.Password}
	}
	if err := s.setPassword(set, c.Name, password); err != nil {
		return err
	}
	return r.set(set, c.Name)
}

// setPassword adds a role's credentials to set, in place of those that it has.
func (s *Snapshot) setPassword(set map[string][]byte, name string, password Password) error {
	if len(password) > 0 {
		set[secretName] = s.secret // It is stored so that the made-up salts of unknown users survive a restart, as real salts do.
	}
	for _, m := range []Mechanism{ScramSHA256, ScramSHA512} {
		property := scramPrefix + string(m) + "/" + name
		if c, ok := password[m]; ok {
			value, err := json.Marshal(c)
			if err != nil {
				return errs.New(errs.Internal, "credential: %w", err)
			}
			set[property] = value
		} else if _, had := s.users[name][m]; had {
			set[property] = nil
		}
	}
	return nil
}

// forget removes the memberships in dropped roles (gone) from the other roles. It skips the roles in changed, whose records are set already.
func (s *Snapshot) forget(set map[string][]byte, gone map[uint32]*Role, changed map[string]bool, end log.Position) error {
	in := func(m Membership) bool { return gone[m.Role] != nil }
	for name, r := range s.roles.byName {
		if gone[r.OID] != nil || changed[name] || !slices.ContainsFunc(r.MemberOf, in) {
			continue
		}
		left := roleRecord{Role: *r.Clone(), PasswordMechanisms: r.mechanisms}
		left.MemberOf, left.Changed = slices.DeleteFunc(left.MemberOf, in), end
		if err := left.set(set, name); err != nil {
			return err
		}
	}
	return nil
}

func (r *roleRecord) set(set map[string][]byte, name string) error {
	value, err := json.Marshal(r)
	if err != nil {
		return errs.New(errs.Internal, "role %s: %w", name, err)
	}
	set[rolePrefix+name] = value
	return nil
}
