package pgcatalog

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/views/catalog"
)

func pgTables(c *scan) {
	for _, r := range c.over {
		if relkind(r) == 'r' {
			c.add(fields{"schemaname": text(schemaOf(r)), "tablename": text(r.Name), "tableowner": c.ownerName(r.OwnerID()),
				"hasindexes": boolean(len(indexesOf(r)) > 0), "hasrules": boolean(false), "hastriggers": boolean(c.hasTriggers(r)),
				"rowsecurity": boolean(r.Security.Enabled)})
		}
	}
}

func pgViews(c *scan) {
	for _, r := range c.over {
		if relkind(r) == 'v' {
			c.add(fields{"schemaname": text(schemaOf(r)), "viewname": text(r.Name), "viewowner": c.ownerName(r.OwnerID()), "definition": text(c.describer().definition(r))})
		}
	}
}

func pgMatviews(c *scan) {
	for _, r := range c.users() {
		if relkind(r) == 'm' {
			c.add(fields{"schemaname": text(schemaOf(r)), "matviewname": text(r.Name), "matviewowner": c.ownerName(r.OwnerID()),
				"hasindexes": boolean(len(indexesOf(r)) > 0), "ispopulated": boolean(true), "definition": text(c.describer().definition(r))})
		}
	}
}

func pgIndexes(c *scan) {
	for _, r := range c.users() {
		for _, x := range indexesOf(r) {
			c.add(fields{"schemaname": text(schemaOf(r)), "tablename": text(r.Name), "indexname": text(x.name),
				"indexdef": text(c.describer().indexStatement(x, quote(r.Schema)+"."+quote(r.Name), false))})
		}
	}
}

func pgDescription(c *scan) {
	for _, one := range partComments(c.snapshot) {
		c.add(fields{"objoid": num(one.oid), "classoid": num(one.class), "description": text(one.text)})
	}
	for _, r := range c.users() {
		if s := comment(c.snapshot, r); s != "" {
			c.add(fields{"objoid": num(r.OID()), "classoid": num(classOID), "description": text(s)})
		}
		for i, col := range visibleColumns(r) {
			if col.Comment != "" {
				c.add(fields{"objoid": num(r.OID()), "classoid": num(classOID), "objsubid": num(i + 1), "description": text(col.Comment)})
			}
		}
	}
}

// pgRewrite has the rule of each view: clients find by it which relations a view reads.
func pgRewrite(c *scan) {
	for _, r := range c.users() {
		if r.Kind == catalog.View || r.Kind == catalog.MaterializedView {
			c.add(fields{"oid": num(ruleOID(r)), "rulename": text("_RETURN"), "ev_class": num(r.OID()), "ev_type": char('1'),
				"ev_enabled": char('O'), "is_instead": boolean(true), "ev_qual": text("<>"), "ev_action": text("<>")})
		}
	}
}

// keysGroupedBy returns the primary keys without which a view's GROUP BY is invalid. A dump must create them first.
func (c *scan) keysGroupedBy(view *catalog.Relation) (keys []delta.RelationID) {
	if !strings.Contains(strings.ToLower(view.Query), "group") {
		return nil
	}
	b, err := bind.Text{SQL: &view.Query, Of: view}.Bind(c.snapshot)
	for _, id := range view.DependsOn {
		if table, ok := c.snapshot.ByID(id); ok && err == nil && b.GroupsByKeyOf(table) {
			keys = append(keys, table.KeyID)
		}
	}
	return keys
}

// keysBefore returns the primary keys that a dump must create before a view. Adding a key computes the table's readers again, which a view
// with history refuses. pg_dump creates a view that depends on a key after it has loaded all rows.
func (c *scan) keysBefore(view *catalog.Relation) (keys []delta.RelationID) {
	sources := c.snapshot.WithSources(view)
	if view.Kind != catalog.MaterializedView ||
		!slices.ContainsFunc(sources, func(r *catalog.Relation) bool { return r.Temporal || r.Final || r.Expires() || r.Growing() }) {
		return c.keysGroupedBy(view)
	}
	for _, in := range sources {
		if in.Kind == catalog.Table && in.KeyID != 0 && in.HasVisibleKey() {
			keys = append(keys, in.KeyID)
		}
	}
	return keys
}

// keyDependencies makes a view depend on keysBefore. A dump has a placeholder for a plain view that it must postpone, so a materialized view
// also waits for the rules of the plain views that it reads.
func (c *scan) keyDependencies(view *catalog.Relation, depend func(class int, oid delta.RelationID, onClass int, on delta.RelationID, kind byte)) {
	keys := c.keysBefore(view)
	for _, key := range keys {
		depend(rewriteOID, ruleOID(view), constraintOID, constraintOIDs+key, 'n')
	}
	if keys == nil || view.Kind != catalog.MaterializedView {
		return
	}
	for _, in := range c.snapshot.WithSources(view) {
		if in.Kind == catalog.View {
			depend(rewriteOID, ruleOID(view), rewriteOID, ruleOID(in), 'n')
		}
	}
}

