package pgcatalog

import (
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/views/catalog"
)

// methodOID is the access method of an index in pg_am.
func methodOID(method string) int {
	if oid, ok := map[string]int{"hash": 405, "gist": 783, "gin": 2742, "spgist": 4000, "brin": 3580}[method]; ok {
		return oid
	}
	return btreeOID
}

func pgClass(c *scan) {
	for _, u := range c.composites() {
		c.add(fields{"oid": num(row.CompositeClass(u.OID())), "relname": text(u.Name), "relnamespace": num(namespaceNamed(c.snapshot, u.Schema)),
			"reltype": num(u.ID), "relowner": num(u.OwnerID()), "relpersistence": char('p'), "relkind": char('c'), "relnatts": num(len(u.Fields)),
			"reltuples": row.NewFloat(-1), "relispopulated": boolean(true), "relreplident": char('n')})
	}
	for _, r := range c.over {
		c.addClass(r)
		for _, x := range indexesOf(r) {
			c.add(fields{"oid": num(x.id), "relname": text(x.name), "relnamespace": num(namespaceOf(c.snapshot, r)),
				"relowner": num(r.OwnerID()), "relam": num(methodOID(x.more.Method)), "relfilenode": num(x.id), "relpages": num(1),
				"reltuples": row.NewFloat(float64(c.stored(r).rows)), "relpersistence": c.persistence(r), "relkind": char('i'),
				"relnatts": num(len(x.columns)), "relispopulated": boolean(true), "relreplident": char('n')})
		}
	}
}

func (c *scan) addClass(r *catalog.Relation) {
	f := fields{"oid": num(r.OID()), "relname": text(r.Name), "relnamespace": num(namespaceOf(c.snapshot, r)),
		"relowner": num(r.OwnerID()), "relacl": aclText(c.roles(), r.ACL), "relrowsecurity": boolean(r.Security.Enabled),
		"relforcerowsecurity": boolean(r.Forced), "relpersistence": c.persistence(r), "relkind": char(relkind(r)),
		"relnatts": num(len(visibleColumns(r))), "relchecks": num(len(r.Checks)), "relhasindex": boolean(len(indexesOf(r)) > 0),
		"relispopulated": boolean(true), "relreplident": char('n'), "reltuples": row.NewFloat(-1)}
	switch relkind(r) {
	case 'v':
		f["relhasrules"], f["relhastriggers"] = boolean(r.Kind == catalog.View), boolean(len(r.Triggers) > 0)
	case 'f':
	case 'S':
		f["relfilenode"], f["relpages"] = num(r.ID), num(1)
	default:
		f["relam"], f["relfilenode"] = num(accessMethod(r)), num(r.ID)
		if r.Kind != catalog.System {
			f["relreplident"], f["relhastriggers"] = char('d'), boolean(c.hasTriggers(r))
		}
		if r.FullIdentity {
			f["relreplident"] = char('f')
		}
		f["relhasrules"] = boolean(r.Kind == catalog.MaterializedView)
	}
	if c.showsAsTable(r) {
		f["relkind"] = char('r')
	}
	if r.Kind != catalog.System {
		if r.HasRowType() {
			f["reltype"] = num(row.CompositeOID(uint32(r.OID())))
		}
		if r.Kind != catalog.Raw {
			f["reloptions"] = options(r)
		}
		if r.Kind == catalog.Sequence {
			f["reltuples"] = row.NewFloat(1)
		} else if r.Kind != catalog.View {
			s := c.stored(r)
			f["reltuples"], f["relpages"] = row.NewFloat(float64(s.rows)), num(s.bytes/8192)
		}
	}
	c.add(f)
}

// persistence calls an unlogged table permanent on a follower: pg_dump leaves out the rows of a standby's unlogged tables.
func (c *scan) persistence(r *catalog.Relation) row.Value {
	switch {
	case r.Temporary():
		return char('t')
	case r.Unlogged && c.session.Settings().Value("in_hot_standby") != "on":
		return char('u')
	}
	return char('p')
}

// accessMethod says how a relation's rows are kept.
func accessMethod(r *catalog.Relation) int {
	if r.Kind == catalog.Stream {
		return columnarOID
	}
	return heapOID
}

type stored struct{ rows, bytes int64 }

func (c *scan) stored(r *catalog.Relation) stored {
	rows, bytes := c.session.Stats(r.ID)
	return stored{rows, bytes}
}

