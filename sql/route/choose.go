package route

import (
	"errors"
	"fmt"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// fewRows is how many rows a query may have to look at for the row executor to be the faster one: below it, the analytical
// engine's fixed cost of about 0.2 ms and the making of column images weigh more than its speed.
const fewRows = 5000

// maxImage is how many rows a relation may have for the analytical engine to get an image of it.
const maxImage = 1_000_000

// listsView reports whether a plan returns a row for each row that it reads of a materialized view. Columns would save it no work.
func listsView(n plan.Node) bool {
	switch n := n.(type) {
	case *plan.Project, *plan.Limit:
		return listsView(n.Inputs()[0])
	case *plan.Scan:
		return n.Relation.Kind == catalog.MaterializedView
	}
	return false
}

// choice is a route at one moment: which executor, and why.
type choice struct {
	analytic   bool // the analytical engine answers the whole plan
	reason     string
	delegation *delegation // nil: the row executor answers alone
	// spread says that parts run in the shards. The plan is split once its version is known.
	spread bool
}

func (s *Frame) choose(r *Route, args []row.Value) (choice, error) {
	forced := s.session.Modes().Route
	switch {
	case s.spreads(r):
		return choice{spread: true, reason: "this node has one of several shards"}, s.checkSpread(r)
	case s.session.Modes().AsOf != "":
		return choice{reason: "miracledb.as_of: the past is read row by row"}, nil
	case r.secured:
		return choice{reason: "row security decides row by row"}, nil
	case forced == "row":
		return choice{reason: "SET miracledb.route = row"}, nil
	case r.point && len(r.relations) > 0 && forced != "analytic" && !s.crowded(r):
		return choice{reason: "every relation is reached by its key"}, nil
	case r.rowOnly:
		return s.chooseCut(r, args, "system catalogs, raw topics and rejected records are read row by row"), nil
	case len(s.given) > 0:
		return choice{reason: "the rows of a data-modifying WITH are already in memory"}, nil
	case s.o.Engine == nil:
		return choice{reason: "there is no analytical engine"}, nil
	case s.session.Tx() != nil && s.dirty(r):
		return s.chooseCut(r, args, "the transaction has changed a relation that the query reads"), nil
	}
	total := int64(0)
	for _, rel := range r.relations {
		n := s.Estimate(rel)
		if r.row.OnlySeeks(rel) && !rel.Temporary() {
			continue
		}
		if total += n; rel.Temporary() && n > maxImage {
			return choice{reason: "a temporary table is too large for an image in memory"}, nil
		}
	}
	if total < fewRows && forced != "analytic" {
		return choice{reason: fmt.Sprintf("about %d rows to look at", total)}, nil
	}
	if r.single && listsView(r.optimized) && forced != "analytic" {
		return choice{reason: "the view's rows are returned as they are read"}, nil
	}
	d := s.newDelegation(r, r.correlated, args)
	t, err := duck.Translate(d.plan, d.context)
	if err != nil && r.correlated != r.optimized {
		d = s.newDelegation(r, r.optimized, args)
		t, err = duck.Translate(d.plan, d.context)
	}
	var no *duck.Unsupported
	switch {
	case errors.As(err, &no) && forced == "analytic":
		return choice{}, errs.SQL(codes.FeatureNotSupported, "the analytical engine cannot answer this: %s", no.Reason)
	case no != nil:
		return s.chooseCut(r, args, no.Reason), nil
	case err != nil:
		return choice{}, err
	case t.FailsLate && projectsScan(d.plan) && forced != "analytic":
		return s.chooseCut(r, args, "an output column may have values that the analytical engine cannot compute"), nil
	}
	d.plan = d.leaf(d.plan, t, r.optimized)
	return choice{analytic: true, reason: fmt.Sprintf("about %d rows to look at", total), delegation: d}, nil
}

// crowded tells whether a read by a foreign key finds many rows: it has an index also where few parents share them all.
func (s *Reader) crowded(r *Route) bool {
	for _, read := range r.row.Reads() {
		for _, fk := range read.Scan.Relation.ForeignKeys {
			if parent, ok := s.session.Catalog().ByID(fk.Table); ok && fk.Name == read.Index && s.Estimate(read.Scan.Relation)/max(1, s.Estimate(parent)) >= fewRows {
				return true
			}
		}
	}
	return false
}

func (s *Reader) dirty(r *Route) bool {
	for _, rel := range r.relations {
		if s.session.Tx().Changed(rel.ID) {
			return true
		}
	}
	return false
}
