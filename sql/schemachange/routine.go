package schemachange

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/sql/settings"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// routineLock is taken alone to change a routine of a name, and shared by the definitions that come to call one.
func routineLock(database delta.RelationID, schema, name string) string {
	return fmt.Sprintf("routine %d %q %q", database, schema, name)
}

func (s *Changer) defineRoutine(ctx context.Context, st *plan.DefineRoutine) error {
	d, err := s.define(ctx, st)
	if err != nil {
		return err
	}
	next := *st.Routine
	if !d.temporary && s.usesTemporary(&next) {
		return errs.SQL(codes.FeatureNotSupported, "a permanent %s cannot be declared with temporary objects", next.Kind).WithHint("Create it in the schema pg_temp.")
	}
	for _, setting := range next.Settings {
		name, value, _ := strings.Cut(setting, "=")
		if err := MayChangeSetting(s.who(), name); err != nil {
			return err
		}
		if err := settings.New().Set(name, value, true); err != nil {
			return err
		}
	}
	if next.ID == 0 {
		next.ID = d.id()
	}
	next.FirstSchema = ""
	if old := s.snapshot().Routine(next.ID); old != nil && old.Schema == next.Schema {
		next.FirstSchema = old.FirstSchema
	}
	if err := d.add(&catalog.Record{ID: next.ID, Routine: &next}); err != nil {
		return err
	}
	env := s.session.Expression().Env
	if check, _ := env.Setting("check_function_bodies"); check == "off" || next.Kind == catalog.Aggregate || !strings.HasPrefix(st.Word, "CREATE") {
		return nil
	}
	if err := s.reportShadowing(&next, routine.ExtraCheck(env, "shadowed_variables")); err != nil {
		return err
	}
	return bind.CheckBody(&next, bind.Options{Context: ctx, Catalog: s.snapshot(), SearchPath: env.SearchPath(), As: s.who(), Definitions: ddl.Analyze})
}

// usesTemporary reports whether a routine is declared with a temporary object, such as the row type of a temporary table.
func (s *Changer) usesTemporary(r *catalog.Routine) bool {
	isTemporaryRow := func(t catalog.TypeRef) bool { return catalog.IsTemporary(delta.RelationID(row.CompositeClass(t))) }
	return slices.ContainsFunc(r.Needs(), catalog.IsTemporary) ||
		slices.ContainsFunc(r.Types(), isTemporaryRow) ||
		slices.ContainsFunc(s.snapshot().RelationsUsedBy(r), (*catalog.Relation).Temporary)
}

func (s *Changer) reportShadowing(r *catalog.Routine, severity string) error {
	p, err := routine.Program(r)
	if err != nil || severity == "" {
		return err
	}
	for _, name := range p.Shadowing {
		e := errs.SQL(codes.DuplicateAlias, "variable %q shadows a previously defined variable", name)
		if severity == "ERROR" {
			return e
		}
		s.raise(severity, e)
	}
	return nil
}

func (s *Changer) setTriggers(ctx context.Context, st *plan.SetTriggers) error {
	d, err := s.define(ctx, st)
	if err == nil {
		err = d.lockTable(st.Table, txn.ShareRowExclusive)
	}
	if err != nil {
		return err
	}
	next := clone(st.Table)
	next.Triggers = slices.SortedFunc(slices.Values(st.Triggers), func(a, b catalog.TriggerDef) int { return strings.Compare(a.Name, b.Name) })
	for i := range next.Triggers {
		if next.Triggers[i].ID == 0 {
			next.Triggers[i].ID = d.id()
		}
	}
	return d.add(&catalog.Record{ID: next.ID, Relation: next, Topic: s.topicOf(next)})
}

