package schemachange

import (
	"context"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A plain view over streams can be published without being materialized: the publisher evaluates its query on each new row. The
// publication has one member (catalog.Member) for each stream that the view reads. This file decides which views qualify, and keeps the
// members up to date when definitions change.

// selectAll binds SELECT * of a plain view with the privileges of who. If who is nil, no privileges are checked.
func selectAll(snap *catalog.Snapshot, who *auth.Subject, view *catalog.Relation) (plan.Node, error) {
	o := bind.Options{Catalog: snap.In(auth.DatabaseOf(view)), SearchPath: []string{"public"}, As: who}
	if who == nil {
		o.As, o.Stored = auth.NewRoles(nil).Root(), true
	}
	list, err := parse.Parse("SELECT * FROM " + parse.QuoteName(view.Schema) + "." + parse.QuoteName(view.Name))
	if err != nil {
		return nil, err
	}
	st, _, err := bind.Analyze(list[0], o)
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	return st.(*plan.Select).Query, nil
}

// MayFollow fails with 42501 unless a role may read all changes of a relation under a catalog. who is nil for a role that was dropped.
func MayFollow(snap *catalog.Snapshot, who *auth.Subject, rel *catalog.Relation) error {
	if who == nil {
		return bind.Denied(rel)
	}
	if err := who.Reaches(snap, rel); err != nil {
		return err
	}
	if rel.Kind == catalog.View {
		return MayPublishView(snap, who, rel)
	}
	return bind.MayFollow(rel, bind.Options{Catalog: snap, As: who})
}

// MayPublishView fails with 42501 unless a role may read a plain view, and no policy hides rows of its streams.
func MayPublishView(snap *catalog.Snapshot, who *auth.Subject, view *catalog.Relation) error {
	q, err := selectAll(snap, who, view)
	if err == nil && plan.HasSecured(q) {
		err = denied("row-level security hides rows of what view %q reads, so it cannot be published", view.Name)
	}
	return err
}

// publishedQuery returns the query of a plain view and the streams that it reads. Errors: 22023 unless each row of its result follows from one
// row of one stream, so that the query can be evaluated on each new row alone.
func publishedQuery(snap *catalog.Snapshot, view *catalog.Relation) (q plan.Node, sources []*catalog.Relation, err error) {
	if q, err = selectAll(snap, nil, view); err != nil {
		return nil, nil, err
	}
	if i := slices.IndexFunc(view.Columns, func(c catalog.Column) bool { return c.Type.OID == row.Record || c.Type.Element().OID == row.Record }); i >= 0 {
		return nil, nil, errs.SQL(codes.InvalidParameterValue, "cannot publish view %q: column %q has whole rows", view.Name, view.Columns[i].Name).
			WithHint("Convert them with to_jsonb().")
	}
	reason := ""
	plan.EachNode(q, func(n plan.Node) {
		if scan, ok := n.(*plan.Scan); ok && (!scan.Relation.OnlyAdds() || scan.Lookup || scan.Late) {
			reason = "it reads " + parse.QuoteName(scan.Relation.Name) + ", which is not a stream"
		} else if ok && !slices.Contains(sources, scan.Relation) {
			sources = append(sources, scan.Relation)
		}
	})
	if reason == "" {
		reason = notRowByRow(q)
	}
	if reason == "" {
		reason = notImmutable(q)
	}
	if reason != "" {
		return nil, nil, errs.SQL(codes.InvalidParameterValue, "cannot publish view %q: %s", view.Name, reason).
			WithDetail("A plain view can be published if it works row by row on a stream, or on a UNION ALL of streams.").
			WithHint("Publish a materialized view with this query.")
	}
	return q, sources, nil
}

// readsRelation reports whether a plan reads stored rows, also in its subqueries.
func readsRelation(q plan.Node) (reads bool) {
	plan.EachNode(q, func(n plan.Node) {
		switch n := n.(type) {
		case *plan.Scan:
			reads = true
		case *plan.CTEScan:
			reads = reads || n.Binding.Query == nil || n.Binding.Recursive != nil || readsRelation(n.Binding.Query)
		}
	})
	return reads
}

// notRowByRow says why the rows of a plan do not each follow from one row of a stream; "": they do.
func notRowByRow(n plan.Node) (reason string) {
	if !readsRelation(n) {
		return "it has rows that come from no stream"
	}
	for _, e := range plan.Exprs(n) {
		expr.Walk(e, func(e expr.Expr) bool {
			if sub, ok := e.(*expr.Subquery); ok && readsRelation(sub.Plan.(plan.Node)) {
				reason = "it has a subquery that reads a relation"
			}
			return reason == ""
		})
	}
	if reason != "" {
		return reason
	}
	switch n := n.(type) {
	case *plan.Scan:
		return ""
	case *plan.Filter, *plan.Project, *plan.ProjectSet, *plan.With, *plan.Secured:
		return notRowByRow(n.Inputs()[0])
	case *plan.CTEScan:
		if n.Binding.Query == nil || n.Binding.Recursive != nil {
			return "it is recursive"
		}
		return notRowByRow(n.Binding.Query)
	case *plan.SetOperation:
		if n.Kind != plan.Union || !n.All {
			return "it compares the rows of two queries"
		}
		if reason = notRowByRow(n.Left); reason != "" {
			return reason
		}
		return notRowByRow(n.Right)
	case *plan.Join:
		switch left, right := readsRelation(n.Left), readsRelation(n.Right); {
		case left && !right && n.Kind != plan.Right && n.Kind != plan.Full:
			return notRowByRow(n.Left)
		case right && !left && (n.Kind == plan.Inner || n.Kind == plan.Right):
			return notRowByRow(n.Right)
		}
		return "it joins relations"
	case *plan.Aggregate:
		return "it aggregates rows"
	case *plan.Window:
		return "it has window functions"
	case *plan.Distinct:
		return "it has DISTINCT"
	case *plan.Sort, *plan.Limit:
		return "it has ORDER BY or LIMIT"
	}
	return "a row of its result does not follow from one row of a stream"
}

// bySettings are the functions that are stable only because they depend on settings. A publication computes with the defaults, in UTC.
var bySettings = []string{"age", "array_to_json", "array_to_string", "concat", "concat_ws", "convert", "convert_from", "convert_to", "date", "date_bin",
	"date_part", "date_trunc", "extract", "format", "generate_series", "json_build_array", "json_build_object", "jsonb_build_array", "jsonb_build_object",
	"length", "make_timestamptz", "quote_literal", "quote_nullable", "row_to_json", "time_bucket", "timezone", "to_char", "to_date", "to_json", "to_jsonb",
	"to_number", "to_timestamp"}

// notImmutable names a part of a plan whose value depends on more than the row; "": there is none.
func notImmutable(q plan.Node) (reason string) {
	if what := plan.SessionNeed(q); what != "" {
		return what + " needs a session"
	}
	plan.WalkAll(q, func(e expr.Expr, _ int) {
		c, ok := e.(*expr.Call)
		if !ok || c.Func.Volat == expr.Immutable {
			return
		}
		countsFromToday := c.Func.Name == "age" && len(c.Args) != 2
		dependsOnlyOnSettings := c.Func.IsOperator() || slices.Contains(bySettings, c.Func.Name) && !countsFromToday
		if c.Func.Volat == expr.Volatile || !dependsOnlyOnSettings {
			reason = c.Func.Name + "() is not immutable"
		}
	})
	return reason
}

// CheckNamedColumns comes before the commit of a transaction. It fails if a name in the options of a publication passes to another column,
// unless the transaction has altered that publication too. The options keep the name that a column had when they were set.
func (s *Changer) CheckNamedColumns() error {
	if s.overlay == nil {
		return nil
	}
	snap, committed := s.snapshot(), s.db.o.Catalog.Current()
	for _, p := range snap.Publications() {
		if !p.NamesColumns() || snap.Version(p.ID) != committed.Version(p.ID) {
			continue
		}
		for _, m := range snap.PublishedBy(p) {
			is, _ := snap.ByID(m.Published())
			was, existed := committed.ByID(s.committedID(is))
			if !existed || is.Kind == catalog.MaterializedView && is.ID != was.ID { // A replacement finds its columns by their names.
				continue
			}
			if err := checkSameColumns(p, was, is); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkSameColumns fails if an option of a publication names different columns in two definitions of a relation.
func checkSameColumns(p *catalog.Publication, was, is *catalog.Relation) error {
	before, after := Records{Relation: was}, Records{Relation: is}
	for _, option := range catalog.RecordOptions {
		for name := range strings.SplitSeq(p.Options[option], ",") {
			name = strings.TrimSpace(name)
			old, _ := before.column(option, name)
			next, _ := after.column(option, name)
			if old >= 0 && next >= 0 && next != old {
				return errs.SQL(codes.DependentObjectsStillExist, "%q in option %s of publication %q would mean another column of %q", name, option, p.Name, is.Name).
					WithHint("Set that option again in the same transaction.")
			}
		}
	}
	return nil
}

// worked reports whether a member could send its rows under a catalog. A member that is new has to work from the start.
func worked(snap *catalog.Snapshot, m *catalog.Member) bool {
	if m = snap.MemberByID(m.ID); m == nil {
		return true
	}
	_, err := PlanRecords(snap, snap.PublicationByID(m.Publication), m)
	return err == nil
}

// Redefined reports whether a relation, or one that it reads as a plain view, has another definition in two catalogs.
func Redefined(before, after *catalog.Snapshot, id delta.RelationID) bool {
	seen := map[delta.RelationID]bool{}
	var differs func(delta.RelationID) bool
	differs = func(id delta.RelationID) bool {
		if seen[id] {
			return false
		}
		seen[id] = true
		old, _ := before.ByID(id)
		now, ok := after.ByID(id)
		if old != now {
			return true
		}
		return ok && now.Kind == catalog.View && slices.ContainsFunc(now.DependsOn, differs)
	}
	return differs(id)
}

// followMembers brings the members of one published relation up to date. first is one of them.
func (d *definer) followMembers(ctx context.Context, p *catalog.Publication, first *catalog.Member, before *catalog.Snapshot) error {
	if first.View == 0 {
		return d.checkMember(p, first)
	}
	snap := d.s.snapshot()
	view, _ := snap.ByID(first.View)
	_, sources, err := publishedQuery(snap, view)
	if err != nil {
		return err
	}
	members := slices.DeleteFunc(snap.MembersOf(p), func(m *catalog.Member) bool { return m.View != view.ID })
	if before.MemberByID(first.ID) != nil {
		d.sendCommitted(ctx, members)
	}
	for _, m := range members {
		if i := slices.IndexFunc(sources, func(r *catalog.Relation) bool { return r.ID == m.Relation }); i >= 0 {
			sources, err = slices.Delete(sources, i, i+1), d.checkMember(p, m)
		} else {
			err = d.dropMembers(owed, m)
		}
		if err != nil {
			return err
		}
	}
	like := successorOf(first)
	like.Copy, like.Continues = false, 0 // like the other streams, a new one is read by the new query from now on
	for _, source := range sources {
		if err := d.addMember(p, like, source); err != nil {
			return err
		}
	}
	return nil
}
