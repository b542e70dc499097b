package pgcatalog

import (
	"regexp"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/views/catalog"
)

// aclText is an ACL as an array of aclitem: grantee=rights/grantor, with * behind a right that may be passed on.
func aclText(roles *auth.Roles, acl catalog.ACL) row.Value {
	if acl == nil {
		return row.Null
	}
	out := []string{}
	for _, g := range acl {
		out = append(out, itemName(roles, g.To)+"="+letters(g)+"/"+itemName(roles, g.By))
	}
	return texts(out)
}

func letters(g catalog.Grant) string {
	var b strings.Builder
	for i := range catalog.Letters {
		if g.Rights&(1<<i) == 0 {
			continue
		}
		b.WriteByte(catalog.Letters[i])
		if g.Options&(1<<i) != 0 {
			b.WriteByte('*')
		}
	}
	return b.String()
}

// itemName is a role's name in an aclitem (putid): quoted unless it has only letters, digits and _.
func itemName(roles *auth.Roles, oid uint32) string {
	if oid == catalog.Everybody {
		return ""
	}
	name := roles.Name(oid)
	if name == "" {
		return decimal(oid)
	}
	needsQuotes := func(c rune) bool {
		isLetter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z'
		isDigit := c >= '0' && c <= '9'
		return !isLetter && !isDigit && c != '_'
	}
	if strings.ContainsFunc(name, needsQuotes) {
		return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
	}
	return name
}

const itemNamePattern = `((?:[[:alnum:]_[:^ascii:]]|"[^"]*")*)`

// itemSyntax matches an aclitem. Its groups are the grantee, the rights and the grantor.
var itemSyntax = regexp.MustCompile(`^\s*(?:(?:group|user)\s+)?` + itemNamePattern + `\s*=([arwdDxtXUCTcsAR*]*)(?:/\s*` + itemNamePattern + `)?\s*$`)

// quotedPart matches a quoted part of a name in an aclitem.
var quotedPart = regexp.MustCompile(`"(?:[^"]|"")*"`)

// parseItem reads an aclitem. Without a grantor, its grantor is the first superuser. Errors: 22P02, 42704.
func parseItem(roles *auth.Roles, s string) (g catalog.Grant, err error) {
	parts := itemSyntax.FindStringSubmatch(s)
	if parts == nil || strings.HasSuffix(strings.TrimSpace(s), "/") {
		return g, errs.SQL(codes.InvalidTextRepresentation, "invalid input syntax for type aclitem: \"%s\"", s).WithHint("Write grantee=privileges/grantor.")
	}
	find := func(spelled string, otherwise uint32) uint32 {
		name := quotedPart.ReplaceAllStringFunc(spelled, func(q string) string { return strings.ReplaceAll(q[1:len(q)-1], `""`, `"`) })
		if r := roles.ByName(name); r != nil {
			return r.OID
		}
		if name != "" && err == nil {
			err = errs.SQL(codes.UndefinedObject, "role %q does not exist", name)
		}
		return otherwise
	}
	g.To, g.By = find(parts[1], catalog.Everybody), find(parts[3], roles.Root().Role.OID)
	rights := parts[2]
	for i, c := range rights {
		at := strings.IndexRune(catalog.Letters, c)
		if at < 0 {
			continue
		}
		g.Rights |= 1 << at
		if strings.HasPrefix(rights[i+1:], "*") {
			g.Options |= 1 << at
		}
	}
	return g, err
}

