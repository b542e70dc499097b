package schemachange

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// object is something that has an owner and grants.
type object struct {
	class catalog.Class
	id    delta.RelationID
	// text is the object as messages name it, such as "table t".
	text, name string
	access     catalog.Access
	relation   *catalog.Relation
	// schema is empty for an object that lies in none.
	schema string
}

// objects returns the objects of a snapshot's database that have an owner, grouped by kind.
func objects(snap *catalog.Snapshot) (out []object) {
	for _, r := range snap.Relations() {
		if r.Kind != catalog.System && r.Kind != catalog.Rejected {
			out = append(out, object{r.Class(), r.ID, bind.KindWord(r) + " " + r.Name, r.Name, r.Access, r, r.Schema})
		}
	}
	for _, p := range snap.Publications() {
		out = append(out, object{catalog.ClassPublication, p.ID, "publication " + p.Name, p.Name, p.Access, nil, ""})
	}
	for _, n := range snap.Namespaces() {
		if n.Name != catalog.TemporarySchema { // it ends with the session
			out = append(out, object{catalog.ClassSchema, n.ID, "schema " + n.Name, n.Name, n.Access, nil, ""})
		}
	}
	for _, r := range snap.Routines() {
		out = append(out, object{catalog.ClassFunction, r.ID, "function " + ddl.Signature(snap, r), r.Name, r.Access, nil, r.Schema})
	}
	for _, t := range snap.TypesAndCollations() {
		out = append(out, object{catalog.ClassType, t.ID, t.Class() + " " + t.Name, t.Name, t.Access, nil, t.Schema})
	}
	return out
}

// databaseObjects are the databases.
func databaseObjects(snap *catalog.Snapshot) (out []object) {
	for _, d := range snap.Databases() {
		out = append(out, object{catalog.ClassDatabase, d.ID, "database " + d.Name, d.Name, d.Access, nil, ""})
	}
	return out
}

// find returns an object as it is now.
func (s *Changer) find(o plan.Object) (object, error) {
	snap := s.snapshot()
	for _, have := range append(objects(snap), databaseObjects(snap)...) {
		if have.class == o.Class && have.id == o.ID {
			return have, nil
		}
	}
	switch o.Class {
	case catalog.ClassFunction, catalog.ClassLanguage, catalog.ClassType:
		a, _ := snap.Builtin(o.Class, uint32(o.ID))
		words := map[catalog.Class]string{catalog.ClassFunction: "function ", catalog.ClassLanguage: "language ", catalog.ClassType: "type "}
		return object{class: o.Class, id: o.ID, text: words[o.Class] + o.Name, name: o.Name, access: a}, nil
	}
	if r, ok := snap.ByID(o.ID); ok && r.Kind == catalog.System {
		return object{}, errs.SQL(codes.FeatureNotSupported, "privileges on system catalog %q cannot be changed", r.Name)
	}
	return object{}, errs.SQL(codes.UndefinedObject, "%q does not exist any more", o.Name)
}

// store adds a record with the owner and grants of o. For a relation it also stores the columns and policies of o.relation.
func (d *definer) store(o object) error {
	snap := d.s.snapshot()
	switch o.class {
	case catalog.ClassRelation, catalog.ClassSequence:
		next := clone(o.relation)
		next.Access = o.access
		return d.add(&catalog.Record{ID: o.id, Relation: next, Topic: d.s.topicOf(next)})
	case catalog.ClassPublication:
		next := *snap.PublicationByID(o.id)
		next.Access = o.access
		return d.add(&catalog.Record{ID: o.id, Publication: &next})
	case catalog.ClassSchema:
		ns, _ := snap.Namespace(o.name)
		next := *ns
		next.Access = o.access
		return d.add(&catalog.Record{ID: o.id, Namespace: &next})
	case catalog.ClassDatabase:
		db, _ := snap.DatabaseByID(o.id)
		next := *db
		next.Access = o.access
		return d.add(&catalog.Record{ID: o.id, Database: &next})
	}
	if t, ok := snap.TypeByID(catalogOID(o.id)); ok {
		next := *t
		next.Access = o.access
		return d.add(&catalog.Record{ID: o.id, Type: &next})
	}
	if r := snap.Routine(o.id); r != nil {
		next := *r
		next.Access = o.access
		return d.add(&catalog.Record{ID: o.id, Routine: &next})
	}
	_, id := snap.Builtin(o.class, uint32(o.id))
	if id == 0 {
		id = d.id()
	}
	return d.add(&catalog.Record{ID: id, Builtin: &catalog.BuiltinACL{Class: o.class, Object: uint32(o.id), Access: o.access}})
}