func pgAttribute(c *scan) {
	for _, u := range c.composites() {
		for i, f := range u.Fields {
			c.addAttribute(&catalog.Relation{ID: delta.RelationID(row.CompositeClass(u.OID()))}, int16(i+1), &catalog.Column{Name: f.Name, Type: f.Type, Collation: f.Collation})
		}
	}
	for _, r := range c.over {
		for i, col := range visibleColumns(r) {
			c.addAttribute(r, int16(i+1), col)
		}
		for n, i := range r.SystemColumns() {
			// A hidden system column is listed only for its grants, which pg_dump needs. Its attnum is negative, below those of PostgreSQL's
			// system columns, so that no tool takes it for a declared column.
			if len(r.Columns[i].ACL) > 0 {
				c.addAttribute(r, int16(-1-len(catalog.SystemColumnNames)-n), &r.Columns[i])
			}
		}
		for _, x := range indexesOf(r) {
			for i, k := range x.columns {
				col := catalog.Column{Name: "expr", Type: r.TypeOf(k)}
				if k >= 0 {
					col.Name = r.Columns[k].Name
				}
				c.addAttribute(&catalog.Relation{ID: x.id}, int16(i+1), &col)
			}
		}
	}
}

func (c *scan) addAttribute(r *catalog.Relation, attnum int16, col *catalog.Column) {
	info, ok := row.Info(col.Type.OID)
	if !ok {
		info, _ = row.Info(row.Text)
	}
	dims := 0
	if row.IsArray(info.OID) && info.Len == -1 && info.Array == 0 {
		dims = 1
	}
	typ, mod := num(info.OID), num(col.Type.TypMod())
	if col.Type.Composite() != 0 {
		typ = num(col.Type.CatalogOID())
	}
	if col.Domain != nil {
		typ, mod = num(col.Domain.ID), num(-1)
	}
	c.add(fields{"attrelid": num(r.OID()), "attname": text(col.Name), "atttypid": typ, "attstattarget": num(-1),
		"attlen": num(info.Len), "attnum": num(attnum), "attndims": num(dims), "attcacheoff": num(-1),
		"atttypmod": mod, "attbyval": boolean(info.ByVal), "attalign": char(info.Align),
		"attstorage": char(info.Storage), "attnotnull": boolean(notNull(r, col)), "atthasdef": boolean(hasDefault(col)),
		"attidentity": text(col.Identity), "attgenerated": text(generation(col)),
		"attislocal": boolean(true), "attoptions": optionList(quotedHeader(col.Options)), "attacl": aclText(c.roles(), col.ACL), "attcollation": num(collationOf(col, info.Collation))})
}

// hasDefault reports whether a column has a row in pg_attrdef.
func hasDefault(c *catalog.Column) bool {
	if c.Domain != nil && c.Generated == "" {
		switch {
		case c.Domain.NullDefault: // DEFAULT NULL is the column's own default, which overrides the domain's.
			return true
		case c.Domain.Default: // The default belongs to the domain.
			return false
		}
	}
	return c.Expression() != "" && c.Identity == ""
}

// generation is attgenerated: "s" for a generated column, which is stored.
func generation(c *catalog.Column) string {
	if c.Generated != "" {
		return "s"
	}
	return ""
}

func pgAttrdef(c *scan) {
	d := c.describer()
	for _, r := range c.users() {
		for i, col := range visibleColumns(r) {
			if n, s := int16(i+1), d.defaultOf(r, col); s.plain != "" {
				c.add(fields{"oid": num(defaultOID(r, n)), "adrelid": num(r.OID()), "adnum": num(n), "adbin": s.tree()})
			}
		}
	}
}

func pgNamespace(c *scan) {
	for _, n := range c.snapshot.Namespaces() {
		c.add(fields{"oid": num(n.ID), "nspname": text(n.Name), "nspowner": num(n.OwnerID()), "nspacl": aclText(c.roles(), n.ACL)})
	}
	c.add(fields{"oid": num(rejectedNamespace), "nspname": text(catalog.RejectedSchema), "nspowner": num(ownerOID)})
}

func pgIndex(c *scan) {
	for _, r := range c.users() {
		for _, x := range indexesOf(r) {
			n := len(x.columns)
			options, collations, classes := make([]int16, n), make([]row.OID, n), make([]row.OID, n)
			for i, k := range x.columns {
				if info, ok := row.Info(r.TypeOf(k).OID); ok {
					collations[i], classes[i] = info.Collation, operatorClass(info)
				}
			}
			copy(options, x.more.Order)
			f := fields{"indexrelid": num(x.id), "indrelid": num(r.OID()), "indnatts": num(n + len(x.more.Include)), "indnkeyatts": num(n),
				"indisunique": boolean(x.unique), "indnullsnotdistinct": boolean(x.more.NullsEqual), "indisprimary": boolean(x.primary), "indimmediate": boolean(!x.deferrable),
				"indisvalid": boolean(true), "indisready": boolean(true), "indislive": boolean(true),
				"indkey": numbers(attnums(r, slices.Concat(x.columns, x.more.Include))), "indcollation": numbers(collations),
				"indclass": numbers(classes), "indoption": numbers(options)}
			var plain, pretty []string
			for _, k := range x.columns {
				if k < 0 {
					p := c.describer().place(r, k)
					plain, pretty = append(plain, p.plain), append(pretty, p.pretty)
				}
			}
			if plain != nil {
				f["indexprs"] = printed{strings.Join(plain, ", "), strings.Join(pretty, ", ")}.tree()
			}
			if x.more.Where != 0 {
				f["indpred"] = c.describer().place(r, x.more.Where).tree()
			}
			c.add(f)
		}
	}
}