// grantFunctions are the functions about privileges, such as has_table_privilege.
var grantFunctions = map[string]function{
	"acldefault": func(d *describer, args []row.Value) (row.Value, error) {
		kind := args[0].Str()
		class, ok := map[string]catalog.Class{"c": catalog.ClassColumn, "r": catalog.ClassRelation, "s": catalog.ClassSequence, "d": catalog.ClassDatabase,
			"f": catalog.ClassFunction, "l": catalog.ClassLanguage, "n": catalog.ClassSchema, "F": catalog.ClassWrapper, "S": catalog.ClassServer,
			"T": catalog.ClassType}[kind]
		if !ok {
			return row.Null, nil
		}
		return aclText(d.session.Subject().Roles, class.Default(uint32(args[1].Int()))), nil
	},
	"aclitemin": func(d *describer, args []row.Value) (row.Value, error) {
		roles := d.session.Subject().Roles
		g, err := parseItem(roles, args[0].Str())
		if err != nil {
			return row.Null, err
		}
		return aclText(roles, catalog.ACL{g}).List()[0], nil
	},
	"aclexplode": func(d *describer, args []row.Value) (row.Value, error) {
		var out []row.Value
		for _, item := range args[0].List() {
			if item.IsNull() {
				continue
			}
			g, err := parseItem(d.session.Subject().Roles, item.Str())
			if err != nil {
				return row.Null, err
			}
			for i := range catalog.Letters {
				if one := catalog.Right(1) << i; g.Rights&one != 0 {
					out = append(out, row.NewList([]row.Value{num(g.By), num(g.To), text(one.Words()[0]), boolean(g.Options&one != 0)}))
				}
			}
		}
		return row.NewList(out), nil
	},
	"has_table_privilege":      relationPrivilege(false),
	"has_sequence_privilege":   sequencePrivilege,
	"has_any_column_privilege": relationPrivilege(true),
	"has_column_privilege":     columnPrivilege,
	"has_schema_privilege": objectPrivilege(2, catalog.ClassSchema, func(d *describer, v row.Value) (*catalog.Access, error) {
		for _, n := range d.snapshot.Namespaces() {
			if identifies(v, n.Name, n.ID) {
				return &n.Access, nil
			}
		}
		if v.Kind() == row.KindText {
			return nil, errs.SQL(codes.InvalidSchemaName, "schema \"%s\" does not exist", v.Str())
		}
		return nil, nil
	}),
	"has_database_privilege": objectPrivilege(2, catalog.ClassDatabase, func(d *describer, v row.Value) (*catalog.Access, error) {
		for _, n := range d.snapshot.Databases() {
			if identifies(v, n.Name, n.ID) {
				return &n.Access, nil
			}
		}
		if v.Kind() == row.KindText {
			return nil, errs.SQL(codes.InvalidCatalogName, "database \"%s\" does not exist", v.Str())
		}
		return nil, nil
	}),
	"has_function_privilege": builtinPrivilege(catalog.ClassFunction, "regprocin"),
	"has_type_privilege":     builtinPrivilege(catalog.ClassType, "regtypein"),
	"pg_has_role":            hasRole,
	"row_security_active": func(d *describer, args []row.Value) (row.Value, error) {
		r, err := d.relationGiven(args[0])
		if r == nil || err != nil {
			return row.Null, err
		}
		return boolean(!d.session.Subject().Bypasses(r)), nil
	},
}

// asked returns the role that a function such as has_table_privilege asks about, and the remaining arguments. own is the number of
// arguments of the form without a role, which asks about the session's role. The role is nil for an OID that no role has.
func (d *describer) asked(args []row.Value, own int) (*auth.Subject, []row.Value, error) {
	if len(args) == own {
		return d.session.Subject(), args, nil
	}
	roles := d.session.Subject().Roles
	database, _ := d.snapshot.Database(d.session.Database())
	if args[0].Kind() != row.KindText {
		return roles.Subject(uint32(args[0].Int()), database), args[1:], nil
	}
	if args[0].Str() == "public" {
		return auth.Nobody(roles), args[1:], nil
	}
	r := roles.ByName(args[0].Str())
	if r == nil {
		return nil, nil, errs.SQL(codes.UndefinedObject, "role \"%s\" does not exist", args[0].Str())
	}
	return roles.Subject(r.OID, database), args[1:], nil
}

// wanted is one of the rights of a text such as "SELECT, INSERT WITH GRANT OPTION".
type wanted struct {
	right  catalog.Right
	option bool
}

func parseWanted(text string, c catalog.Class) (out []wanted, err error) {
	for _, part := range strings.Split(text, ",") {
		word, option := strings.CutSuffix(strings.ToUpper(strings.TrimSpace(part)), " WITH GRANT OPTION")
		right := catalog.RightNamed(strings.TrimSpace(word))
		if right == 0 || right&^c.Rights() != 0 {
			return nil, errs.SQL(codes.InvalidParameterValue, "unrecognized privilege type: \"%s\"", strings.TrimSpace(part))
		}
		out = append(out, wanted{right, option})
	}
	return out, nil
}

// holds reports whether a role has one of the rights.
func holds(w *auth.Subject, a *catalog.Access, c catalog.Class, list []wanted) bool {
	for _, x := range list {
		if x.option {
			if _, may := w.Options(a, a.Grants(c), x.right); may == x.right {
				return true
			}
		} else if w.May(a, c, x.right) {
			return true
		}
	}
	return false
}

func objectPrivilege(own int, c catalog.Class, find func(*describer, row.Value) (*catalog.Access, error)) function {
	return func(d *describer, args []row.Value) (row.Value, error) {
		who, args, err := d.asked(args, own)
		if err != nil {
			return row.Null, err
		}
		a, err := find(d, args[0])
		if err != nil {
			return row.Null, err
		}
		list, err := parseWanted(args[1].Str(), c)
		if a == nil && args[0].Kind() != row.KindText { // the OID of an object that is gone
			return row.Null, err
		}
		return boolean(a != nil && who != nil && holds(who, a, c, list)), err
	}
}

