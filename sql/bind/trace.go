package bind

import (
	"slices"
	"strings"

	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind/textedit"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// trace records what the names in a stored text resolve to, and where they are in it. Its methods do nothing on nil, which is the trace of
// an ordinary statement. The queries of views that the text reads are not traced.
type trace struct {
	entries []entry
	uses    []use
	types   []typeUse
	// stars are the columns of each *, by its location. TABLE t has the negated location of t.
	stars map[int32]string
	// unnamed are the locations of the stars whose columns cannot be written out.
	unnamed []int32
	// openStars are the columns of each * that the canonical form keeps, and rowStars the fields of each (value).*, by location.
	openStars map[int32]string
	rowStars  map[int32][]string
	// wholeRows are the locations of the references to whole rows.
	wholeRows []int32
	// rows are the locations of ROW(…), and composites the types that those have been converted to.
	rows       map[*expr.Record]int32
	composites map[int32]row.Type
	// outputs are the positions in the select list of the output names in GROUP BY, ORDER BY and DISTINCT ON, by location.
	outputs map[int32]int
	// literals are the relations that regclass literals name, by location.
	literals map[int32]*catalog.Relation
	// typed are the types that literals without one have got, by location.
	typed map[int32]row.Type
	// keys are the tables whose primary key lets GROUP BY leave out their other columns.
	keys []delta.RelationID
	// converted are the arguments of overloaded routines that were converted implicitly, with their new types.
	converted map[*pg.Node]row.Type
	// lastName is the location of the latest relation name in FROM.
	lastName int32
}

func newTrace() *trace {
	return &trace{entries: []entry{{at: -1}}, stars: map[int32]string{}, outputs: map[int32]int{}, literals: map[int32]*catalog.Relation{},
		typed: map[int32]row.Type{}, converted: map[*pg.Node]row.Type{}, openStars: map[int32]string{}, rowStars: map[int32][]string{},
		rows: map[*expr.Record]int32{}, composites: map[int32]row.Type{}}
}

// entry is an item of FROM. Entry 0 is the relation that a stored expression belongs to.
type entry struct {
	alias string
	at    int32 // of the relation's name; -1 for other items
}

// use is a read of a column. A * or a whole row has one for each column.
type use struct {
	entry int
	// relation is an OID, and column counts from 1. relation and column are zero for a column of a subquery, a function or USING.
	relation delta.RelationID
	column   int
	name     string // as the entry offers it
	at       int32  // -1 in USING
}

// typeUse is the name of a user's type, or a literal of an enum.
type typeUse struct {
	at      int32
	named   *catalog.UserType
	literal *expr.Const
}

// nameAt returns the location of the name. That of a collation follows the word COLLATE.
func (u typeUse) nameAt(t *textedit.Editor) int32 {
	if i, ok := t.Index(u.at); ok && u.named.Locale != "" && i+1 < len(t.Tokens) {
		return t.Tokens[i+1].Start
	}
	return u.at
}

func (t *trace) name(at int32) {
	if t != nil {
		t.lastName = at
	}
}

func (t *trace) item(it *item) {
	if t == nil {
		return
	}
	e := entry{alias: it.alias, at: -1}
	if it.relation != nil {
		e.at = t.lastName
	}
	for i := range it.columns {
		it.columns[i].entry = len(t.entries)
	}
	t.entries = append(t.entries, e)
}

// standsFor notes that an item passes on the columns of another item, so that an alias list of the other item renames its columns too.
func (t *trace) standsFor(it, other *item) {
	if t != nil && len(it.columns) > 0 && len(other.columns) > 0 {
		t.entries[it.columns[0].entry].at = t.entries[other.columns[0].entry].at
	}
}

func (t *trace) use(c *itemColumn, at int32) {
	if t == nil {
		return
	}
	u := use{entry: c.entry, name: c.Name, at: at}
	if c.own {
		u.relation, u.column = delta.RelationID(c.Relation), int(c.Attribute)
	}
	t.uses = append(t.uses, u)
}

// place is the index of the column in its relation.
func (u use) place() int { return u.column - 1 }

// of reports whether the use is of a column of r.
func (u use) of(r *catalog.Relation) bool { return u.column > 0 && u.relation == r.OID() }

func (t *trace) userType(u typeUse) {
	if t != nil {
		t.types = append(t.types, u)
	}
}

// wholeRow records a whole row, and the repeated names in that of a join. In JSON, one such field hides the other.
func (t *trace) wholeRow(at int32, names []string) {
	if t == nil {
		return
	}
	t.wholeRows = append(t.wholeRows, at)
	for i := range names {
		if slices.Contains(names[:i], names[i]) {
			t.uses = append(t.uses, use{name: names[i], at: -1})
		}
	}
}

func (t *trace) literal(at int32, typ row.Type) {
	if t != nil {
		t.typed[at] = typ
	}
}

func (t *trace) groupedByKey(r *catalog.Relation) {
	if t != nil {
		t.keys = append(t.keys, r.ID)
	}
}

func (t *trace) output(at int32, index int) {
	if t != nil && index >= 0 {
		t.outputs[at] = index + 1
	}
}

func (t *trace) row(r *expr.Record, at int32) {
	if t != nil {
		t.rows[r] = at
	}
}

func (t *trace) composite(r *expr.Record, to row.Type) {
	if t == nil {
		return
	}
	if at, isWritten := t.rows[r]; isWritten {
		t.composites[at] = to
	}
}

func (t *trace) rowStar(at int32, fields []string) {
	if t != nil {
		t.rowStars[at] = fields
	}
}

// openStar records the columns of a * over functions and subqueries, if all have names of their own.
func (t *trace) openStar(s *scope, items []*item, at int32) {
	var list []string
	for _, it := range items {
		names, ok := starNames(s, items, it)
		if !ok {
			return
		}
		list = append(list, names...)
	}
	t.openStars[at] = strings.Join(list, ", ")
}

// star records the columns of the * at a location.
func (t *trace) star(s *scope, items []*item, at int32) {
	if t == nil {
		return
	}
	items = slices.DeleteFunc(slices.Clone(items), func(it *item) bool { return it.hidden })
	if !slices.ContainsFunc(items, hasStoredColumns) {
		t.openStar(s, items, at)
		return
	}
	var list []string
	for _, it := range items {
		names, ok := starNames(s, items, it)
		switch {
		case ok:
			list = append(list, names...)
		case it.alias != "" && !hasStoredColumns(it):
			list = append(list, parse.QuoteName(it.alias)+".*")
		default:
			t.unnamed = append(t.unnamed, at)
			return
		}
	}
	if at < 0 { // The * of TABLE t is not in the text.
		at = -t.lastName
	}
	t.stars[at] = strings.Join(list, ", ")
}

func hasStoredColumns(it *item) bool {
	return slices.ContainsFunc(it.columns, func(c itemColumn) bool { return c.own || c.merged })
}

// starNames names the columns of one of the items of a *. ok is false if a name would be ambiguous.
func starNames(s *scope, items []*item, it *item) (names []string, ok bool) {
	for i := range it.columns {
		c := &it.columns[i]
		if c.unlisted {
			continue
		}
		name := starName(s, it, c)
		elsewhere := func(other *item) bool {
			found, ambiguous := other.find(c.Name)
			return found != nil && !found.yields && (ambiguous || found != c)
		}
		if slices.Contains(names, name) || name == parse.QuoteName(c.Name) && slices.ContainsFunc(items, elsewhere) {
			return nil, false
		}
		names = append(names, name)
	}
	return names, true
}

// starName names a column of an item by the item's alias, or by that of the side of a join that it comes from.
func starName(s *scope, it *item, c *itemColumn) string {
	if it.alias != "" {
		return parse.QuoteName(it.alias) + "." + parse.QuoteName(c.Name)
	}
	own, ok := c.expr.(*expr.Column)
	for i := 0; ok && i < len(s.items); i++ {
		side := s.items[i]
		for j := range side.columns {
			if x, plain := side.columns[j].expr.(*expr.Column); plain && x.Index == own.Index && side.alias != "" {
				return parse.QuoteName(side.alias) + "." + parse.QuoteName(side.columns[j].Name)
			}
		}
	}
	return parse.QuoteName(c.Name)
}