// followTriggers renames the columns in the triggers of an altered table. A column that a trigger names cannot be dropped or retyped.
func followTriggers(old, next *catalog.Relation) error {
	next.Triggers = slices.Clone(next.Triggers)
	for k := range next.Triggers {
		t := &next.Triggers[k]
		for i, was := range old.Columns[:min(len(old.Columns), len(next.Columns))] {
			switch is := &next.Columns[i]; {
			case !ddl.TriggerUses(t, old, i):
			case is.Dropped:
				return stillNeeded("column "+was.Name+" of table "+old.Name, "trigger "+t.Name+" on table "+old.Name)
			case !is.Type.Same(was.Type):
				return errs.SQL(codes.FeatureNotSupported, "cannot alter type of a column used in a trigger definition").WithDetail("trigger %s on table %s depends on column %q", t.Name, old.Name, was.Name)
			}
		}
		t.Columns = slices.Clone(t.Columns)
		for i, name := range t.Columns {
			t.Columns[i] = next.Columns[old.ColumnIndex(name)].Name
		}
	}
	return nil
}

// routinesDeclaredWith lists the routines whose declarations name certain types.
func routinesDeclaredWith(snap *catalog.Snapshot, meant func(catalog.TypeRef) bool) []*catalog.Routine {
	return slices.DeleteFunc(snap.Routines(), func(r *catalog.Routine) bool { return !slices.ContainsFunc(r.Types(), meant) })
}

func routinesOfRows(snap *catalog.Snapshot, oid delta.RelationID) []*catalog.Routine {
	return routinesDeclaredWith(snap, func(t catalog.TypeRef) bool { return row.CompositeClass(snap.CurrentType(t)) == uint32(oid) })
}

func stillNeeded(what, by string) error {
	return errs.SQL(codes.DependentObjectsStillExist, "cannot drop %s because other objects depend on it", what).
		WithDetail("%s depends on %s", by, what).WithHint("Use DROP ... CASCADE to drop the dependent objects too.")
}

// cascadeTo announces that a dependent object is dropped too, or fails without CASCADE.
func (d *definer) cascadeTo(dependent, on string, cascade bool) error {
	if !cascade {
		return stillNeeded(on, dependent)
	}
	d.s.notice(codes.SuccessfulCompletion, "drop cascades to %s", dependent)
	return nil
}

func (d *definer) describeRoutine(r *catalog.Routine) string {
	return "function " + ddl.Signature(d.s.snapshot(), r)
}

// droppedRoutines lists the routines of a DROP, with those that depend on its relations.
func (d *definer) droppedRoutines(st *plan.Drop) ([]*catalog.Routine, error) {
	list, relations := slices.Clone(st.Routines), slices.Clone(st.Relations)
	for _, one := range st.Along {
		if one.Relation != nil && one.Constraint == "" && one.Policy == "" {
			relations = append(relations, one.Relation)
		}
	}
	for _, rel := range relations {
		d.doomed = append(d.doomed, rel.ID)
		for _, r := range append(routinesOfRows(d.s.snapshot(), rel.OID()), routinesUsing(d.s.snapshot(), rel)...) {
			if slices.Contains(list, r) {
				continue
			}
			if err := d.cascadeTo(d.describeRoutine(r), rel.Kind.Word()+" "+rel.Name, st.Cascade); err != nil {
				return nil, err
			}
			list = append(list, r)
		}
	}
	return list, nil
}

// dropRoutines drops routines, and with cascade what calls them.
func (d *definer) dropRoutines(ctx context.Context, list []*catalog.Routine, cascade bool) error {
	list = slices.DeleteFunc(slices.Clone(list), func(r *catalog.Routine) bool { return d.s.snapshot().Routine(r.ID) == nil })
	for i := 0; i < len(list); i++ {
		r := list[i]
		if err := d.lockRoutine(r); err != nil {
			return err
		}
		for _, other := range d.s.snapshot().Routines() {
			if !slices.Contains(other.Needs(), r.ID) || slices.Contains(list, other) {
				continue
			}
			if err := d.cascadeTo(d.describeRoutine(other), d.describeRoutine(r), cascade); err != nil {
				return err
			}
			list = append(list, other)
		}
		for user := d.routineUser(r); user != nil; user = d.routineUser(r) {
			if err := d.cascadeTo(user.name, d.describeRoutine(r), cascade); err != nil {
				return err
			}
			if err := d.s.session.Run(ctx, user.drop); err != nil {
				return err
			}
		}
	}
	for _, r := range list {
		if err := d.add(&catalog.Record{ID: r.ID, Routine: r, Dropped: true}); err != nil {
			return err
		}
	}
	return nil
}

