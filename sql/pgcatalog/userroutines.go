package pgcatalog

import (
	"cmp"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/settings"
	"github.com/miracledb/miracledb/views/catalog"
)

// withUsers combines two builders: constant for the built-in objects, whose rows are cached, and users for the objects that users create.
func withUsers(constant, users func(*scan)) func(*scan) {
	return func(c *scan) {
		if c.keeping {
			constant(c)
		} else {
			users(c)
		}
	}
}

var languageOIDs = map[string]int{"internal": 12, "sql": 14, "plpgsql": bind.PLpgSQL}

func userProcs(c *scan) {
	for _, r := range c.snapshot.Routines() {
		f := fields{"oid": num(r.ID), "proname": text(r.Name), "pronamespace": num(namespaceNamed(c.snapshot, r.Schema)), "proowner": num(r.OwnerID()),
			"prolang": num(languageOIDs[r.Language]), "procost": row.NewFloat(cmp.Or(r.Cost, 100)), "prokind": char(r.Kind[0]),
			"prosecdef": boolean(r.SecurityDefiner), "proleakproof": boolean(r.Leakproof), "proisstrict": boolean(r.Strict), "proretset": boolean(r.Set),
			"provolatile": char(r.Volatility[0]), "proparallel": char(cmp.Or(r.Parallel, "unsafe")[0]), "prorettype": num(c.snapshot.CurrentType(r.Result)),
			"prosrc": text(r.Body), "proacl": aclText(c.roles(), r.ACL)}
		if r.Set {
			f["prorows"] = row.NewFloat(cmp.Or(r.Rows, 1000))
		}
		if len(r.Settings) > 0 {
			f["proconfig"] = texts(spelledSettings(r))
		}
		if r.StandardBody != "" {
			f["prosrc"], f["prosqlbody"] = text(""), text(c.describer().standardBody(r))
		}
		if r.Kind == catalog.Aggregate {
			f["prosrc"], f["procost"] = text("aggregate_dummy"), row.NewFloat(1)
		}
		c.paramFields(r, f)
		c.add(f)
	}
}

func spelledSettings(r *catalog.Routine) (list []string) {
	for _, setting := range r.Settings {
		name, value, _ := strings.Cut(setting, "=")
		if p := settings.Lookup(name); p != nil {
			name = p.Name
		}
		list = append(list, name+"="+value)
	}
	return list
}

func (c *scan) paramFields(r *catalog.Routine, f fields) {
	var inputs, all []row.OID
	var modes, labels, defaults []string
	for _, p := range r.Params {
		t := c.snapshot.CurrentType(p.Type)
		all, modes, labels = append(all, t), append(modes, string(p.Mode)), append(labels, p.Name)
		if p.IsInput() {
			inputs = append(inputs, t)
		}
		if p.Mode == catalog.Variadic {
			f["provariadic"] = num(cmp.Or(c.snapshot.ResolveType(t).Element().CatalogOID(), expr.AnyElement))
		}
		if p.Default != "" {
			defaults = append(defaults, c.describer().paramDefault(p))
		}
	}
	f["pronargs"], f["proargtypes"] = num(len(inputs)), numbers(inputs)
	f["pronargdefaults"], f["proargdefaults"] = num(len(defaults)), some(strings.Join(defaults, ", "))
	if strings.Trim(strings.Join(modes, ""), "i") != "" { // Some parameter has another mode than IN.
		f["proallargtypes"], f["proargmodes"] = numbers(all), texts(modes)
	}
	if strings.Join(labels, "") != "" {
		f["proargnames"] = texts(labels)
	}
}

func userAggregates(c *scan) {
	support := func(name string) row.Value {
		if ids := catalog.CalledIn(name); ids != nil {
			return num(ids[0])
		}
		if path, _ := expr.SplitName(name); len(path) > 0 {
			return num(expr.Overloads(path[len(path)-1])[0].OID)
		}
		return num(0)
	}
	for _, r := range c.snapshot.Routines() {
		if r.Kind != catalog.Aggregate {
			continue
		}
		f := fields{"aggfnoid": num(r.ID), "aggkind": char('n'), "aggtranstype": num(c.snapshot.CurrentType(r.Fold.State)), "aggfinalmodify": char('r'),
			"aggmfinalmodify": char('r'), "aggtransfn": support(r.Fold.Step), "aggfinalfn": support(r.Fold.Final), "aggcombinefn": support(r.Fold.Combine)}
		if r.Fold.Initial != nil {
			f["agginitval"] = text(*r.Fold.Initial)
		}
		c.add(f)
	}
}

func (c *scan) callableProcs() (list []proc) {
	all := &scan{session: c.session, snapshot: c.snapshot, rel: relationNamed("pg_catalog.pg_proc")}
	userProcs(all)
	for _, r := range all.out {
		if of := &c.snapshot.Routine(id(r[0])).Access; c.session.Subject().Owns(of) || c.session.Subject().May(of, catalog.ClassFunction, catalog.Execute) {
			list = append(list, proc{r})
		}
	}
	return list
}

func (c *scan) schemaOfProc(p proc) string {
	if r := c.snapshot.Routine(id(p.get("oid"))); r != nil {
		return r.Schema
	}
	return "pg_catalog"
}

