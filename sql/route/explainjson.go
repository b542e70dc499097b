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

// This file writes EXPLAIN (FORMAT JSON). It converts the tree of steps from explainsteps.go into PostgreSQL's plan nodes and keys, and adds
// keys for what PostgreSQL lacks, such as the executor, the shards and the circuits of materialized views.

// jsonObject is a JSON object that keeps the order of its members.
type jsonObject []jsonMember

type jsonMember struct {
	name  string
	value any
}

func (o *jsonObject) add(name string, value any) { *o = append(*o, jsonMember{name, value}) }

// MarshalJSON implements json.Marshaler.
func (o jsonObject) MarshalJSON() ([]byte, error) {
	b := bytes.NewBufferString("{")
	for i, m := range o {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(b, "%q:", m.name)
		if err := newJSONEncoder(b).Encode(m.value); err != nil {
			return nil, err
		}
	}
	return append(b.Bytes(), '}'), nil
}

func newJSONEncoder(b *bytes.Buffer) *json.Encoder {
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	return e
}

// JSON returns the document of EXPLAIN (FORMAT JSON), with PostgreSQL's keys where it has one.
func (e *Explanation) JSON() (string, error) {
	var top jsonObject
	if run := e.runs[nil]; run == nil {
		top.add("Plan", jsonObject{{"Node Type", "Utility"}, {"Operation", e.st.Tag()}})
	} else {
		root := e.steps(run)
		top.add("Plan", e.node(e.statementStep(root), ""))
		top.add("Executor", routeName(run.choice))
		top.add("Executor Reason", run.choice.reason)
		if e.options.Analyze {
			top.add("Fallbacks", root.fallbacks([]string{}))
		}
	}
	var views, workers []jsonObject
	for _, v := range e.views {
		views = append(views, jsonObject{{"Relation Name", v.name}, {"Circuit", v.lines}})
	}
	if views != nil {
		top.add("Materialized Views", views)
	}
	read := int64(0)
	for _, w := range e.sortedShardWork() {
		read += w.Read
		workers = append(workers, jsonObject{{"Part", w.part}, {"Shard", fmt.Sprint(w.Shard)}, {"Address", cmp.Or(w.Address, "this node")},
			{"Executor", w.Executor}})
		if last := &workers[len(workers)-1]; !w.hidden {
			*last = append(*last, jsonObject{{"Rows Read", w.Read}, {"Rows Sent", w.Sent}}...)
		}
	}
	if workers != nil {
		top.add("Shards", workers)
	}
	if e.options.Analyze {
		hidesRows := false
		for _, run := range e.runs {
			read += run.profile.Read
			hidesRows = hidesRows || run.route.hasRowSecurity
		}
		if !hidesRows {
			top.add("Rows Read", read)
		}
		top = append(top, jsonObject{{"Command Tag", e.Outcome.Tag}, {"Triggers", []jsonObject{}}}...)
	}
	if e.options.Summary {
		top.add("Planning Time", milliseconds(e.Outcome.Planning))
	}
	if e.options.Summary && e.options.Analyze {
		top.add("Execution Time", milliseconds(e.Outcome.Execution))
	}
	var b bytes.Buffer
	enc := newJSONEncoder(&b)
	enc.SetIndent("", "  ")
	err := enc.Encode([]jsonObject{top})
	return strings.TrimSpace(b.String()), err
}

