package route

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/sql/plan"
)

// object is a JSON object that keeps the order of its members.
type object []member

type member struct {
	name  string
	value any
}

func (o *object) add(name string, value any) { *o = append(*o, member{name, value}) }

// MarshalJSON implements json.Marshaler.
func (o object) MarshalJSON() ([]byte, error) {
	b := bytes.NewBufferString("{")
	for i, m := range o {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(b, "%q:", m.name)
		if err := encoder(b).Encode(m.value); err != nil {
			return nil, err
		}
	}
	return append(b.Bytes(), '}'), nil
}

func encoder(b *bytes.Buffer) *json.Encoder {
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	return e
}

// JSON returns the document of EXPLAIN (FORMAT JSON), with PostgreSQL's keys where it has one.
func (e *Explanation) JSON() (string, error) {
	var top object
	if run := e.runs[nil]; run == nil {
		top.add("Plan", object{{"Node Type", "Utility"}, {"Operation", e.st.Tag()}})
	} else {
		root := e.steps(run)
		top.add("Plan", e.node(e.statementStep(root), ""))
		top.add("Executor", routeName(run.choice))
		top.add("Executor Reason", run.choice.reason)
		if e.options.Analyze {
			top.add("Fallbacks", root.fallbacks([]string{}))
		}
	}
	var views, workers []object
	for _, v := range e.views {
		views = append(views, object{{"Relation Name", v.name}, {"Circuit", v.lines}})
	}
	if views != nil {
		top.add("Materialized Views", views)
	}
	read := int64(0)
	for _, w := range e.workers() {
		read += w.Read
		workers = append(workers, object{{"Part", w.part}, {"Shard", fmt.Sprint(w.Shard)}, {"Address", cmp.Or(w.Address, "this node")},
			{"Executor", w.Executor}})
		if last := &workers[len(workers)-1]; !w.hidden {
			*last = append(*last, object{{"Rows Read", w.Read}, {"Rows Sent", w.Sent}}...)
		}
	}
	if workers != nil {
		top.add("Shards", workers)
	}
	if e.options.Analyze {
		for _, run := range e.runs {
			read += run.profile.Read
		}
		top = append(top, object{{"Rows Read", read}, {"Command Tag", e.Outcome.Tag}, {"Triggers", []object{}}}...)
	}
	if e.options.Summary {
		top.add("Planning Time", milliseconds(e.Outcome.Planning))
	}
	if e.options.Summary && e.options.Analyze {
		top.add("Execution Time", milliseconds(e.Outcome.Execution))
	}
	var b bytes.Buffer
	enc := encoder(&b)
	enc.SetIndent("", "  ")
	err := enc.Encode([]object{top})
	return strings.TrimSpace(b.String()), err
}

// statementStep puts the step that writes above the query of a statement that changes rows.
func (e *Explanation) statementStep(query *step) *step {
	if _, modifies := e.st.(plan.Modification); !modifies {
		return query
	}
	s := &step{Step: &plan.Step{Modify: e.st}, inputs: []*step{query}, executor: rowExecutor, counted: e.options.Analyze}
	s.out.Rows, s.out.Loops, s.out.Startup, s.out.Total = e.Outcome.Rows, 1, e.Outcome.Execution, e.Outcome.Execution
	return s
}

func (s *step) fallbacks(list []string) []string {
	if s.fallback != "" {
		list = append(list, s.fallback)
	}
	for _, in := range s.inputs {
		list = in.fallbacks(list)
	}
	return list
}

// folded merges a step for which PostgreSQL has no plan node into its input. It keeps the step's subplans and times.
func (s *step) folded() *step {
	switch s.Node.(type) {
	case *plan.Project, *plan.With, *plan.Secured:
	default:
		return s
	}
	last := len(s.inputs) - 1
	in := *s.inputs[last].folded()
	merged := *in.Step
	merged.Subplan = s.Subplan
	if _, projects := s.Node.(*plan.Project); projects {
		merged.Details = slices.Concat(s.Details, slices.DeleteFunc(slices.Clone(merged.Details), func(d plan.Detail) bool { return d.Name == "Output" }))
	}
	in.Step, in.inputs, in.fallback = &merged, slices.Concat(s.inputs[:last], in.inputs), cmp.Or(s.fallback, in.fallback)
	if s.handover {
		in.handover, in.counted, in.out = true, s.counted, s.out
	} else if s.out.Loops == in.out.Loops {
		in.out.Startup, in.out.Total = s.out.Startup, s.out.Total
	}
	return &in
}

