package ddl

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// The options of LIKE (TableLikeOption).
const (
	likeComments    = 1 << 0
	likeConstraints = 1 << 2
	likeDefaults    = 1 << 3
	likeGenerated   = 1 << 4
	likeIdentity    = 1 << 5
	likeIndexes     = 1 << 6
)

// likeCheck is a CHECK that LIKE copies.
type likeCheck struct{ name, text string }

// like copies the columns of another relation, and what INCLUDING names.
func (d *definition) like(n *pg.TableLikeClause) error {
	src, err := d.a.Relation(n.Relation)
	if err != nil {
		return err
	}
	if who := d.a.o.As; who != nil && src.Kind != catalog.Rejected && src.Kind != catalog.System && who.HeldOn(src, &src.Access, catalog.Select) == 0 {
		return bind.Denied(src)
	}
	base := len(d.rel.Columns)
	shown := map[int]int{} // the source's column to ours
	for i, c := range src.Columns {
		if c.Hidden {
			continue
		}
		if err := d.freeColumn(c.Name); err != nil {
			return err
		}
		shown[i] = base + len(shown)
		identity, owns := c.Identity, c.Owns
		c.Identity, c.Owns, c.ACL, c.Before, c.Former = "", nil, nil, nil, nil
		if n.Options&likeDefaults == 0 || identity != "" {
			c.Default, c.Const = "", nil
			d.a.domainDefaultOf(&c, false)
		}
		if n.Options&likeGenerated == 0 {
			c.Generated = ""
		}
		if n.Options&likeComments == 0 {
			c.Comment = ""
		}
		if d.rel.Kind != catalog.Stream && mapping.SourceOf(c.Options).Part != "" { // Only a stream fills columns from a record's metadata.
			c.Options = nil
		}
		d.rel.Columns = append(d.rel.Columns, c)
		if identity != "" && n.Options&likeIdentity != 0 {
			if err := d.likeIdentity(identity, owns); err != nil {
				return err
			}
		}
	}
	if n.Options&likeConstraints != 0 {
		for _, c := range src.Checks {
			d.likes = append(d.likes, likeCheck{c.Name, c.Expr})
		}
	}
	if n.Options&likeIndexes != 0 {
		return d.likeKeys(src, n)
	}
	return nil
}

// likeIdentity gives the last column a sequence like that of the identity column that it copies.
func (d *definition) likeIdentity(identity string, owns []delta.RelationID) error {
	at := len(d.rel.Columns) - 1
	d.rel.Columns[at].Identity = identity
	if err := d.addSequence(at, nil); err != nil {
		return err
	}
	if old, ok := d.a.o.Catalog.ByID(owns[0]); ok {
		info := *old.Sequence
		info.First, info.Counter = info.Start, 0
		d.sequences[len(d.sequences)-1].Relation.Sequence = &info
	}
	return nil
}

// likeKeys copies the keys and unique indexes; plain indexes too, under new names.
func (d *definition) likeKeys(src *catalog.Relation, n *pg.TableLikeClause) error {
	columnsOf := func(at []int) []string {
		out := make([]string, len(at))
		for i, x := range at {
			out[i] = src.Columns[x].Name
		}
		return out
	}
	hasPrimaryKey := src.Keyed() && !src.HasHiddenKey()
	if d.rel.Kind == catalog.Stream && (len(src.Indexes) > 0 || hasPrimaryKey) {
		return errs.SQL(codes.FeatureNotSupported, "a stream has no indexes").At(d.a.pos(n.Relation.Location)).WithHint("Leave out INCLUDING INDEXES.")
	}
	if src.Kind == catalog.Table && hasPrimaryKey {
		k := keyDefinition{primary: true, columns: columnsOf(src.Key), include: columnsOf(src.KeyInclude), loc: n.Relation.Location}
		for _, have := range d.keys {
			if have.primary {
				return d.secondKey(k)
			}
		}
		d.keys = append(d.keys, k)
	}
	for _, x := range src.Indexes {
		if !fitsKeyDefinition(x) {
			d.copied = append(d.copied, plan.IndexRef{Table: src, Index: x})
			continue
		}
		d.keys = append(d.keys, keyDefinition{columns: columnsOf(x.Columns), include: columnsOf(x.Include), loc: n.Relation.Location, plain: !x.Constraint, unique: x.Unique,
			source: &pg.Constraint{Deferrable: x.Deferrable, Initdeferred: x.Deferred, NullsNotDistinct: x.NullsEqual}})
	}
	return nil
}

// fitsKeyDefinition reports whether a keyDefinition can describe an index: a btree over columns of all rows, with default options.
func fitsKeyDefinition(x catalog.Index) bool {
	hasExpressions := x.Where != 0 || slices.ContainsFunc(x.Columns, func(place int) bool { return place < 0 })
	hasOptions := x.Method != "" || len(x.Order)+len(x.Classes)+len(x.Collations) > 0
	if hasExpressions || hasOptions {
		return false
	}
	return x.Constraint || len(x.Include) == 0
}

// copyIndexes gives the table the indexes of others that are more than a list of columns.
func (d *definition) copyIndexes() {
	for _, ref := range d.copied {
		// place translates a column of the source to the new table. A negative number -1-i is the expression Exprs[i], which is copied.
		place := func(at int) int {
			if at >= 0 {
				return d.rel.ColumnIndex(ref.Table.Columns[at].Name)
			}
			e := ref.Table.Exprs[-1-at]
			i := slices.Index(d.rel.Exprs, e)
			if i < 0 {
				i = len(d.rel.Exprs)
				d.rel.Exprs = append(d.rel.Exprs, e)
			}
			return -1 - i
		}
		x := ref.Index
		x.ID = 0
		x.Columns, x.Include = slices.Clone(x.Columns), slices.Clone(x.Include)
		var names []string
		for _, list := range [][]int{x.Columns, x.Include} {
			for i := range list {
				list[i] = place(list[i])
				if list[i] < 0 {
					names = append(names, callName(d.rel.NameOf(list[i])))
				} else {
					names = append(names, d.rel.Columns[list[i]].Name)
				}
			}
		}
		if x.Where != 0 {
			x.Where = place(x.Where)
		}
		x.Name = chooseName(d.rel.Name, indexAddition(distinctNames(names)), "idx", d.indexTaken)
		d.rel.Indexes = append(d.rel.Indexes, x)
	}
}

// callName is how an expression's text names an index: by its function, or "expr".
func callName(text string) string {
	name, _, ok := strings.Cut(text, "(")
	if !ok || name == "" || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" {
		return "expr"
	}
	return name
}