// statementStep returns the root step of the explained statement, given the step of its query. For a statement that changes rows, that is a
// new step for the write (PostgreSQL's ModifyTable), with the query as its input.
func (e *Explanation) statementStep(query *step) *step {
	if _, modifies := e.st.(plan.Modification); !modifies {
		return query
	}
	s := &step{Step: &plan.Step{Modify: e.st}, inputs: []*step{query}, executor: rowExecutor, hasCounts: e.options.Analyze}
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

// foldIntoInput merges a step for which PostgreSQL has no plan node, such as a projection, into its input step. The merged step keeps the
// subplans and times of s. Any other step is returned unchanged.
func (s *step) foldIntoInput() *step {
	switch s.Node.(type) {
	case *plan.Project, *plan.With, *plan.Secured:
	default:
		return s
	}
	// The last input supplies the rows of s. Any inputs before it are subplans, such as the queries of a WITH.
	last := len(s.inputs) - 1
	in := *s.inputs[last].foldIntoInput()
	merged := *in.Step
	merged.Subplan = s.Subplan
	if _, projects := s.Node.(*plan.Project); projects {
		merged.Details = slices.Concat(s.Details, slices.DeleteFunc(slices.Clone(merged.Details), func(d plan.Detail) bool { return d.Name == "Output" }))
	}
	in.Step = &merged
	in.inputs = slices.Concat(s.inputs[:last], in.inputs)
	in.fallback = cmp.Or(s.fallback, in.fallback)
	// The merged step takes all counts of s if the input has none to show, because another executor has run it or because row security
	// hides them. Otherwise it takes only the times of s, provided that both steps have run equally often.
	if s.switchesExecutor {
		in.switchesExecutor, in.hasCounts, in.out = true, s.hasCounts, s.out
	} else if in.seesHiddenRows {
		in.hasCounts, in.out = s.hasCounts, s.out
	} else if s.out.Loops == in.out.Loops {
		in.out.Startup, in.out.Total = s.out.Startup, s.out.Total
	}
	return &in
}

// node returns a step and its inputs as a plan node. relationship is its "Parent Relationship", or "" for the root.
func (e *Explanation) node(s *step, relationship string) jsonObject {
	s = s.foldIntoInput()
	o := s.identity()
	if relationship != "" {
		o.add("Parent Relationship", relationship)
	}
	if s.Subplan != "" {
		o.add("Subplan Name", s.Subplan)
	}
	o = append(o, jsonObject{{"Parallel Aware", false}, {"Async Capable", false}, {"Executor", s.executor}}...)
	if s.fallback != "" {
		o.add("Fallback", s.fallback)
	}
	if e.options.Costs {
		o.add("Plan Rows", s.estimate)
	}
	if s.hasCounts && e.options.Timing {
		o = append(o, jsonObject{{"Actual Startup Time", s.timePerLoop(s.out.Startup)}, {"Actual Total Time", s.timePerLoop(s.out.Total)}}...)
	}
	if s.hasCounts {
		o = append(o, jsonObject{{"Actual Rows", s.perLoop(s.out.Rows)}, {"Actual Loops", s.out.Loops}}...)
	}
	o = slices.Concat(o, s.properties(), s.counters())
	var plans []jsonObject
	// The relationships are PostgreSQL's. Subplan is the name of an input that is a subquery or a WITH query, and is empty for other inputs.
	// The first ordinary input is the outer one, and any later one is inner.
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

// arrayDetails has the names of the plan properties that EXPLAIN (FORMAT JSON) writes as arrays. If a step repeats such a property, its
// values are joined into one array.
var arrayDetails = map[string]bool{"Output": true, "Sort Key": true, "Group Key": true, "Distinct Key": true, "Aggregates": true, "Call": true}

func (s *step) properties() (o jsonObject) {
	var sets []jsonObject
	a, _ := s.Node.(*plan.Aggregate)
	for _, d := range s.Details {
		switch last := len(o) - 1; {
		case d.Name == "Group Key" && a != nil && a.Sets != nil:
			sets = append(sets, jsonObject{{d.Name, d.Values}})
		case !arrayDetails[d.Name]:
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

// identity returns the first members of a step's JSON object: PostgreSQL's "Node Type", and the keys that qualify it, such as "Join Type" or
// "Relation Name".
func (s *step) identity() jsonObject {
	typed := func(name string, more ...jsonMember) jsonObject {
		return append(jsonObject{{"Node Type", name}}, more...)
	}
	switch n := s.Node.(type) {
	// A step without an operator stands for a statement (s.Modify): the explained write, or a statement in a WITH clause.
	case nil:
		if _, reads := s.Modify.(*plan.Select); reads {
			return typed("Materialize")
		}
		return typed("ModifyTable", jsonMember{"Operation", operation(s.Modify)}, jsonMember{"Relation Name", s.Modify.(plan.Modification).Target().Name})
	case *plan.Scan:
		o := typed("Seq Scan")
		if s.index != "" {
			o = typed("Index Scan", jsonMember{"Index Name", s.index})
		}
		return append(o, jsonMember{"Relation Name", n.Relation.Name}, jsonMember{"Alias", cmp.Or(n.Alias, n.Relation.Name)})
	case *plan.Join:
		kind := jsonMember{"Join Type", [...]string{"Inner", "Left", "Right", "Full", "Semi", "Anti"}[n.Kind]}
		if len(n.LeftKeys) > 0 {
			return typed("Hash Join", kind)
		}
		return typed("Nested Loop", kind)
	case *plan.Aggregate:
		if len(n.Groups) > 0 {
			return typed("Aggregate", jsonMember{"Strategy", "Hashed"})
		}
		return typed("Aggregate", jsonMember{"Strategy", "Plain"})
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
			return typed("SetOp", jsonMember{"Strategy", "Hashed"}, jsonMember{"Command", command})
		}
	case *plan.CTEScan:
		return typed("CTE Scan", jsonMember{"CTE Name", n.Binding.Name}, jsonMember{"Alias", n.Binding.Name})
	}
	return typed(s.Title)
}