func (e *Explanation) node(s *step, relationship string) object {
	s = s.folded()
	o := s.identity()
	if relationship != "" {
		o.add("Parent Relationship", relationship)
	}
	if s.Subplan != "" {
		o.add("Subplan Name", s.Subplan)
	}
	o = append(o, object{{"Parallel Aware", false}, {"Async Capable", false}, {"Executor", s.executor}}...)
	if s.fallback != "" {
		o.add("Fallback", s.fallback)
	}
	if e.options.Costs {
		o.add("Plan Rows", s.estimate)
	}
	if s.counted && e.options.Timing {
		o = append(o, object{{"Actual Startup Time", s.timePerLoop(s.out.Startup)}, {"Actual Total Time", s.timePerLoop(s.out.Total)}}...)
	}
	if s.counted {
		o = append(o, object{{"Actual Rows", s.perLoop(s.out.Rows)}, {"Actual Loops", s.out.Loops}}...)
	}
	o = slices.Concat(o, s.properties(), s.counters())
	var plans []object
	next := "Outer"
	for _, in := range s.inputs {
		switch {
		case strings.HasPrefix(in.Subplan, "SubPlan"):
			plans = append(plans, e.node(in, "SubPlan"))
		case in.Subplan != "":
			plans = append(plans, e.node(in, "InitPlan"))
		case s.Title == "Append":
			plans = append(plans, e.node(in, "Member"))
		default:
			plans, next = append(plans, e.node(in, next)), "Inner"
		}
	}
	if plans != nil {
		o.add("Plans", plans)
	}
	return o
}

// listed are the details that are arrays in JSON. A name that repeats adds to its array.
var listed = map[string]bool{"Output": true, "Sort Key": true, "Group Key": true, "Distinct Key": true, "Aggregates": true, "Call": true}

func (s *step) properties() (o object) {
	var sets []object
	a, _ := s.Node.(*plan.Aggregate)
	for _, d := range s.Details {
		switch last := len(o) - 1; {
		case d.Name == "Group Key" && a != nil && a.Sets != nil:
			sets = append(sets, object{{d.Name, d.Values}})
		case !listed[d.Name]:
			o.add(d.Name, strings.Join(d.Values, ", "))
		case last >= 0 && o[last].name == d.Name:
			o[last].value = slices.Concat(o[last].value.([]string), d.Values)
		default:
			o.add(d.Name, d.Values)
		}
	}
	if sets != nil {
		o.add("Grouping Sets", sets)
	}
	return o
}

// identity is the node type, with the members that complete it.
func (s *step) identity() object {
	typed := func(name string, more ...member) object { return append(object{{"Node Type", name}}, more...) }
	switch n := s.Node.(type) {
	case nil:
		if _, reads := s.Modify.(*plan.Select); reads {
			return typed("Materialize")
		}
		return typed("ModifyTable", member{"Operation", operation(s.Modify)}, member{"Relation Name", s.Modify.(plan.Modification).Target().Name})
	case *plan.Scan:
		o := typed("Seq Scan")
		if s.index != "" {
			o = typed("Index Scan", member{"Index Name", s.index})
		}
		return append(o, member{"Relation Name", n.Relation.Name}, member{"Alias", cmp.Or(n.Alias, n.Relation.Name)})
	case *plan.Join:
		kind := member{"Join Type", [...]string{"Inner", "Left", "Right", "Full", "Semi", "Anti"}[n.Kind]}
		if len(n.LeftKeys) > 0 {
			return typed("Hash Join", kind)
		}
		return typed("Nested Loop", kind)
	case *plan.Aggregate:
		if len(n.Groups) > 0 {
			return typed("Aggregate", member{"Strategy", "Hashed"})
		}
		return typed("Aggregate", member{"Strategy", "Plain"})
	case *plan.Values:
		if len(n.Cols) > 0 {
			return typed("Values Scan")
		}
	case *plan.Filter:
		return typed("Result")
	case *plan.Limit:
		return typed("Limit")
	case *plan.SetOperation:
		if command, ok := strings.CutPrefix(s.Title, "HashSetOp "); ok {
			return typed("SetOp", member{"Strategy", "Hashed"}, member{"Command", command})
		}
	case *plan.CTEScan:
		return typed("CTE Scan", member{"CTE Name", n.Binding.Name}, member{"Alias", n.Binding.Name})
	}
	return typed(s.Title)
}
