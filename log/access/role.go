package access

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"net/url"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// Bootstrap is the first role. It exists even without a stored record, cannot be dropped, and is always a superuser.
const (
	Bootstrap    = "miracledb"
	BootstrapOID = 10
)

// A new role gets a random OID from firstOID up to userOID. A user that has credentials but no roleRecord, as earlier releases stored it,
// gets an OID from userOID on, which is a hash of its name.
const (
	firstOID = 16384
	userOID  = 1 << 30
)

// Role is a user or group with its attributes. Privileges on objects are stored with the objects, in the catalog. A Snapshot's roles are
// immutable: to change one, change its Clone.
type Role struct {
	Name        string `json:"-"`
	OID         uint32 `json:"oid"`
	Superuser   bool   `json:"superuser,omitempty"`
	Inherit     bool   `json:"inherit"`
	CreateRole  bool   `json:"create_role,omitempty"`
	CreateDB    bool   `json:"create_db,omitempty"`
	Login       bool   `json:"login"`
	Replication bool   `json:"replication,omitempty"`
	BypassRLS   bool   `json:"bypass_rls,omitempty"`
	// ConnectionLimit is how many SQL sessions the role may have at once; -1: any number.
	ConnectionLimit int `json:"connection_limit"`
	// ValidUntil is when the password ends; nil: never.
	ValidUntil *time.Time `json:"valid_until,omitempty"`
	// Password is valid for every protocol. If it is nil, the role can log in only from loopback. Credential.Mechanism is its SCRAM mechanism.
	Password *Credential `json:"-"`
	// MemberOf are the roles that this one is a direct member of.
	MemberOf []Membership `json:"member_of,omitempty"`
	// Settings are those of ALTER ROLE … SET, by their names in lower case.
	Settings map[string]string `json:"settings,omitempty"`
	// DatabaseSettings are those of ALTER ROLE … IN DATABASE … SET, by the database's id. A Clone shares the inner maps.
	DatabaseSettings map[uint32]map[string]string `json:"database_settings,omitempty"`
	Comment          string                       `json:"comment,omitempty"`
	// Deletions counts how often the role has lost its last credential to Kafka's admin call. Its Kafka connections end then.
	Deletions int `json:"deletions,omitempty"`
	// Since is the end of the log when the role was created, or last gained INHERIT or BYPASSRLS. The Store sets it.
	Since log.Position `json:"since,omitzero"`
	// Changed is the end of the log when its name, its memberships or INHERIT last changed. A query may test each of them. The Store sets it.
	Changed log.Position `json:"changed,omitzero"`
	// Key is the result of StorageKey, unless that is the name. The Store sets it.
	Key string `json:"key,omitempty"`

	mechanisms []Mechanism // roleRecord.PasswordMechanisms
	rate       *float64    // its StatementsPerSecond, or nil
}

// Membership is a role's membership in another role, from GRANT.
type Membership struct {
	Role    uint32 `json:"role"`
	Admin   bool   `json:"admin,omitempty"` // WITH ADMIN OPTION
	Grantor uint32 `json:"grantor"`
	// Since is the end of the log when the membership began. The Store sets it.
	Since log.Position `json:"since,omitzero"`
}

// NewRole is a role as CREATE ROLE makes it without options; CREATE USER adds Login.
func NewRole(name string) *Role { return &Role{Name: name, Inherit: true, ConnectionLimit: -1} }

// Clone returns a copy that shares nothing that changes.
func (r *Role) Clone() *Role {
	c := *r
	c.MemberOf, c.Settings, c.DatabaseSettings = slices.Clone(r.MemberOf), maps.Clone(r.Settings), maps.Clone(r.DatabaseSettings)
	return &c
}

// StorageKey identifies the role in what is kept for it, such as its saved queries. It outlasts a rename, and no later role has it. Earlier
// releases kept such data by name, so the key of their roles is the name that those had at the upgrade.
func (r *Role) StorageKey() string { return cmp.Or(r.Key, r.Name) }

func newStorageKey(name string, oid uint32) string { return fmt.Sprintf("%s#%d", name, oid) }

// SavedQueryPrefix is the beginning of the names of the properties that hold the saved queries of a StorageKey.
func SavedQueryPrefix(key string) string { return "query/" + url.PathEscape(key) + "/" }

// dated returns a copy of r in which all that it has gained over its stored version old, which may be nil, begins at a Position.
func (r *Role) dated(old *Role, at log.Position) *Role {
	c := r.Clone()
	c.Since, c.Changed = at, log.Position{}
	for i := range c.MemberOf {
		c.MemberOf[i].Since = at
	}
	if old == nil {
		return c
	}
	if hasGained := r.Inherit && !old.Inherit || r.BypassRLS && !old.BypassRLS; !hasGained {
		c.Since = old.Since
	}
	c.Changed = old.Changed
	sameRole := func(a, b Membership) bool { return a.Role == b.Role && a.Admin == b.Admin }
	if r.Name != old.Name || r.Inherit != old.Inherit || !slices.EqualFunc(r.MemberOf, old.MemberOf, sameRole) {
		c.Changed = at
	}
	for _, was := range old.MemberOf {
		if i := slices.IndexFunc(c.MemberOf, func(m Membership) bool { return m.Role == was.Role }); i >= 0 {
			c.MemberOf[i].Since = was.Since
		}
	}
	return c
}

// SameUser reports whether o is this role still, and has not been deleted as a user in between. o may be nil.
func (r *Role) SameUser(o *Role) bool {
	return o != nil && r.OID == o.OID && r.Deletions == o.Deletions
}