// named calls the input function in, such as regtypein. init sets it, because a direct use of functions would be an initialization cycle.
var named func(d *describer, in string, name row.Value) (row.Value, error)

func init() {
	named = func(d *describer, in string, name row.Value) (row.Value, error) {
		return functions[in](d, []row.Value{name})
	}
}

// builtinPrivilege returns has_function_privilege or has_type_privilege. in is the input function that resolves the name of the object.
func builtinPrivilege(c catalog.Class, in string) function {
	return objectPrivilege(2, c, func(d *describer, v row.Value) (*catalog.Access, error) {
		if v.Kind() == row.KindText && c == catalog.ClassFunction {
			if own, _ := named(d, "regprocedurein", v); !own.IsNull() {
				v = own
			}
		}
		if v.Kind() == row.KindText {
			var err error
			name, _, _ := strings.Cut(v.Str(), "(")
			v = text(name)
			if v, err = named(d, in, v); err != nil || v.IsNull() {
				return nil, err
			}
		}
		if u, ok := d.snapshot.TypeByID(row.OID(v.Int())); ok && c == catalog.ClassType {
			return &u.Access, nil
		}
		if r := d.snapshot.Routine(id(v)); r != nil && c == catalog.ClassFunction {
			return &r.Access, nil
		}
		a, _ := d.snapshot.Builtin(c, uint32(v.Int()))
		return &a, nil
	})
}

// relationGiven finds a relation that is named or given by its OID (42P01).
func (d *describer) relationGiven(v row.Value) (*catalog.Relation, error) {
	if v.Kind() == row.KindText {
		oid, err := relationIn(d, []row.Value{v})
		if err != nil {
			return nil, err
		}
		if oid.IsNull() {
			return nil, errs.SQL(codes.UndefinedTable, "relation \"%s\" does not exist", v.Str())
		}
		v = oid
	}
	return d.relation(v), nil
}

// absent answers a question about privileges on what is no table: false for an index, and NULL for an OID that nothing has.
func (d *describer) absent(v row.Value) row.Value {
	if v.Kind() != row.KindText {
		if _, ok := d.index(id(v)); !ok {
			return row.Null
		}
	}
	return boolean(false)
}

func sequencePrivilege(d *describer, args []row.Value) (row.Value, error) {
	given := args[len(args)-2]
	r, err := d.relationGiven(given)
	if err != nil {
		return row.Null, err
	}
	if r != nil && r.Kind != catalog.Sequence {
		return row.Null, errs.SQL(codes.WrongObjectType, "\"%s\" is not a sequence", r.Name)
	}
	if r == nil && !d.absent(given).IsNull() {
		return row.Null, errs.SQL(codes.WrongObjectType, "an index is not a sequence")
	}
	return relationPrivilege(false)(d, args)
}

func relationPrivilege(anyColumn bool) function {
	return func(d *describer, args []row.Value) (row.Value, error) {
		who, args, err := d.asked(args, 2)
		if err != nil {
			return row.Null, err
		}
		r, err := d.relationGiven(args[0])
		if r == nil || err != nil {
			return d.absent(args[0]), err
		}
		if who == nil {
			return boolean(false), nil
		}
		list, err := parseWanted(args[1].Str(), r.Class())
		if err != nil || holds(who, &r.Access, r.Class(), list) {
			return boolean(err == nil), err
		}
		for i := range r.Columns {
			for _, x := range list {
				if anyColumn && who.MayColumn(&r.Columns[i], x.right) {
					return boolean(true), nil
				}
			}
		}
		return boolean(false), nil
	}
}

func columnPrivilege(d *describer, args []row.Value) (row.Value, error) {
	who, args, err := d.asked(args, 3)
	if err != nil {
		return row.Null, err
	}
	r, err := d.relationGiven(args[0])
	if r == nil || err != nil {
		return d.absent(args[0]), err
	}
	if who == nil {
		return boolean(false), nil
	}
	var column *catalog.Column
	byName := args[1].Kind() == row.KindText // Otherwise the argument is the column's number.
	for i, c := range visibleColumns(r) {
		if byName && c.Name == args[1].Str() || !byName && int64(i+1) == args[1].Int() {
			column = c
		}
	}
	if byName && r.SystemColumn(args[1].Str()) >= 0 {
		column = &r.Columns[r.SystemColumn(args[1].Str())]
	}
	if column == nil {
		if byName {
			return row.Null, errs.SQL(codes.UndefinedColumn, "column \"%s\" of relation \"%s\" does not exist", args[1].Str(), r.Name)
		}
		return row.Null, nil
	}
	list, err := parseWanted(args[2].Str(), catalog.ClassColumn)
	if err != nil || holds(who, &r.Access, r.Class(), list) {
		return boolean(err == nil), err
	}
	for _, x := range list {
		if !x.option && who.MayColumn(column, x.right) {
			return boolean(true), nil
		}
	}
	return boolean(false), nil
}

