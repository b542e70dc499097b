package duck

import (
	"strings"

	"github.com/miracledb/miracledb/sql/plan"
)

func (t *translator) join(n *plan.Join, need []bool, outer *scope) *rel {
	nl := len(n.Left.Columns())
	both := make([]bool, nl+len(n.Right.Columns()))
	copy(both, need) // Semi and Anti have the left columns only
	uses(n.Cond, both)
	needLeft, needRight := both[:nl], both[nl:]
	for i := range n.LeftKeys {
		uses(n.LeftKeys[i], needLeft)
		uses(n.RightKeys[i], needRight)
	}
	if n.Lateral {
		plan.WalkAll(n.Right, markColumns(1, needLeft))
	}
	l := t.open(t.node(n.Left, needLeft, outer))
	around := outer
	if n.Lateral {
		around = &scope{l.cols, outer}
	}
	r := t.node(n.Right, needRight, around)
	if n.Lateral {
		r = t.lateral(n, r)
	} else {
		r = t.open(r)
	}
	if n.AsOf {
		r = t.closed(r) // its filter must act before the nearest row is chosen
	}
	on := t.joinCondition(n, l, r, outer)
	if n.AsOf {
		return asOfJoin(l, r, on)
	}
	return t.joined(n.Kind, l, r, on)
}

func (t *translator) lateral(n *plan.Join, r *rel) *rel {
	if n.Kind != plan.Inner && n.Kind != plan.Left {
		fail("a lateral join of this kind")
	}
	r = t.closed(r)
	r.from = "LATERAL " + r.from
	return r
}

func (t *translator) joinCondition(n *plan.Join, l, r *rel, outer *scope) []string {
	var on []string
	for i := range n.LeftKeys {
		a := t.expr(n.LeftKeys[i], &scope{l.cols, outer})
		b := t.expr(n.RightKeys[i], &scope{r.cols, outer})
		on = append(on, t.apply(n.Eq[i], []value{a, b}, boolType, nil).sql)
	}
	if n.Cond != nil {
		cols := append(append([]value{}, l.cols...), r.cols...)
		on = append(on, t.expr(n.Cond, &scope{cols, outer}).sql)
	}
	return on
}

// joined writes the join of two sides. The WHERE of a side stays a WHERE if every result row shows a row of that side. Otherwise it becomes
// a part of ON.
func (t *translator) joined(kind plan.JoinKind, l, r *rel, on []string) *rel {
	out := &rel{isJoin: true}
	switch kind {
	case plan.Inner:
		out.where = append(l.where, r.where...)
	case plan.Left, plan.Semi, plan.Anti:
		out.where = l.where
		on = append(on, r.where...)
	case plan.Right:
		out.where = r.where
		on = append(on, l.where...)
	case plan.Full:
		if len(l.where)+len(r.where) > 0 {
			fail("a full join over filtered inputs")
		}
	}
	out.cols = l.cols
	if kind != plan.Semi && kind != plan.Anti {
		out.cols = append(append([]value{}, l.cols...), r.cols...)
	}
	left, right := fromOrUnit(l), fromOrUnit(r)
	if r.isJoin {
		right = "(" + right + ")"
	}
	word := [...]string{" JOIN ", " LEFT JOIN ", " RIGHT JOIN ", " FULL JOIN ", " SEMI JOIN ", " ANTI JOIN "}[kind]
	if len(on) == 0 {
		on = []string{"true"}
		if kind == plan.Inner {
			out.from = left + " CROSS JOIN " + right
			return out
		}
	}
	out.from = left + word + right + " ON " + strings.Join(on, " AND ")
	return out
}

func fromOrUnit(r *rel) string {
	if r.from == "" {
		return "(SELECT 1 AS one) AS unit"
	}
	return r.from
}
