package route

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Explain describes how a statement would run: the executor and its reason, the plan, and how the views in it are maintained.
func (s *Frame) Explain(st plan.Statement, args []row.Value) ([]string, error) {
	s.shares = &[]share{}
	switch st := st.(type) {
	case *plan.Select:
		return s.explainQuery(st.Query, args)
	case plan.Modification:
		r, err := s.Plan(s.session.Context(), Prepare(st.Input()), args)
		if err != nil {
			return nil, err
		}
		title := st.Tag()[:1] + strings.ToLower(st.Tag()[1:]) + " on " + st.Target().Name
		return append([]string{"Route: row executor, then one append to the log", title}, indent(planLines(r.row.Plan().Root, indexes(r.row)))...), nil
	}
	return []string{"Utility: " + st.Tag()}, nil
}

func (s *Frame) explainQuery(query plan.Node, args []row.Value) (lines []string, err error) {
	r, err := s.Plan(s.session.Context(), Prepare(query), args)
	if err != nil {
		return nil, err
	}
	c, err := s.choose(r, args)
	if err != nil {
		return nil, err
	}
	lines = append(lines, "Route: "+routeName(c)+" ("+c.reason+")", "Reads: "+s.reads(r, c))
	if c.analytic {
		lines = append(lines, planLines(r.optimized, nil)...)
	} else {
		lines = append(lines, planLines(r.row.Plan().Root, indexes(r.row))...)
	}
	if c.spread {
		g := s.split(r, args, &source{s: s})
		c.delegation = g.delegation
		for i, part := range g.scattered {
			lines = append(append(lines, fmt.Sprintf("Part %d, in %s:", i+1, shardsOf(part))), indent(planLines(part.Plan, nil))...)
		}
	}
	if !c.analytic && c.delegation != nil {
		for _, part := range c.delegation.parts {
			lines = append(append(lines, "In the analytical engine:"), indent(planLines(part, nil))...)
		}
	}
	return append(lines, s.circuits(r)...), nil
}

func shardsOf(part *dist.Part) string {
	switch {
	case part.Partitions == nil:
		return "every shard"
	case len(part.Partitions) == 1:
		return fmt.Sprintf("the shard of partition %d", part.Partitions[0])
	}
	return fmt.Sprintf("the shards of partitions %v", part.Partitions)
}

// share is what a worker has done for a numbered part.
type share struct {
	part int
	dist.Share
}

func (s *Frame) noteShare(part int, done dist.Share) {
	for _, warning := range done.Warnings {
		s.session.Warn(codes.Warning, "%s (shard %v)", warning, done.Shard)
	}
	if s.shares != nil {
		*s.shares = append(*s.shares, share{part, done})
	}
}

// Workers describes what the shards have done since Explain.
func (s *Frame) Workers() (lines []string) {
	slices.SortStableFunc(*s.shares, func(a, b share) int { return cmp.Compare(a.part, b.part) })
	for _, w := range *s.shares {
		lines = append(lines, fmt.Sprintf("Execution of part %d in shard %v by %s (%s): %d rows read, %d rows sent",
			w.part, w.Shard, cmp.Or(w.Address, "this node"), w.Executor, w.Read, w.Sent))
	}
	return lines
}

func routeName(c choice) string {
	if c.spread {
		return "shards and row executor"
	}
	if c.analytic {
		return "analytical engine"
	}
	if c.delegation != nil {
		return "analytical engine and row executor"
	}
	return "row executor"
}

// reads says which state the query would read.
func (s *Frame) reads(r *Route, c choice) string {
	switch {
	case c.spread && s.pinned == nil:
		return fmt.Sprintf("one shared cut at or after %v, in every shard", s.wanted(r.views))
	case s.pinned != nil:
		return fmt.Sprintf("the transaction's version at %v", s.pinned.Value.At)
	case r.views:
		return fmt.Sprintf("one version at or after %v, this session's position", s.seen)
	case r.columns || c.delegation != nil:
		return fmt.Sprintf("one version at or after %v, the durable end", s.o.Log.End())
	}
	return "the newest applied rows"
}

// circuits tells how the views that a query reads are kept.
func (s *Frame) circuits(r *Route) []string {
	var lines []string
	for _, rel := range r.relations {
		if rel.Kind != catalog.MaterializedView {
			continue
		}
		if text, ok := s.o.Circuits.Explain(rel.ID); ok {
			lines = append(lines, "Materialized view "+rel.Name+":")
			lines = append(lines, indent(strings.Split(strings.TrimRight(text, "\n"), "\n"))...)
		}
	}
	return lines
}

// indexes names those by which the row executor finds rows.
func indexes(p *exec.Prepared) map[*plan.Scan]string {
	by := map[*plan.Scan]string{}
	plan.EachNode(p.Plan().Root, func(n plan.Node) {
		if s, ok := n.(*plan.Scan); ok {
			by[s] = strings.Join(p.Plan().Step(s).Path.IndexNames(), ", ")
		}
	})
	return by
}

func planLines(n plan.Node, by map[*plan.Scan]string) []string {
	return strings.Split(strings.TrimRight(plan.Format(n, by), "\n"), "\n")
}

func indent(lines []string) []string {
	out := make([]string, len(lines))
	for i, l := range lines {
		out[i] = "  " + l
	}
	return out
}
