package pgcatalog

import (
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// OIDs that PostgreSQL fixes.
const (
	ownerOID      = 10
	catalogOID    = 11
	tablespaceOID = 1663
	globalOID     = 1664
	heapOID       = 2
	btreeOID      = 403
	columnarOID   = 9000 // ours, where PostgreSQL leaves the numbers free
	wrapperOID    = 9001
	serverOID     = 9002
	extensionOID  = 9003
)

// OIDs of the catalogs themselves.
const (
	classOID          = 1259
	extensionClassOID = 3079
	wrapperClassOID   = 2328
	serverClassOID    = 1417
	typeOID           = 1247
	procOID           = 1255
	constraintOID     = 2606
	attrdefOID        = 2604
	namespaceOID      = 2615
	rewriteOID        = 2618
	triggerOID        = 2620
	policyClassOID    = 3256
)

// Owner owns what comes with the server.
const Owner = "miracledb"

// objects are a snapshot's relations, and what they own by OID and name.
type objects struct {
	snapshot *catalog.Snapshot
	users    []*catalog.Relation       // all that are listed and no system ones, by id
	standard []*catalog.Relation       // those of users that information_schema describes
	referred map[delta.RelationID]bool // by foreign keys
	indexes  map[delta.RelationID]index
	// constraints leads from a constraint to its relation.
	constraints map[delta.RelationID]*catalog.Relation
	// indexNamed leads from schema and name to an index.
	indexNamed map[[2]string]delta.RelationID
}

// newest holds the objects of the snapshot that was asked about last: most sessions see the same one.
var newest atomic.Pointer[objects]

func objectsOf(s *catalog.Snapshot) *objects {
	if o := newest.Load(); o != nil && o.snapshot == s {
		return o
	}
	o := &objects{snapshot: s, indexes: map[delta.RelationID]index{}, referred: map[delta.RelationID]bool{}, constraints: map[delta.RelationID]*catalog.Relation{},
		indexNamed: map[[2]string]delta.RelationID{}}
	_, hasPublic := s.Namespace(catalog.PublicSchema)
	for _, r := range s.Relations() {
		if r.Kind == catalog.System || internal(r) || r.Kind == catalog.Raw && !hasPublic {
			continue
		}
		o.users = append(o.users, r)
		if standard(r) {
			o.standard = append(o.standard, r)
		}
		for _, x := range indexesOf(r) {
			o.indexes[x.id], o.indexNamed[[2]string{r.Schema, x.name}] = x, x.id
			if x.constraint {
				o.constraints[x.constraintID()] = r
			}
		}
		for _, x := range r.Checks {
			o.constraints[x.ID] = r
		}
		for _, x := range r.ForeignKeys {
			o.constraints[x.ID], o.referred[x.Table] = r, true
		}
	}
	newest.Store(o)
	return o
}

// oidOf returns the OID of the relation with an id. A relation that only another transaction knows has its id.
func (c *scan) oidOf(id delta.RelationID) delta.RelationID {
	if r, ok := c.snapshot.ByID(id); ok {
		return r.OID()
	}
	return id
}

// internal reports whether a relation is over one of the server's own topics, such as __time. It can be read, but is not listed.
func internal(r *catalog.Relation) bool {
	return (r.Kind == catalog.Raw || r.Schema == "pg_catalog") && log.IsInternalTopic(r.TopicName)
}

// users are the relations that are not system ones, by id, as far as the scanned relation describes them.
func (c *scan) users() []*catalog.Relation {
	if c.rel.Schema == "information_schema" {
		return objectsOf(c.snapshot).standard
	}
	return objectsOf(c.snapshot).users
}

// standard reports whether information_schema describes a relation. As in PostgreSQL, it has no materialized views. It has no rejected records
// either: tools take what it lists for their own tables.
func standard(r *catalog.Relation) bool {
	return r.Kind != catalog.MaterializedView && r.Kind != catalog.Rejected
}

// relkind is how PostgreSQL's clients see a relation.
func relkind(r *catalog.Relation) byte {
	switch r.Kind {
	case catalog.MaterializedView:
		return 'm'
	case catalog.View:
		return 'v'
	case catalog.Sequence:
		return 'S'
	case catalog.Raw, catalog.Rejected:
		return 'f'
	case catalog.System:
		if s, ok := relationOf[r.ID]; ok {
			return s.relkind
		}
	}
	return 'r'
}

func namespaceOf(s *catalog.Snapshot, r *catalog.Relation) delta.RelationID {
	if r.Kind == catalog.Rejected {
		return rejectedNamespace
	}
	n, ok := s.Namespace(r.Schema)
	if !ok {
		return catalog.PublicID
	}
	return n.ID
}

// attributes gives each column's attnum: 0 for a hidden one, the others count from 1.
func attributes(r *catalog.Relation) []int16 {
	out, n := make([]int16, len(r.Columns)), int16(0)
	for i := range r.Columns {
		if !r.Columns[i].Hidden {
			n++
			out[i] = n
		}
	}
	return out
}

// visibleColumns lists the columns that are not hidden: attnum 1 is the first.
func visibleColumns(r *catalog.Relation) []*catalog.Column {
	var out []*catalog.Column
	for i := range r.Columns {
		if !r.Columns[i].Hidden {
			out = append(out, &r.Columns[i])
		}
	}
	return out
}

// index is one index of a relation as PostgreSQL has it: the primary key's among them.
type index struct {
	rel     *catalog.Relation
	id      delta.RelationID
	name    string
	columns []int
	unique  bool
	primary bool
	// constraint is set for PRIMARY KEY and UNIQUE.
	constraint bool

	deferrable, deferred bool
	// more is the catalog's definition of the index. For a primary key it has only Include.
	more catalog.Index
}

// keyText returns key n of an index as its definition has it. A negative entry in columns stands for an expression.
func (d *describer) keyText(x index, n int, pretty bool) string {
	at := x.columns[n]
	if at >= 0 {
		return quote(x.rel.Columns[at].Name)
	}
	s := d.place(x.rel, at).form(pretty)
	if isCall(s) {
		return s
	}
	return "(" + s + ")"
}

// place prints an expression of a relation's indexes.
func (d *describer) place(r *catalog.Relation, at int) printed {
	return d.expression(r.NameOf(at), r, row.Type{})
}

// isCall reports whether an expression is a name and one pair of parentheses.
func isCall(s string) bool {
	name, _, _ := strings.Cut(s, "(")
	if name == "" || strings.ContainsAny(name, " '[:\n") {
		return false
	}
	depth, quoted := 0, false
	for i, c := range s {
		switch {
		case c == '\'':
			quoted = !quoted
		case quoted:
		case c == '(':
			depth++
		case c == ')':
			depth--
			if depth == 0 {
				return i == len(s)-1
			}
		}
	}
	return false
}

func indexesOf(r *catalog.Relation) []index {
	var out []index
	if r.KeyID != 0 && len(r.Key) > 0 && !hidden(r, r.Key) {
		table := r.Kind == catalog.Table
		x := index{rel: r, id: r.KeyID, name: r.KeyName, columns: r.Key, unique: true, primary: table, constraint: table, more: catalog.Index{Include: r.KeyInclude}}
		if x.name == "" {
			x.name = r.Name + "_pkey"
		}
		out = append(out, x)
	}
	for _, i := range r.Indexes {
		if !hidden(r, i.Columns) {
			out = append(out, index{rel: r, id: i.ID, name: i.Name, columns: i.Columns, unique: i.Unique, constraint: i.Constraint,
				deferrable: i.Deferrable, deferred: i.Deferred, more: i})
		}
	}
	return out
}

func hidden(r *catalog.Relation, columns []int) bool {
	return slices.ContainsFunc(columns, func(i int) bool { return i >= len(r.Columns) || i >= 0 && r.Columns[i].Hidden })
}

func attnums(r *catalog.Relation, columns []int) []int16 {
	numbers, out := attributes(r), make([]int16, len(columns))
	for i, c := range columns {
		if c >= 0 {
			out[i] = numbers[c]
		}
	}
	return out
}

// notNull is attnotnull: nothing checks what a view gives, so PostgreSQL says no there.
func notNull(r *catalog.Relation, col *catalog.Column) bool {
	return col.NotNull && r.Kind != catalog.View && r.Kind != catalog.MaterializedView
}

func columnNames(r *catalog.Relation, columns []int) []string {
	out := make([]string, len(columns))
	for i, c := range columns {
		out[i] = r.NameOf(c)
	}
	return out
}

// The constraint of an index and the rule of a view have no ids. Their OIDs are that of the index or view plus one of these offsets. Such an
// OID is stable, positive as an int32, and distinct from real ids, which matters because clients join the OIDs of different catalogs.
const (
	constraintOIDs = 0x60000000
	ruleOIDs       = 0x70000000
)

// hasTriggers is relhastriggers: psql looks for foreign keys only where it is set, as PostgreSQL keeps them by triggers.
func (c *scan) hasTriggers(r *catalog.Relation) bool {
	return len(r.ForeignKeys)+len(r.Triggers) > 0 || objectsOf(c.snapshot).referred[r.ID]
}

// defaultOID is the OID of a column's default in pg_attrdef. A table has at most 1600 columns in PostgreSQL.
func defaultOID(r *catalog.Relation, attnum int16) uint32 {
	return uint32(r.OID())*1600 + uint32(attnum)
}

// ruleOID is the OID of a view's rule in pg_rewrite.
func ruleOID(r *catalog.Relation) delta.RelationID { return ruleOIDs + r.OID() }

// constraintID is the OID of the constraint that an index belongs to.
func (x *index) constraintID() delta.RelationID { return constraintOIDs + x.id }

// options are reloptions or ftoptions: name=value, by name.
func options(r *catalog.Relation) row.Value {
	if r.Kind != catalog.MaterializedView || !r.Security.Enabled {
		return optionList(r.Options)
	}
	// pg_dump asks only tables for their row security. With this option a restored view shows no rows, instead of all.
	all := map[string]string{"row_security": "on"}
	maps.Copy(all, r.Options)
	return optionList(all)
}

func optionList(options map[string]string) row.Value {
	if len(options) == 0 {
		return row.Null
	}
	var out []string
	for _, k := range slices.Sorted(maps.Keys(options)) {
		v := options[k]
		if v == "" {
			v = "true"
		}
		out = append(out, k+"="+v)
	}
	return texts(out)
}

// comment returns a relation's comment. Raw topics and rejected records without one get a description.
func comment(s *catalog.Snapshot, r *catalog.Relation) string {
	switch {
	case r.Comment != "":
		return r.Comment
	case r.Kind == catalog.Rejected:
		of := r.Name
		if t, ok := s.ByID(r.Of); ok {
			of = t.Name
		}
		return "Records that could not enter " + of + ", and why"
	case r.Kind == catalog.Raw:
		return "Records of topic " + r.TopicName + ", which has no schema"
	}
	return ""
}

// rejectedNamespace is the OID of catalog.RejectedSchema.
const rejectedNamespace = 15990

// schemaOf is the schema in which a relation is shown.
func schemaOf(r *catalog.Relation) string {
	if r.Kind == catalog.Rejected {
		return catalog.RejectedSchema
	}
	return r.Schema
}
