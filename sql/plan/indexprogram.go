package plan

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// IndexProgram has the compiled expressions of a relation's indexes: their expression keys and WHERE clauses. It computes index entries,
// and the planner matches conditions against Exprs. An index refers to a column or expression by its place: a column number, or -1-i for
// Exprs[i].
type IndexProgram struct {
	ctx   *expr.Ctx
	Exprs []expr.Expr
	eval  []expr.Evaluator
	// reads has the settings on which each expression may depend, and mayDiffer marks those whose value in a query may be another all
	// the same: they have a cast that may read more, or a hash of an earlier release.
	reads     []expr.SettingSet
	mayDiffer []bool
}

// Serves reports whether a query may use an index of the relation. Entries are computed with the default settings, so the query must have
// the defaults of those that the index reads. hasDefaults is called only if there are any.
func (p *IndexProgram) Serves(x *catalog.Index, hasDefaults func(expr.SettingSet) bool) bool {
	differs := func(place int) bool {
		if place >= 0 {
			return false
		}
		reads := p.reads[-1-place]
		return p.mayDiffer[-1-place] || reads.Has(expr.Today) || reads != 0 && !hasDefaults(reads)
	}
	return !differs(x.Where) && !slices.ContainsFunc(x.Columns, differs)
}

// NewIndexProgram compiles the checked expressions of a relation's indexes.
func NewIndexProgram(r *catalog.Relation, exprs []expr.Expr) (*IndexProgram, error) {
	p := &IndexProgram{Exprs: exprs, ctx: expr.ForDefinition(r), eval: make([]expr.Evaluator, len(exprs))}
	for i, e := range exprs {
		p.reads = append(p.reads, expr.SettingsReadWithin(e))
		p.mayDiffer = append(p.mayDiffer, expr.HasUnstableCast(e) || p.ctx.Predates(catalog.ExactSemantics) && expr.CallsHash(e))
		var err error
		if p.eval[i], err = expr.Compile(e); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// Value implements catalog.Program. It returns NULL if the expression fails.
func (p *IndexProgram) Value(i int, r row.Row) row.Value {
	v, err := p.Try(i, r)
	if err != nil {
		return row.Null
	}
	return v
}

// Try computes expression i for a row. A write is accepted only if that does not fail.
func (p *IndexProgram) Try(i int, r row.Row) (row.Value, error) {
	return p.eval[i](new(*p.ctx), r)
}

// ProgramOf returns a relation's program; nil when its indexes have columns alone.
func ProgramOf(r *catalog.Relation) *IndexProgram {
	p, _ := r.Program.(*IndexProgram)
	return p
}

// IndexExprPlace is the negative place of an expression that an index of r has; 0: none.
func IndexExprPlace(r *catalog.Relation, e expr.Expr) int {
	if p := ProgramOf(r); p != nil {
		for i, own := range p.Exprs {
			if expr.Equal(own, e) {
				return -1 - i
			}
		}
	}
	return 0
}