// routineUser returns an object that depends on a routine, or nil. An object that stores the results of another routine, which calls this
// one, counts too.
func (d *definer) routineUser(r *catalog.Routine) *textOwner {
	snap := d.s.snapshot()
	for _, rel := range snap.Relations() {
		if i := slices.IndexFunc(rel.Triggers, func(t catalog.TriggerDef) bool { return t.Function == r.ID }); i >= 0 {
			return ownerOfText(bind.Text{Part: bind.TriggerPart, Name: rel.Triggers[i].Name, Of: rel})
		}
	}
	return textUser(snap, noDomain, func(t bind.Text) bool { return callsRoutine(snap, t, r) })
}

// callsRoutine reports whether a stored text calls a routine, itself or through another routine whose results are stored.
func callsRoutine(snap *catalog.Snapshot, t bind.Text, r *catalog.Routine) bool {
	reachesRoutine := func(x *bind.Reach) bool { return reaches(x, r) }
	return slices.Contains(catalog.CalledIn(*t.SQL), r.ID) || slices.ContainsFunc(pinnedBy(snap, t), reachesRoutine)
}

// dropDeclaredWith drops the routines and the fields of composite types that are declared with a type. all are the types that are dropped.
func (d *definer) dropDeclaredWith(ctx context.Context, t *catalog.UserType, all []*catalog.UserType, cascade bool) error {
	snap, storedName := d.s.snapshot(), `"`+strconv.FormatUint(uint64(t.ID), 10)+`"`
	isType := func(ref catalog.TypeRef) bool { return snap.UserTypeOf(ref) == snap.UserTypeOf(t.OID()) }
	defaultNamesType := func(p catalog.Param) bool { return strings.Contains(p.Default, storedName) }
	var routines []*catalog.Routine
	for _, r := range snap.Routines() {
		inSignature := slices.ContainsFunc(r.Types(), isType)
		if inSignature || slices.Contains(r.Uses.Types, t.ID) || slices.ContainsFunc(r.Params, defaultNamesType) {
			if err := d.cascadeTo(d.describeRoutine(r), "type "+t.Name, cascade); err != nil {
				return err
			}
			routines = append(routines, r)
		}
	}
	err := d.dropRoutines(ctx, routines, cascade)
	for err == nil { // Each round removes one field, or its whole composite type if the statement drops that too.
		u, field := fieldOfType(d.s.snapshot(), t)
		if u == nil {
			break
		}
		if i := slices.IndexFunc(all, func(other *catalog.UserType) bool { return other.ID == u.ID }); i >= 0 {
			if err = d.dropDeclaredWith(ctx, u, all, cascade); err == nil {
				err = d.dropTypes(ctx, all[i:i+1], cascade)
			}
		} else if err = d.cascadeTo("column "+field+" of composite type "+u.Name, "type "+t.Name, cascade); err == nil {
			err = d.s.session.Run(ctx, "ALTER TYPE "+sql.Quote(u.Schema)+"."+sql.Quote(u.Name)+" DROP ATTRIBUTE "+sql.Quote(field))
		}
	}
	return err
}

// fieldOfType finds a field of a composite type that has the type or collation t.
func fieldOfType(snap *catalog.Snapshot, t *catalog.UserType) (_ *catalog.UserType, field string) {
	for _, u := range snap.Types() {
		for _, f := range u.Fields {
			if f.Type.Composite() == t.OID() || f.Type.EnumOID() == t.OID() || catalog.CollationID(f.Collation) == t.ID {
				return u, f.Name
			}
		}
	}
	return nil, ""
}