// pgDepend builds pg_depend. The kinds of dependencies are PostgreSQL's deptype: n is normal, a automatic, i internal, and e a member of an
// extension.
func pgDepend(c *scan) {
	type object struct {
		class int
		oid   delta.RelationID
		sub   int16
	}
	depend := func(o, on object, kind byte) {
		c.add(fields{"classid": num(o.class), "objid": num(o.oid), "objsubid": num(o.sub), "refclassid": num(on.class),
			"refobjid": num(on.oid), "refobjsubid": num(on.sub), "deptype": char(kind)})
	}
	wholes := func(class int, oid delta.RelationID, onClass int, on delta.RelationID, kind byte) {
		depend(object{class, oid, 0}, object{onClass, on, 0}, kind)
	}
	c.routineDependencies(wholes)
	c.foreignKeyDependencies(wholes)
	extension := object{extensionClassOID, extensionOID, 0}
	depend(object{wrapperClassOID, wrapperOID, 0}, extension, 'e')
	depend(object{serverClassOID, serverOID, 0}, extension, 'e')
	for _, u := range c.snapshot.Types() {
		if u.Domain != nil && u.Domain.Base.EnumOID() != 0 {
			depend(object{typeOID, u.ID, 0}, object{typeOID, delta.RelationID(u.Domain.Base.EnumOID()), 0}, 'n')
		}
	}
	for _, r := range c.users() {
		relation := object{classOID, r.OID(), 0}
		depend(relation, object{namespaceOID, namespaceOf(c.snapshot, r), 0}, 'n')
		if r.Kind == catalog.Raw { // pg_dump leaves members of an extension out: no statement makes a raw topic
			depend(relation, extension, 'e')
		}
		for i, col := range visibleColumns(r) {
			n := int16(i + 1)
			kind := byte('a')
			if col.Identity != "" {
				kind = 'i'
			} else if hasDefault(col) {
				def := object{attrdefOID, delta.RelationID(defaultOID(r, n)), 0}
				depend(def, object{classOID, r.OID(), n}, 'a')
				for _, id := range col.Uses() {
					depend(def, object{classOID, id, 0}, 'n')
				}
			}
			for _, id := range col.Owns {
				depend(object{classOID, id, 0}, object{classOID, r.OID(), n}, kind)
			}
		}
		for _, x := range indexesOf(r) {
			on := func(o object, kind byte) {
				for _, n := range attnums(r, x.columns) {
					depend(o, object{classOID, r.OID(), n}, kind)
				}
			}
			if x.constraint {
				depend(object{classOID, x.id, 0}, object{constraintOID, x.constraintID(), 0}, 'i')
				on(object{constraintOID, x.constraintID(), 0}, 'a')
			} else {
				on(object{classOID, x.id, 0}, 'a')
			}
		}
		for _, x := range r.Checks {
			depend(object{constraintOID, x.ID, 0}, relation, 'a')
		}
		switch r.Kind {
		case catalog.View, catalog.MaterializedView:
			rule := object{rewriteOID, ruleOID(r), 0}
			depend(rule, relation, 'i')
			for _, on := range r.DependsOn {
				depend(rule, object{classOID, c.oidOf(on), 0}, 'n')
			}
			c.keyDependencies(r, wholes)
			c.labelDependencies(r, func(class int, on delta.RelationID) { depend(relation, object{class, on, 0}, 'n') })
		case catalog.Rejected:
			depend(relation, object{foreignServerOID, serverOID, 0}, 'n')
			if _, ok := c.snapshot.ByID(r.Of); ok {
				depend(relation, object{classOID, c.oidOf(r.Of), 0}, 'a')
			}
		case catalog.Raw:
			depend(relation, object{foreignServerOID, serverOID, 0}, 'n')
		}
	}
}

func (c *scan) foreignKeyDependencies(depend func(class int, oid delta.RelationID, onClass int, on delta.RelationID, kind byte)) {
	for _, r := range c.users() {
		for _, x := range r.ForeignKeys {
			depend(constraintOID, x.ID, classOID, r.OID(), 'a')
			depend(constraintOID, x.ID, classOID, c.oidOf(x.Table), 'n')
			if parent, ok := c.snapshot.ByID(x.Table); ok {
				depend(constraintOID, x.ID, classOID, referredIndex(parent, x.Referred), 'n')
			}
		}
	}
}