// SameLogin reports whether o is this role with all that Kafka's admin call can change unchanged. o may be nil.
func (r *Role) SameLogin(o *Role) bool {
	return r.SameUser(o) && r.Login == o.Login && r.Password.Same(o.Password) && slices.Equal(r.mechanisms, o.mechanisms)
}

// BecomesSuperuser reports whether a role is a superuser or a member of one.
func (s *Snapshot) BecomesSuperuser(name string) bool {
	seen := map[*Role]bool{nil: true}
	for todo := []*Role{s.Role(name)}; len(todo) > 0; todo = todo[1:] {
		r := todo[0]
		if seen[r] {
			continue
		}
		seen[r] = true
		if r.Superuser {
			return true
		}
		for _, m := range r.MemberOf {
			todo = append(todo, s.RoleByOID(m.Role))
		}
	}
	return false
}

// roleRecord is a role as it is stored in a property of the log. Its credentials are separate properties.
type roleRecord struct {
	Role
	// PasswordMechanisms are the SCRAM mechanisms for which the newest password was set, in the order of setting. Their credentials are valid for every
	// protocol. A credential of another mechanism is valid only for Kafka's SCRAM.
	PasswordMechanisms []Mechanism `json:"password,omitempty"`
}

// roles are the roles of a Snapshot.
type roles struct {
	byName map[string]*Role
	byOID  map[uint32]*Role
}

// complete makes roles of the records, and gives them their passwords.
func (s *Snapshot) complete(records map[string]*roleRecord) {
	s.roles = roles{map[string]*Role{}, map[uint32]*Role{}}
	if records[Bootstrap] == nil {
		first := NewRole(Bootstrap)
		first.OID, first.Superuser, first.Login = BootstrapOID, true, true
		first.CreateRole, first.CreateDB, first.Replication, first.BypassRLS = true, true, true, true
		records[Bootstrap] = &roleRecord{Role: *first}
	}
	s.adoptUsers(records)
	for name, r := range records {
		r.Name, r.mechanisms, r.rate = name, r.PasswordMechanisms, rateOf(r.Settings)
		for _, m := range []Mechanism{ScramSHA512, ScramSHA256} {
			if c, ok := s.users[name][m]; ok && slices.Contains(r.PasswordMechanisms, m) {
				r.Password, s.passwords = &c, true
			}
		}
		if r.Password == nil && len(r.PasswordMechanisms) > 0 {
			// The newest credential was deleted and an older one is left. The role needs a password, and none is right.
			r.Password, s.passwords = new(s.nobody(name, ScramSHA256)), true
		}
		s.roles.add(&r.Role)
	}
}

// adoptUsers completes the records of users that were stored as credentials alone, so that they are roles like any other. Their password is
// that of SCRAM-SHA-256, if they have it. The next change of such a role stores its record.
func (s *Snapshot) adoptUsers(records map[string]*roleRecord) {
	taken := map[uint32]bool{}
	for _, r := range records {
		taken[r.OID] = true
	}
	for _, name := range s.Users() {
		if records[name] == nil {
			r := NewRole(name)
			h := fnv.New32a()
			_, _ = h.Write([]byte(name))
			r.OID, r.Login = userOID|h.Sum32()&(userOID-1), true
			for taken[r.OID] {
				r.OID++
			}
			records[name], taken[r.OID] = &roleRecord{Role: *r}, true
		}
		if r := records[name]; len(r.PasswordMechanisms) == 0 {
			r.PasswordMechanisms = []Mechanism{slices.Min(slices.Collect(maps.Keys(s.users[name])))}
		}
	}
}

func (r *roles) add(one *Role) { r.byName[one.Name], r.byOID[one.OID] = one, one }

// newOID returns a random unused OID, so that a new role does not take over the OID of a dropped role, and with it that role's privileges.
func (r *roles) newOID() uint32 {
	for {
		if oid := firstOID + rand.Uint32N(userOID-firstOID); r.byOID[oid] == nil {
			return oid
		}
	}
}

// Role returns a role by its name, nil when there is none.
func (s *Snapshot) Role(name string) *Role { return s.roles.byName[name] }

// RoleByOID returns a role by its OID, nil when there is none.
func (s *Snapshot) RoleByOID(oid uint32) *Role { return s.roles.byOID[oid] }

// Roles lists the roles, by name.
func (s *Snapshot) Roles() []*Role {
	out := make([]*Role, 0, len(s.roles.byName))
	for _, name := range slices.Sorted(maps.Keys(s.roles.byName)) {
		out = append(out, s.roles.byName[name])
	}
	return out
}

// MayLogin returns the reason why an authenticated role may not log in, or nil. Errors: 28000, 28P01.
func (r *Role) MayLogin() error {
	switch {
	case r == nil:
		return errs.New(errs.Denied, "%w", ErrAuthentication)
	case !r.Login:
		return errs.SQL(codes.InvalidAuthorizationSpecification, "role %q is not permitted to log in", r.Name).WithHint("ALTER ROLE %s LOGIN lets it in.", r.Name)
	case r.Password != nil && r.expired():
		return errs.SQL(codes.InvalidPassword, "the password of role %q has expired", r.Name).
			WithHint("`miracledb user create %s` sets a new one, ALTER ROLE %s VALID UNTIL 'infinity' keeps this one.", r.Name, r.Name)
	}
	return nil
}

func (r *Role) expired() bool {
	return r.ValidUntil != nil && !clock.System{}.Now().Before(*r.ValidUntil)
}

// noRole: there is none of that name.
func noRole(name string) error {
	return errs.SQL(codes.UndefinedObject, "role %q does not exist", name)
}