func pgConstraint(c *scan) {
	d := c.describer()
	for _, u := range c.domains() {
		for _, x := range u.Domain.Checks {
			c.add(fields{"oid": num(domainConstraintOID(u, x.Name)), "conname": text(x.Name), "connamespace": num(namespaceNamed(c.snapshot, u.Schema)),
				"contype": char('c'), "convalidated": boolean(true), "contypid": num(u.ID), "conislocal": boolean(true),
				"confupdtype": text(" "), "confdeltype": text(" "), "confmatchtype": text(" "), "conbin": d.domainExpression(x.Expr, u, row.Type{}).tree()})
		}
	}
	for _, r := range c.users() {
		base := func(oid row.Value, name string, kind byte) fields {
			return fields{"oid": oid, "conname": text(name), "connamespace": num(namespaceOf(c.snapshot, r)), "contype": char(kind),
				"convalidated": boolean(true), "conrelid": num(r.OID()), "conislocal": boolean(true), "connoinherit": boolean(true),
				"confupdtype": text(" "), "confdeltype": text(" "), "confmatchtype": text(" ")}
		}
		for _, x := range indexesOf(r) {
			if !x.constraint {
				continue
			}
			kind := byte('u')
			if x.primary {
				kind = 'p'
			}
			f := base(num(x.constraintID()), x.name, kind)
			f["conindid"], f["conkey"] = num(x.id), numbers(attnums(r, x.columns))
			f["condeferrable"], f["condeferred"] = boolean(x.deferrable), boolean(x.deferred)
			c.add(f)
		}
		for _, x := range r.Checks {
			f := base(num(x.ID), x.Name, 'c')
			f["convalidated"] = boolean(!x.NotValid)
			f["conbin"], f["connoinherit"] = d.expression(x.Expr, r, row.Type{}).tree(), boolean(false)
			f["conkey"] = numbers(mentioned(r, x.Expr))
			c.add(f)
		}
		for _, x := range r.ForeignKeys {
			t, ok := c.snapshot.ByID(x.Table)
			if !ok {
				continue
			}
			f := base(num(x.ID), x.Name, 'f')
			f["convalidated"] = boolean(!x.NotValid)
			f["confrelid"], f["conkey"], f["confkey"] = num(t.OID()), numbers(attnums(r, x.Columns)), numbers(attnums(t, x.Referred))
			f["confupdtype"], f["confdeltype"], f["confmatchtype"] = text(actionLetter[x.OnUpdate]), text(actionLetter[x.OnDelete]), text("s")
			f["condeferrable"], f["condeferred"] = boolean(x.Deferrable), boolean(x.Deferred)
			if x.Cleared != nil {
				f["confdelsetcols"] = numbers(attnums(r, x.Cleared))
			}
			f["conindid"] = num(referredIndex(t, x.Referred))
			f["conpfeqop"] = numbers(equalityOf(t, x.Referred))
			f["conppeqop"], f["conffeqop"] = f["conpfeqop"], f["conpfeqop"]
			c.add(f)
		}
	}
}

// actionLetter is how pg_constraint writes what a foreign key does.
var actionLetter = map[catalog.Action]string{catalog.NoAction: "a", catalog.Restrict: "r", catalog.Cascade: "c", catalog.SetNull: "n", catalog.SetDefault: "d"}

// mentioned gives the attnums of the columns that an expression's text names.
func mentioned(r *catalog.Relation, text string) []int16 {
	var out []int16
	words := map[string]bool{}
	for _, w := range strings.FieldsFunc(text, func(c rune) bool { return c != '_' && !unicode.IsLetter(c) && !unicode.IsDigit(c) }) {
		words[w] = true
	}
	for i, n := range attributes(r) {
		if n != 0 && words[r.Columns[i].Name] {
			out = append(out, n)
		}
	}
	return out
}

// referredIndex is the index that a foreign key relies on.
func referredIndex(t *catalog.Relation, columns []int) delta.RelationID {
	for _, x := range indexesOf(t) {
		if x.unique && slices.Equal(x.columns, columns) {
			return x.id
		}
	}
	return 0
}

func equalityOf(r *catalog.Relation, columns []int) []row.OID {
	out := make([]row.OID, len(columns))
	for i, c := range columns {
		out[i] = equality(r.Columns[c].Type.OID)
	}
	return out
}

// quotedHeader quotes the name in a column's option "header", because pg_dump copies attoptions into ALTER TABLE as they are.
func quotedHeader(options map[string]string) map[string]string {
	if name := options[mapping.Header]; name != "" {
		options = maps.Clone(options)
		options[mapping.Header] = "'" + strings.ReplaceAll(name, "'", "''") + "'"
	}
	return options
}
