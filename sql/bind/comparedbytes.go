package bind

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// ComparedBytes returns the bytea columns of a table or stream that its keys, foreign keys, checks, policies or index expressions compare.
// None of those can fail where it reads an encrypted value, so such a column must not take one.
func ComparedBytes(r *catalog.Relation) []int {
	holdsBytes := func(c catalog.Column) bool { return c.Type.OID == row.Bytea && !c.Hidden }
	if !r.IsTableOrStream() || !slices.ContainsFunc(r.Columns, holdsBytes) {
		return nil
	}
	keyed := r.AsTable()
	compared := slices.Clone(keyed.Key)
	for _, x := range keyed.Indexes {
		if x.Unique {
			compared = append(compared, x.Columns...)
		}
	}
	for _, fk := range r.ForeignKeys {
		compared = append(compared, fk.Columns...)
	}
	// The secrecy of a lineage is computed only when its value is compared.
	columns := make([]lineage, len(r.Columns))
	for i, c := range r.Columns {
		if holdsBytes(c) {
			columns[i] = lazily(func() secrecy {
				compared = append(compared, i)
				return maybeEncrypted
			})
		}
	}
	_, texts := Texts(r)
	for _, t := range texts {
		t.compare(columns)
	}
	slices.Sort(compared)
	return slices.DeleteFunc(slices.Compact(compared), func(i int) bool { return i < 0 || !holdsBytes(r.Columns[i]) })
}

// compare asks for the secrecy of each column that a check, a policy or an index expression compares.
func (t Text) compare(columns []lineage) {
	isIndexed := t.Part == IndexPart && t.Name != ""
	if t.Part != CheckPart && t.Part != PolicyPart && !isIndexed {
		return
	}
	in := t.Of.Enums.Snapshot()
	if in == nil {
		in = catalog.New().Current()
	}
	b, err := t.Bind(in)
	if err != nil {
		return // whatever runs the definition reports it
	}
	c := &cipherCheck{a: b.a, byValue: true, bindings: map[*plan.Binding][]lineage{}}
	if from := c.expr(b.value, inputRows{columns}); isIndexed {
		c.use(&b.value, from, "index")
	}
}