// routineFields corrects a row of information_schema.routines if a user has created the routine.
func (c *scan) routineFields(p proc, result row.Type, f fields) {
	r := c.snapshot.Routine(id(p.get("oid")))
	if r == nil {
		return
	}
	f["external_language"], f["external_name"] = text(strings.ToUpper(r.Language)), row.Null
	if r.Language == "sql" {
		f["routine_body"] = text("SQL")
	}
	if r.SecurityDefiner {
		f["security_type"] = text("DEFINER")
	}
	if r.Kind == catalog.Procedure {
		f["routine_type"], f["data_type"] = text("PROCEDURE"), row.Null
	} else if row.IsEnum(result.OID) || result.OID == row.Record && result.Composite() != 0 {
		f["data_type"] = text("USER-DEFINED")
	}
}

func routineComments(s *catalog.Snapshot) (out []partComment) {
	for _, r := range s.Routines() {
		out = append(out, partComment{procOID, r.ID, r.Comment})
	}
	for _, u := range s.Types() {
		out = append(out, partComment{typeOID, u.ID, u.Comment})
	}
	for _, r := range objectsOf(s).users {
		for _, t := range r.Triggers {
			out = append(out, partComment{triggerOID, t.ID, t.Comment})
		}
	}
	return slices.DeleteFunc(out, func(c partComment) bool { return c.text == "" })
}

// composites lists the composite types, and none while constant rows are computed.
func (c *scan) composites() []*catalog.UserType {
	return slices.DeleteFunc(c.snapshot.Types(), func(u *catalog.UserType) bool { return c.keeping || !u.IsComposite() })
}

// rowTypes adds the row types of relations to pg_type.
func (c *scan) rowTypes(procs map[string]row.OID) {
	for _, r := range c.users() {
		if !r.HasRowType() {
			continue
		}
		t := row.CompositeOf(row.CompositeOID(uint32(r.OID())), r.Name, nil)
		for _, t := range []row.Type{t, t.Array()} {
			info, _ := t.Info()
			c.placeType(typeRow(procs, info), info, r.Schema, &catalog.Access{Owner: r.Owner})
		}
	}
}

// placeType adds a user's type, or its array type, to pg_type.
func (c *scan) placeType(f fields, t *row.TypeInfo, schema string, of *catalog.Access) {
	f["typnamespace"], f["typowner"] = num(namespaceNamed(c.snapshot, schema)), num(of.OwnerID())
	if t.Kind == 'c' {
		f["typrelid"], f["typacl"] = num(row.CompositeClass(t.OID)), aclText(c.roles(), of.ACL)
	}
	c.add(f)
}

// routineDependencies reports the rows of pg_depend about routines, triggers and composite types, by which pg_dump orders them.
func (c *scan) routineDependencies(depend func(class int, oid delta.RelationID, onClass int, on delta.RelationID, kind byte)) {
	onType := func(class int, oid delta.RelationID, t catalog.TypeRef) {
		if u := c.snapshot.UserTypeOf(t); u != nil {
			depend(class, oid, typeOID, u.ID, 'n')
		} else if r := c.snapshot.RelationOfType(t); r != nil {
			depend(class, oid, typeOID, delta.RelationID(row.CompositeOID(uint32(r.OID()))), 'n')
		}
	}
	onCalled := func(class int, oid delta.RelationID, stored string) {
		for _, called := range c.reached(stored) {
			depend(class, oid, procOID, called, 'n')
		}
	}
	for _, r := range c.snapshot.Routines() {
		depend(procOID, r.ID, namespaceOID, namespaceNamed(c.snapshot, r.Schema), 'n')
		for _, t := range r.Types() {
			onType(procOID, r.ID, t)
		}
		for _, t := range r.Uses.Types {
			onType(procOID, r.ID, row.OID(t))
		}
		for _, rel := range c.snapshot.RelationsUsedBy(r) {
			depend(procOID, r.ID, classOID, rel.OID(), 'n')
			if use := r.Uses.Of(rel); use != nil && use.Key {
				depend(procOID, r.ID, constraintOID, constraintOIDs+rel.KeyID, 'n')
			}
		}
		for _, needed := range r.Needs() {
			depend(procOID, r.ID, procOID, needed, 'n')
		}
	}
	for _, u := range c.snapshot.Types() {
		for _, f := range u.Fields {
			onType(typeOID, u.ID, f.Type.CatalogOID())
		}
		if u.Domain != nil {
			_, stored := bind.DomainTexts(u, c.snapshot.Enums())
			for _, t := range stored {
				onCalled(typeOID, u.ID, *t.SQL)
			}
		}
	}
	for _, r := range c.users() {
		if r.HasRowType() {
			depend(typeOID, delta.RelationID(row.CompositeOID(uint32(r.OID()))), classOID, r.OID(), 'i')
		}
		onCalled(rewriteOID, ruleOID(r), r.Query)
		for i, col := range visibleColumns(r) {
			onType(classOID, r.OID(), col.Type.CatalogOID())
			if col.Domain != nil {
				onType(classOID, r.OID(), row.OID(col.Domain.ID))
			}
			onCalled(attrdefOID, delta.RelationID(defaultOID(r, int16(i+1))), col.Expression())
		}
		for _, x := range r.Checks {
			onCalled(constraintOID, x.ID, x.Expr)
		}
		for _, p := range r.Policies {
			onCalled(policyClassOID, p.ID, p.Using+" "+p.Check)
		}
		for _, t := range r.Triggers {
			depend(triggerOID, t.ID, classOID, r.OID(), 'a')
			depend(triggerOID, t.ID, procOID, t.Function, 'n')
		}
	}
}

// reached lists the routines that a stored text calls, directly or through other routines.
func (c *scan) reached(stored string) []delta.RelationID {
	ids := catalog.CalledIn(stored)
	for _, called := range ids {
		if r := c.snapshot.Routine(called); r != nil {
			for callee := range bind.ReachOf(c.snapshot, r).Callees {
				ids = append(ids, callee.ID)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