// needs describes the objects that keep a role from being dropped: those that it owns, and those whose grants or policies name it.
func needs(list []object, role uint32) (lines []string) {
	for _, o := range list {
		switch {
		case o.access.OwnerID() == role:
			lines = append(lines, "owner of "+o.text)
		case o.access.ACL.Names(role):
			lines = append(lines, "privileges for "+o.text)
		}
		if o.relation == nil {
			continue
		}
		for i := range o.relation.Columns {
			if c := &o.relation.Columns[i]; c.ACL.Names(role) {
				lines = append(lines, "privileges for column "+c.Name+" of "+o.text)
			}
		}
		for _, p := range o.relation.Policies {
			if slices.Contains(p.Roles, role) {
				lines = append(lines, "target of policy "+p.Name+" on "+o.text)
			}
		}
	}
	return lines
}

// unneeded fails if objects or privileges still depend on a role.
func (s *Changer) unneeded(r *access.Role) error {
	snap := s.snapshot()
	lines := append(needs(append(objects(snap), databaseObjects(snap)...), r.OID), s.defaultsNaming(snap, r.OID)...)
	for _, d := range snap.Databases() {
		if d.ID != s.session.Database() {
			other := snap.In(d.ID)
			if n := len(needs(objects(other), r.OID)) + len(s.defaultsNaming(other, r.OID)); n > 0 {
				lines = append(lines, fmt.Sprintf("%d objects in database %s", n, d.Name))
			}
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return errs.SQL(codes.DependentObjectsStillExist, "role %q cannot be dropped because some objects depend on it", r.Name).
		WithDetail("%s", strings.Join(lines, "\n"))
}

// defaultsNaming describes the default privileges of a database that belong to a role or are granted to it.
func (s *Changer) defaultsNaming(in *catalog.Snapshot, role uint32) (lines []string) {
	for _, d := range in.DefaultACLs() {
		if d.Role == role || d.ACL.Names(role) {
			lines = append(lines, s.defaultText(d, d.Role == role))
		}
	}
	return lines
}

// defaultText is what messages call default privileges.
func (s *Changer) defaultText(d *catalog.DefaultACL, owner bool) string {
	text := "privileges for default privileges on new "
	if owner {
		text = "owner of default privileges on new "
	}
	text += map[catalog.Class]string{catalog.ClassRelation: "relations", catalog.ClassSequence: "sequences", catalog.ClassFunction: "functions",
		catalog.ClassType: "types", catalog.ClassSchema: "schemas"}[d.Class] + " belonging to role " + s.roles().Name(d.Role)
	for _, n := range s.snapshot().Namespaces() {
		if n.ID == d.Schema {
			text += " in schema " + n.Name
		}
	}
	return text
}

// setOwner is ALTER ... OWNER TO.
func (s *Changer) setOwner(ctx context.Context, st *plan.SetOwner) error {
	d, err := s.defineShared(ctx)
	if err != nil {
		return err
	}
	to, err := s.roleNamed(s.roles(), st.To)
	if err != nil {
		return err
	}
	o, err := s.find(st.Object)
	if err != nil {
		return err
	}
	if o.access.OwnerID() == to.OID {
		return nil
	}
	who := s.who()
	if !who.Owns(&o.access) {
		return denied("must be owner of %s", o.text)
	}
	if !who.Member(to.OID) {
		return denied("must be member of role %q", to.Name)
	}
	if err := s.mayOwn(o, to); err != nil {
		return err
	}
	return d.give(o, to.OID)
}

// mayOwn fails unless a new owner could have made the object where it is.
func (s *Changer) mayOwn(o object, to *access.Role) error {
	snap := s.snapshot()
	database, _ := snap.DatabaseByID(s.session.Database())
	who := s.roles().Subject(to.OID, database)
	switch {
	case s.who().Super:
	case o.schema != "":
		if ns, ok := snap.Namespace(o.schema); ok && !who.May(&ns.Access, catalog.ClassSchema, catalog.Create) {
			return denied("permission denied for schema %s", ns.Name)
		}
	case o.class == catalog.ClassSchema, o.class == catalog.ClassPublication:
		if !who.May(&database.Access, catalog.ClassDatabase, catalog.Create) {
			return denied("permission denied for database %s", database.Name)
		}
	case o.class == catalog.ClassDatabase && !s.who().Role.CreateDB:
		return denied("permission denied to change owner of database")
	}
	return nil
}

// give gives an object another owner, and a table's sequences with it.
func (d *definer) give(o object, to uint32) error {
	old := o.access.OwnerID()
	if old == to {
		return nil
	}
	o.access = catalog.Access{Owner: owner(to), ACL: o.access.ACL.Of(old, to)}
	if o.relation != nil {
		next := clone(o.relation)
		next.Columns = slices.Clone(next.Columns)
		for i := range next.Columns {
			next.Columns[i].ACL = next.Columns[i].ACL.Of(old, to)
		}
		o.relation = next
	}
	if err := d.store(o); err != nil || o.relation == nil {
		return err
	}
	return d.giveSequences(o.relation, to)
}

// giveSequences gives the sequences of a table's columns another owner.
func (d *definer) giveSequences(table *catalog.Relation, to uint32) error {
	for i := range table.Columns {
		for _, id := range table.Columns[i].Owns {
			if sequence, err := d.s.find(plan.Object{Class: catalog.ClassSequence, ID: id}); err == nil {
				if err := d.give(sequence, to); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// owner returns the value of Access.Owner for a role. The bootstrap role is stored as 0.
func owner(role uint32) uint32 {
	if role == catalog.FirstRole {
		return 0
	}
	return role
}

// rolesOwned resolves the roles that REASSIGN OWNED or DROP OWNED names. The session must have their privileges.
func (s *Changer) rolesOwned(list []plan.RoleName) (map[uint32]bool, error) {
	out := map[uint32]bool{}
	for _, n := range list {
		r, err := s.roleNamed(s.roles(), n)
		if err != nil {
			return nil, err
		}
		if !s.who().Has(r.OID) {
			return nil, denied("permission denied to reassign objects")
		}
		if r.OID == access.BootstrapOID {
			return nil, errs.SQL(codes.DependentObjectsStillExist, "cannot drop objects owned by role %s because they are required by the database system", r.Name)
		}
		out[r.OID] = true
	}
	return out, nil
}

// lockOwners is rolesOwned that also waits for the open definitions which give the roles something, and keeps further ones away.
func (d *definer) lockOwners(list []plan.RoleName) (map[uint32]bool, error) {
	roles, err := d.s.rolesOwned(list)
	if err != nil {
		return nil, err
	}
	return roles, d.lockRoles(list)
}

// reassign is REASSIGN OWNED.
func (s *Changer) reassign(ctx context.Context, st *plan.ReassignOwned) error {
	d, err := s.defineShared(ctx)
	if err != nil {
		return err
	}
	of, err := d.lockOwners(st.From)
	if err != nil {
		return err
	}
	to, err := s.roleNamed(s.roles(), st.To)
	if err != nil {
		return err
	}
	if !s.who().Has(to.OID) {
		return denied("permission denied to reassign objects")
	}
	snap := s.snapshot()
	for _, o := range append(objects(snap), databaseObjects(snap)...) {
		if !of[o.access.OwnerID()] {
			continue
		}
		if o.class == catalog.ClassSchema {
			if err := s.mayOwn(o, to); err != nil {
				return err
			}
		}
		if now, err := s.find(plan.Object{Class: o.class, ID: o.id, Name: o.name}); err != nil {
			return err
		} else if err := d.give(now, to.OID); err != nil {
			return err
		}
	}
	return nil
}

// dropOrder sorts objects so that dependents come first: publications, views, tables, sequences and routines, types, and then schemas.
// Within each group, higher ids come first.
func dropOrder(list []object) []object {
	rank := func(o *object) int {
		switch {
		case o.class == catalog.ClassSchema:
			return 4
		case o.class == catalog.ClassType:
			return 3
		case o.class == catalog.ClassSequence, o.class == catalog.ClassFunction:
			return 2
		case o.class == catalog.ClassPublication:
			return -1
		case o.relation.Kind == catalog.View || o.relation.Kind == catalog.MaterializedView:
			return 0
		}
		return 1
	}
	slices.SortStableFunc(list, func(a, b object) int {
		if d := rank(&a) - rank(&b); d != 0 {
			return d
		}
		return int(int64(b.id) - int64(a.id))
	})
	return list
}

// dropOwned is DROP OWNED: the objects, then what was granted.
func (s *Changer) dropOwned(ctx context.Context, st *plan.DropOwned) error {
	d, err := s.defineShared(ctx)
	if err != nil {
		return err
	}
	of, err := d.lockOwners(st.Of)
	if err != nil {
		return err
	}
	behaviour := " restrict"
	if st.Cascade {
		behaviour = " cascade"
	}
	for _, o := range dropOrder(objects(s.snapshot())) {
		if !of[o.access.OwnerID()] || o.relation != nil && o.relation.Kind == catalog.Raw {
			continue
		}
		if _, err := s.find(plan.Object{Class: o.class, ID: o.id}); err != nil {
			continue // it went with another one
		}
		// A routine is dropped after the relations that call it, but before a relation whose row type it takes or returns.
		if o.class == catalog.ClassFunction || o.relation != nil {
			routines := append(routinesOfRows(s.snapshot(), o.id), s.snapshot().Routine(o.id)) // The last is nil if o is a relation.
			own := slices.DeleteFunc(routines, func(r *catalog.Routine) bool { return r == nil || !of[r.OwnerID()] })
			if err := d.dropRoutines(ctx, own, st.Cascade); err != nil {
				return err
			} else if o.relation == nil {
				continue
			}
		}
		if err := s.session.Run(ctx, "drop "+o.dropName(s.snapshot())+behaviour); err != nil {
			return err
		}
	}
	if err := d.disownTopics(of); err != nil {
		return err
	}
	for _, o := range append(objects(s.snapshot()), databaseObjects(s.snapshot())...) {
		next, changed := without(o, of)
		if changed {
			if err := d.store(next); err != nil {
				return err
			}
		}
	}
	for _, a := range s.snapshot().DefaultACLs() {
		next := *a
		next.ACL = slices.DeleteFunc(slices.Clone(a.ACL), func(g catalog.Grant) bool { return of[g.To] })
		if !of[a.Role] && len(next.ACL) == len(a.ACL) {
			continue
		}
		gone := of[a.Role] || hasNoEffect(&next)
		if err := d.add(&catalog.Record{ID: a.ID, Defaults: &next, Dropped: gone}); err != nil {
			return err
		}
	}
	return nil
}

// hasNoEffect reports whether new objects get the same privileges without an entry of ALTER DEFAULT PRIVILEGES. An entry for one schema
// adds grants, and an entry for all schemas replaces the built-in ones.
func hasNoEffect(a *catalog.DefaultACL) bool {
	if a.Schema != 0 {
		return len(a.ACL) == 0
	}
	return slices.Equal(a.ACL, a.Class.Default(a.Role))
}

// dropName names an object for DROP.
func (o *object) dropName(snap *catalog.Snapshot) string {
	quote := func(s string) string { return `"` + strings.ReplaceAll(s, `"`, `""`) + `"` }
	if o.relation != nil {
		return bind.KindWord(o.relation) + " " + quote(o.relation.Schema) + "." + quote(o.relation.Name)
	}
	if t, ok := snap.TypeByID(catalogOID(o.id)); ok {
		return t.Word() + " " + quote(t.Schema) + "." + quote(t.Name)
	}
	if o.class == catalog.ClassPublication {
		return "publication " + quote(o.name)
	}
	return "schema " + quote(o.name)
}

// without returns an object without the grants to or by some roles, and reports whether that changes it. It also removes the roles from the
// object's policies, and drops a policy that is left without roles.
func without(o object, roles map[uint32]bool) (object, bool) {
	changed := false
	strip := func(acl catalog.ACL) catalog.ACL {
		if !slices.ContainsFunc(acl, func(g catalog.Grant) bool { return roles[g.To] || roles[g.By] }) {
			return acl
		}
		changed = true
		for _, g := range acl {
			if roles[g.To] || roles[g.By] {
				acl, _ = revoke(acl, g.To, g.By, g.Rights, false, o.access.OwnerID(), true) // It fails only without cascade.
			}
		}
		return acl
	}
	o.access.ACL = strip(o.access.ACL)
	if o.relation == nil {
		return o, changed
	}
	next := clone(o.relation)
	next.Columns, next.Policies = slices.Clone(next.Columns), nil
	for i := range next.Columns {
		next.Columns[i].ACL = strip(next.Columns[i].ACL)
	}
	for _, p := range o.relation.Policies {
		left := slices.DeleteFunc(slices.Clone(p.Roles), func(r uint32) bool { return roles[r] })
		changed = changed || len(left) < len(p.Roles)
		p.Roles = left
		if len(left) > 0 {
			next.Policies = append(next.Policies, p)
		}
	}
	o.relation = next
	return o, changed
}
