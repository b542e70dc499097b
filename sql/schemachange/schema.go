package schemachange

import (
	"cmp"
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

func (s *Changer) createSchema(ctx context.Context, st *plan.CreateSchema) error {
	d, err := s.defineShared(ctx)
	if err != nil {
		return err
	}
	if _, ok := s.snapshot().Namespace(st.Name); ok {
		if st.IfNotExists {
			s.notice(codes.DuplicateSchema, "schema %q already exists, skipping", st.Name)
			return nil
		}
		return errs.SQL(codes.DuplicateSchema, "schema %q already exists", st.Name)
	}
	id := d.id()
	ns := &catalog.Namespace{ID: id, Name: st.Name}
	if st.Owner != nil {
		to, err := s.roleNamed(s.roles(), *st.Owner)
		if err != nil {
			return err
		}
		if !s.who().Member(to.OID) {
			return denied("must be member of role %q", to.Name)
		}
		ns.Owner = to.OID
	}
	if err := d.add(&catalog.Record{ID: id, Namespace: ns}); err != nil {
		return err
	}
	return s.session.InSchema(st.Name, func() error {
		for _, text := range st.Elements {
			if err := s.session.Run(ctx, text); err != nil {
				return err
			}
		}
		return nil
	})
}

// dropSchema drops a schema whose objects are gone.
func (d *definer) dropSchema(name string) error {
	if err := d.take(definitionLocks{schemaLock(d.s.snapshot().Within(), name): true}); err != nil {
		return err
	}
	ns, ok := d.s.snapshot().Namespace(name)
	if !ok || name == catalog.TemporarySchema {
		return errs.SQL(codes.InvalidSchemaName, "schema %q does not exist", name)
	}
	var records []*catalog.Record
	for _, defaults := range d.s.snapshot().DefaultACLs() {
		if defaults.Schema == ns.ID {
			records = append(records, &catalog.Record{ID: defaults.ID, Defaults: defaults, Dropped: true})
		}
	}
	if ns.ID != catalog.PublicID {
		records = append(records, &catalog.Record{ID: ns.ID, Namespace: ns, Dropped: true})
	}
	if name == catalog.PublicSchema { // Other databases keep the built-in schema.
		database := *d.s.snapshot().OwnDatabase()
		database.WithoutPublic = true
		database.Extensions = slices.DeleteFunc(slices.Clone(database.Extensions), func(e string) bool { return catalog.SchemaOfExtension(e) == name })
		records = append(records, &catalog.Record{ID: database.ID, Database: &database})
	}
	return d.add(records...)
}

// renameSchema gives a schema another name. Each object has that name in its own definition, and so has each text that names the object.
func (s *Changer) renameSchema(ctx context.Context, st *plan.RenameSchema) error {
	d, err := s.defineAlone(ctx)
	if err != nil {
		return err
	}
	c := bind.SchemaChange{From: st.From, To: st.To}
	if err := d.lockMoved(c); err != nil {
		return err
	}
	before := s.snapshot()
	r := respelled(before, c.Respelling(before))
	r.moveSchema(c)
	ns, _ := before.Namespace(c.From)
	renamed := *ns
	renamed.Name = c.To
	if ns.ID == catalog.PublicID { // Other databases share it, so a schema of this database takes its objects and privileges.
		renamed.ID = d.id()
	}
	if err := d.add(&catalog.Record{ID: renamed.ID, Namespace: &renamed}); err != nil {
		return err
	}
	if err := d.addRespelled(r); err != nil {
		return err
	}
	if err := d.add(s.followSchema(c, ns, &renamed)...); err != nil {
		return err
	}
	what := "schema " + c.From
	if err := d.checkRespelled(r, what); err != nil {
		return err
	}
	return d.keepsReaches(c, before, what)
}

// lockMoved waits for the writers of the tables and streams of a schema, and fails if one of its relations would hide a raw topic. Readers go on.
func (d *definer) lockMoved(c bind.SchemaChange) error {
	var locks []txn.TableLock
	for _, rel := range d.s.snapshot().Relations() {
		if !c.Moves(rel) {
			continue
		}
		if _, taken := d.s.snapshot().Lookup(c.To, rel.Name); taken {
			return errs.SQL(codes.DuplicateRelation, "relation %q already exists in schema %q", rel.Name, c.To).
				WithDetail("It is a topic without a table.").WithHint("Rename %s %s.%s first.", rel.Kind.Word(), c.From, rel.Name)
		}
		if hasRecords(rel) {
			locks = append(locks, txn.TableLock{Relation: rel.ID, Mode: txn.ShareRowExclusive})
		}
	}
	return d.lockTables(locks...)
}

// moveSchema adds the objects of a renamed schema.
func (r *respelling) moveSchema(c bind.SchemaChange) {
	for _, t := range r.before.TypesAndCollations() {
		if t.Schema == c.From {
			r.userType(t).Schema = c.To
		}
	}
	for _, f := range r.before.Routines() {
		if f.Schema == c.From {
			next := r.routine(f)
			next.Schema, next.FirstSchema = c.To, cmp.Or(f.FirstSchema, f.Schema)
		}
		for i, use := range f.Uses.Relations {
			if rel, _ := r.before.Lookup(use.Schema, use.Name); c.Moves(rel) {
				uses := &r.routine(f).Uses
				uses.Relations = slices.Clone(uses.Relations)
				uses.Relations[i].Schema = c.To
			}
		}
	}
	for _, rel := range r.before.Relations() {
		if c.Moves(rel) {
			r.relation(rel).Schema = c.To
		}
		// The record of an enum binds such a relation to a catalog in which the routines have not moved yet.
		_, texts := bind.Texts(rel)
		callsRoutine := func(t bind.Text) bool { return t.Part != bind.QueryPart && catalog.CalledIn(*t.SQL) != nil }
		if len(r.types) > 0 && slices.ContainsFunc(texts, callsRoutine) {
			r.relation(rel)
		}
	}
}

// followSchema returns the records of what belongs to a renamed schema without being in it.
func (s *Changer) followSchema(c bind.SchemaChange, old, next *catalog.Namespace) (records []*catalog.Record) {
	snap := s.snapshot()
	for _, sub := range snap.Subscriptions() {
		if sub.Database == s.session.Database() && sub.Schema == c.From {
			moved := *sub
			moved.Schema = c.To
			records = append(records, &catalog.Record{ID: sub.ID, Subscription: &moved})
		}
	}
	if old.ID == next.ID {
		return records
	}
	for _, defaults := range snap.DefaultACLs() {
		if defaults.Schema == old.ID {
			moved := *defaults
			moved.Schema = next.ID
			records = append(records, &catalog.Record{ID: moved.ID, Defaults: &moved})
		}
	}
	database := *snap.OwnDatabase()
	database.WithoutPublic = true
	return append(records, &catalog.Record{ID: database.ID, Database: &database})
}

// keepsReaches refuses a new name for a schema if a pinned routine would find other objects afterwards. before is the catalog with the old name.
func (d *definer) keepsReaches(c bind.SchemaChange, before *catalog.Snapshot, what string) error {
	var broken *catalog.Routine
	user := textUser(before, noDomain, func(t bind.Text) bool {
		for _, f := range pinnedRoutines(before, t) {
			was := bind.PureReachOf(before, f)
			if was.Sealed() && !c.KeepsReach(was, bind.PureReachOf(d.s.snapshot(), d.s.snapshot().Routine(f.ID))) {
				broken = f
				return true
			}
		}
		return false
	})
	if user == nil {
		return nil
	}
	return errs.SQL(codes.DependentObjectsStillExist, "cannot change %s because other objects depend on it", what).
		WithDetail("%s depends on %s, which finds objects by the name of the schema", user.name, d.describeRoutine(broken)).
		WithHint("Write the function with RETURN or BEGIN ATOMIC, or leave the schema out of its body and its search_path.")
}
