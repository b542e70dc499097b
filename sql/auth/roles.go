package auth

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/views/catalog"
)

// Roles is an immutable snapshot of all roles, PostgreSQL's predefined ones included.
type Roles struct {
	byName map[string]*access.Role
	byOID  map[uint32]*access.Role
	root   *Subject
	// acls are Kafka's ACLs, which apply to SQL too. It is nil if there are none.
	acls *access.Snapshot

	mu struct {
		sync.Mutex
		who map[[2]uint32]*Subject // caches the results of Subject by the OIDs of the role and of the database's owner
	}
}

// OIDs of the predefined roles that mean something here.
const (
	signalBackend   = 4200
	readAllSettings = 3374
	readAllStats    = 3375
	monitor         = 3373
	statScanTables  = 3377
	// DatabaseOwner has one member, the owner of the database.
	DatabaseOwner = 6171
	readAllData   = 6181
	writeAllData  = 6182
)

// predefined are PostgreSQL's, by OID.
var predefined = map[uint32]string{DatabaseOwner: "pg_database_owner", readAllData: "pg_read_all_data", writeAllData: "pg_write_all_data",
	monitor: "pg_monitor", readAllSettings: "pg_read_all_settings", readAllStats: "pg_read_all_stats", statScanTables: "pg_stat_scan_tables",
	4569: "pg_read_server_files", 4570: "pg_write_server_files", 4571: "pg_execute_server_program", signalBackend: "pg_signal_backend",
	4544: "pg_checkpoint"}

// NewRoles returns the roles of a list, together with the predefined roles and the bootstrap superuser.
func NewRoles(list []*access.Role) *Roles {
	r := &Roles{byName: map[string]*access.Role{}, byOID: map[uint32]*access.Role{}}
	for oid, name := range predefined {
		p := access.NewRole(name)
		p.OID = oid
		if oid == monitor {
			for _, m := range []uint32{readAllSettings, readAllStats, statScanTables} {
				p.MemberOf = append(p.MemberOf, access.Membership{Role: m, Grantor: access.BootstrapOID})
			}
		}
		r.byName[name], r.byOID[oid] = p, p
	}
	for _, one := range list {
		r.byName[one.Name], r.byOID[one.OID] = one, one
	}
	r.mu.who = map[[2]uint32]*Subject{}
	first := r.byOID[access.BootstrapOID]
	if first == nil {
		first = access.NewRole(access.Bootstrap)
		first.OID, first.Superuser, first.Login = access.BootstrapOID, true, true
		first.CreateRole, first.CreateDB, first.Replication, first.BypassRLS = true, true, true, true
		r.byName[first.Name], r.byOID[first.OID] = first, first
	}
	r.root = r.make(first, 0)
	return r
}

// With sets Kafka's ACLs, and returns r. It must be called before r is shared. An ACL on a topic applies to the topic's relation too.
func (r *Roles) With(acls *access.Snapshot) *Roles {
	r.acls = acls
	return r
}

// ACLs returns the ACLs that With has set, or nil.
func (r *Roles) ACLs() *access.Snapshot { return r.acls }

// Reserved reports whether a name is unavailable for new roles.
func Reserved(name string) bool { return strings.HasPrefix(name, "pg_") }

// ByName returns a role, nil for none.
func (r *Roles) ByName(name string) *access.Role { return r.byName[name] }

// ByOID returns a role, nil for none.
func (r *Roles) ByOID(oid uint32) *access.Role { return r.byOID[oid] }

// Name is a role's name; that of PUBLIC is "".
func (r *Roles) Name(oid uint32) string {
	if one := r.byOID[oid]; one != nil {
		return one.Name
	}
	return ""
}

// List has all roles by OID, the predefined ones too.
func (r *Roles) List() []*access.Role {
	return slices.SortedFunc(maps.Values(r.byOID), func(a, b *access.Role) int { return int(int64(a.OID) - int64(b.OID)) })
}

// Root returns the bootstrap role, which has every privilege.
func (r *Roles) Root() *Subject { return r.root }

// Subject returns a role with what it inherits in a database; nil when there is no such role. Each call gives the same one.
func (r *Roles) Subject(oid uint32, database *catalog.Database) *Subject {
	owner := catalog.FirstRole
	if database != nil {
		owner = database.OwnerID()
	}
	key := [2]uint32{oid, owner}
	r.mu.Lock()
	defer r.mu.Unlock()
	if w := r.mu.who[key]; w != nil {
		return w
	}
	role := r.byOID[oid]
	if role == nil {
		return nil
	}
	w := r.make(role, owner)
	r.mu.who[key] = w
	return w
}

// Nobody represents a user whose role does not exist any more. It has only the privileges of PUBLIC.
func Nobody(r *Roles) *Subject {
	return &Subject{Role: access.NewRole(""), Roles: r, inherits: map[uint32]bool{}, memberOf: map[uint32]bool{}}
}

func (r *Roles) make(role *access.Role, databaseOwner uint32) *Subject {
	w := &Subject{Role: role, Roles: r}
	w.Super = role.Superuser
	w.inherits = r.closure(role, databaseOwner, func(m *access.Role) bool { return m.Inherit })
	w.memberOf = r.closure(role, databaseOwner, func(*access.Role) bool { return true })
	return w
}

// closure returns the OIDs of a role and of all roles that it is a member of, directly or not. It follows only the memberships of the roles
// for which passes is true.
func (r *Roles) closure(role *access.Role, databaseOwner uint32, passes func(*access.Role) bool) map[uint32]bool {
	out := map[uint32]bool{role.OID: true}
	for todo := []*access.Role{role}; len(todo) > 0; todo = todo[1:] {
		one := todo[0]
		if !passes(one) {
			continue
		}
		in := one.MemberOf
		if one.OID == databaseOwner {
			in = append(slices.Clip(in), access.Membership{Role: DatabaseOwner})
		}
		for _, m := range in {
			if of := r.byOID[m.Role]; of != nil && !out[of.OID] {
				out[of.OID] = true
				todo = append(todo, of)
			}
		}
	}
	return out
}