// identifies reports whether an argument, which is a name or an OID, means the object with this name and OID.
func identifies(arg row.Value, name string, oid delta.RelationID) bool {
	if arg.Kind() == row.KindText {
		return arg.Str() == name
	}
	return id(arg) == oid
}

func hasRole(d *describer, args []row.Value) (row.Value, error) {
	who, args, err := d.asked(args, 2)
	if err != nil {
		return row.Null, err
	}
	oid := uint32(0)
	if args[0].Kind() == row.KindText {
		r := d.session.Subject().Roles.ByName(args[0].Str())
		if r == nil {
			return row.Null, errs.SQL(codes.UndefinedObject, "role \"%s\" does not exist", args[0].Str())
		}
		oid = r.OID
	} else {
		oid = uint32(args[0].Int())
	}
	for _, part := range strings.Split(args[1].Str(), ",") {
		word, option := strings.CutSuffix(strings.ToUpper(strings.TrimSpace(part)), " WITH GRANT OPTION")
		if !option {
			word, option = strings.CutSuffix(word, " WITH ADMIN OPTION")
		}
		switch {
		case word != "USAGE" && word != "MEMBER":
			return row.Null, errs.SQL(codes.InvalidParameterValue, "unrecognized privilege type: \"%s\"", strings.TrimSpace(part))
		case who == nil:
		case option && who.Administers(oid), !option && word == "USAGE" && who.Has(oid), !option && word == "MEMBER" && who.Member(oid):
			return boolean(true), nil
		}
	}
	return boolean(false), nil
}

func pgDefaultACL(c *scan) {
	for _, d := range c.snapshot.DefaultACLs() {
		class := byte(d.Class)
		if d.Class == catalog.ClassSequence {
			class = 'S'
		}
		c.add(fields{"oid": num(d.ID), "defaclrole": num(d.Role), "defaclnamespace": num(d.Schema), "defaclobjtype": char(class),
			"defaclacl": aclText(c.roles(), d.ACL)})
	}
}

// policyCondition is a condition of a policy as a pg_node_tree, and as text.
func (c *scan) policyCondition(r *catalog.Relation, s string) (tree, plain row.Value) {
	if s == "" {
		return row.Null, row.Null
	}
	p := c.describer().expression(s, r, row.T(row.Bool))
	return p.tree(), text(p.plain)
}

func pgPolicy(c *scan) {
	for _, r := range c.users() {
		for _, p := range r.Policies {
			using, _ := c.policyCondition(r, p.Using)
			check, _ := c.policyCondition(r, p.Check)
			c.add(fields{"oid": num(p.ID), "polname": text(p.Name), "polrelid": num(r.OID()), "polcmd": text(p.Command), "polpermissive": boolean(!p.Restrictive),
				"polroles": numbers(p.Roles), "polqual": using, "polwithcheck": check})
		}
	}
}

var policyCommands = map[string]string{"r": "SELECT", "a": "INSERT", "w": "UPDATE", "d": "DELETE", "*": "ALL"}

func policyKind(p catalog.Policy) string {
	if p.Restrictive {
		return "RESTRICTIVE"
	}
	return "PERMISSIVE"
}

func (c *scan) policyRoles(p catalog.Policy) []string {
	names := []string{}
	for _, oid := range p.Roles {
		name := c.roles().Name(oid)
		if oid == catalog.Everybody {
			name = "public"
		}
		names = append(names, name)
	}
	return names
}

func pgPolicies(c *scan) {
	for _, r := range c.users() {
		for _, p := range r.Policies {
			_, using := c.policyCondition(r, p.Using)
			_, check := c.policyCondition(r, p.Check)
			c.add(fields{"schemaname": text(r.Schema), "tablename": text(r.Name), "policyname": text(p.Name), "permissive": text(policyKind(p)),
				"roles": texts(c.policyRoles(p)), "cmd": text(policyCommands[p.Command]), "qual": using, "with_check": check})
		}
	}
}

// pgInitPrivs are the rights that objects of the server itself have from the beginning. pg_dump leaves them out.
func pgInitPrivs(c *scan) {
	for _, r := range c.snapshot.Relations() {
		if (r.Kind == catalog.System || r.Kind == catalog.Raw) && r.ACL != nil {
			c.add(fields{"objoid": num(r.OID()), "classoid": num(classOID), "privtype": char('i'), "initprivs": aclText(c.roles(), r.ACL)})
		}
	}
	for _, n := range c.snapshot.Namespaces() {
		if n.Name == "pg_catalog" || n.Name == "information_schema" {
			c.add(fields{"objoid": num(n.ID), "classoid": num(namespaceOID), "privtype": char('i'), "initprivs": aclText(c.roles(), n.ACL)})
		}
	}
}