func pgStatTables(c *scan) {
	for _, r := range c.over {
		kind := relkind(r)
		system := r.Kind == catalog.System
		isTable := kind == 'r' || kind == 'm' // A materialized view counts too.
		isForOtherList := system && c.rel.Name == "pg_stat_user_tables" || !system && c.rel.Name == "pg_stat_sys_tables"
		if !isTable || isForOtherList {
			continue
		}
		f := fields{"relid": num(r.OID()), "schemaname": text(schemaOf(r)), "relname": text(r.Name)}
		for _, col := range c.rel.Columns[3:] { // The counters follow the three columns above, and are all 0.
			if col.Type.OID == row.Int8 {
				f[col.Name] = num(0)
			}
		}
		if !system {
			f["n_live_tup"] = num(c.stored(r).rows)
		}
		c.add(f)
	}
}

func pgStatIndexes(c *scan) {
	for _, r := range c.users() {
		for _, x := range indexesOf(r) {
			c.add(fields{"relid": num(r.OID()), "indexrelid": num(x.id), "schemaname": text(schemaOf(r)), "relname": text(r.Name),
				"indexrelname": text(x.name), "idx_scan": num(0), "idx_tup_read": num(0), "idx_tup_fetch": num(0)})
		}
	}
}

// Raw topics and rejected records are foreign tables of the one foreign server there is: the log.

const foreignServerOID = 1417

func (c *scan) foreign() []*catalog.Relation {
	var out []*catalog.Relation
	for _, r := range c.users() {
		if relkind(r) == 'f' {
			out = append(out, r)
		}
	}
	return out
}

func pgForeignDataWrapper(c *scan) {
	c.add(fields{"oid": num(wrapperOID), "fdwname": text("miracledb_log"), "fdwowner": num(ownerOID)})
}

func pgForeignServer(c *scan) {
	c.add(fields{"oid": num(serverOID), "srvname": text("log"), "srvowner": num(ownerOID), "srvfdw": num(wrapperOID)})
}

func pgForeignTable(c *scan) {
	for _, r := range c.foreign() {
		option := "topic=" + r.TopicName
		if t, ok := c.snapshot.ByID(r.Of); ok && r.Kind == catalog.Rejected {
			option = "rejected_by=" + t.Name
		}
		c.add(fields{"ftrelid": num(r.OID()), "ftserver": num(serverOID), "ftoptions": texts([]string{option})})
	}
}

// pgStatProgressCopy has the COPY FROMs that run. How much is to come is not known.
func pgStatProgressCopy(c *scan) {
	for _, a := range c.session.Activities() {
		if a.Copy != nil {
			c.add(fields{"pid": num(a.PID), "datid": num(a.Database), "datname": c.databaseName(a.Database), "relid": num(a.Copy.Relation),
				"command": text("COPY FROM"), "type": text("PIPE"), "bytes_processed": num(a.Copy.Bytes), "bytes_total": num(0),
				"tuples_processed": num(a.Copy.Rows), "tuples_excluded": num(0)})
		}
	}
}

// pgStatProgressCreateIndex has the index that is being filled. No session does that work, so pid is 0.
func pgStatProgressCreateIndex(c *scan) {
	p, ok := c.session.(Progress)
	if !ok {
		return
	}
	if relation, index, rows, done, busy := p.Filling(); busy {
		c.add(fields{"pid": num(0), "datid": num(catalog.DatabaseID), "datname": text(c.session.Database()), "relid": num(c.oidOf(relation)), "index_relid": num(index),
			"command": text("CREATE INDEX"), "phase": text("building index"), "tuples_total": num(rows), "tuples_done": num(done)})
	}
}

// partComment is a comment on an object other than a relation or a column.
type partComment struct {
	class int
	oid   delta.RelationID
	text  string
}

// partComments returns the comments on routines, types, triggers, schemas, indexes and constraints.
func partComments(s *catalog.Snapshot) (out []partComment) {
	out = routineComments(s)
	for _, n := range s.Namespaces() {
		if n.Comment != "" {
			out = append(out, partComment{namespaceOID, n.ID, n.Comment})
		}
	}
	for _, r := range objectsOf(s).users {
		if len(r.Comments) == 0 {
			continue
		}
		add := func(class int, oid delta.RelationID, key string) {
			if t, ok := r.Comments[key]; ok {
				out = append(out, partComment{class, oid, t})
			}
		}
		for _, x := range indexesOf(r) {
			add(classOID, x.id, "index "+x.name)
			if x.constraint {
				add(constraintOID, x.constraintID(), "constraint "+x.name)
			}
		}
		for _, x := range r.Checks {
			add(constraintOID, x.ID, "constraint "+x.Name)
		}
		for _, x := range r.ForeignKeys {
			add(constraintOID, x.ID, "constraint "+x.Name)
		}
	}
	return out
}
