package ivm

import (
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file chooses the operator for a join, and compiles hash joins. Their keys are compared as bytes, so both sides of an equality are
// first converted to a form in which equal values have equal bytes.

var joinKinds = map[plan.JoinKind]op.JoinKind{plan.Inner: op.Inner, plan.Left: op.Left, plan.Right: op.Right, plan.Full: op.Full,
	plan.Semi: op.Semi, plan.Anti: op.Anti}

// keyType returns the type in which the two sides of an equality are compared as hash keys. If it reports false, they cannot be keys, and the
// equality becomes a condition of the join.
func keyType(l, r row.Type) (row.Type, bool) {
	lk, rk := row.KindOf(l.OID), row.KindOf(r.OID)
	switch {
	case lk != rk || lk == row.KindList || lk == row.KindRecord || lk == row.KindNull:
		return l, false
	case lk == row.KindInt:
		return row.T(row.Int8), true
	case lk == row.KindFloat:
		return row.T(row.Float8), true
	case lk == row.KindNumeric:
		return row.T(row.Numeric), true
	// char(n) ignores trailing spaces and jsonb has its own equality, so neither shares a key with the other text types.
	case lk == row.KindText && (l.OID == row.BPChar) != (r.OID == row.BPChar), lk == row.KindText && (l.OID == row.JSONB) != (r.OID == row.JSONB):
		return l, false
	case lk == row.KindTimestamp && l.OID != r.OID:
		return l, false
	}
	return l, true
}

// widenKey casts a key to the common type that keyType has chosen, if that changes its Arrow form.
func widenKey(e expr.Expr, to row.Type) expr.Expr {
	if k := row.KindOf(to.OID); (k == row.KindInt || k == row.KindFloat) && e.Type().OID != to.OID {
		if e.Type().OID == row.Int2 || e.Type().OID == row.Int4 || e.Type().OID == row.Float4 {
			return &expr.Cast{Arg: e, To: to, Context: expr.Implicit}
		}
	}
	return e
}

// joinParts has the equality keys and the remaining condition of a join, in the form that the join operators need.
type joinParts struct {
	left, right      []expr.Expr // left[i] must equal right[i]; each is over the columns of its own side
	needsNormalizing []bool      // whether key i needs row.AppendKey to give equal values equal bytes
	cond             expr.Expr   // over the left columns, then the right ones
}

func partsOf(n *plan.Join) joinParts {
	var p joinParts
	var conds []expr.Expr
	width := len(n.Left.Columns())
	for i, l := range n.LeftKeys {
		r := n.RightKeys[i]
		t, ok := keyType(l.Type(), r.Type())
		// The equality becomes a condition over the joined row, in which the right side's columns follow those of the left side.
		if !ok {
			moved := rewrite(r, func(x expr.Expr) expr.Expr {
				if c, ok := x.(*expr.Column); ok && c.Depth == 0 {
					shifted := *c
					shifted.Index += width
					return &shifted
				}
				return nil
			})
			conds = append(conds, &expr.Call{Func: n.Eq[i], Args: []expr.Expr{l, moved}, Typ: row.T(row.Bool)})
			continue
		}
		p.left, p.right = append(p.left, widenKey(l, t)), append(p.right, widenKey(r, t))
		same := hasByteEquality(l.Type()) && hasByteEquality(r.Type())
		// Equal numerics have equal bytes only if they also have the same precision and scale.
		if row.KindOf(l.Type().OID) == row.KindNumeric {
			same = same && l.Type() == r.Type()
		}
		p.needsNormalizing = append(p.needsNormalizing, !same)
	}
	if n.Cond != nil {
		conds = append(conds, n.Cond)
	}
	switch len(conds) {
	case 0:
	case 1:
		p.cond = conds[0]
	default:
		p.cond = &expr.And{Args: conds}
	}
	return p
}

// addContainerKeys adds keys for the equalities of arrays and of records, which partsOf has made conditions. They stay conditions too, so a
// key only has to be the same for equal values.
func (p *joinParts) addContainerKeys(n *plan.Join) {
	for i, l := range n.LeftKeys {
		r := n.RightKeys[i]
		kind := row.KindOf(l.Type().OID)
		// The encoding of a record depends on the exact types of its fields: see keyInput.
		isEncodedAlike := l.Type() == r.Type() || l.Type().OID == r.Type().OID && !l.Type().HoldsRecords()
		if (kind == row.KindList || kind == row.KindRecord) && isEncodedAlike {
			p.left, p.right = append(p.left, l), append(p.right, r)
			p.needsNormalizing = append(p.needsNormalizing, true)
		}
	}
}

func (c *compiler) join(n *plan.Join, need map[int]bool) (*nodeOutput, error) {
	if n.Lateral {
		return c.lateral(n, need)
	}
	// An outer or anti join that is bounded in event time holds its unmatched rows until the watermark shows that no partner can come.
	if c.derived.waitsForPartners(n) {
		return c.waitingJoin(n, need)
	}
	c.notePartners(n)
	// A comparison such as x > (SELECT avg(x) FROM t) becomes a filter over sorted rows.
	if t := c.derived.comparisonOf(n, need); t != nil {
		return c.comparison(n, t, need)
	}
	// Any other use of a one-row subquery is a join without keys, which reads all left rows whenever the subquery's value changes.
	if len(n.LeftKeys) == 0 && hasOneRow(n.Right) && !hasFixedSize(n.Left) {
		c.readsAll = "a subquery whose value meets every row"
	}
	return c.hashJoin(n, need)
}

func (c *compiler) hashJoin(n *plan.Join, need map[int]bool) (*nodeOutput, error) {
	p := partsOf(n)
	// An older view keeps its plan, so that its checkpoint still loads.
	if c.derived.watermarkSemantics {
		p.addContainerKeys(n)
	}
	width := len(n.Left.Columns())
	kept := need
	if p.cond != nil {
		kept = columnsOf(need, p.cond)
	}
	leftNeed, rightNeed := sidesOf(kept, width)
	l, leftKeys, err := c.joinSide(n.Left, columnsOf(leftNeed, p.left...), p.left, p.needsNormalizing)
	if err != nil {
		return nil, err
	}
	r, rightKeys, err := c.joinSide(n.Right, columnsOf(rightNeed, p.right...), p.right, p.needsNormalizing)
	if err != nil {
		return nil, err
	}
	kind := joinKinds[n.Kind]
	spec := op.JoinSpec{Kind: kind, LeftKeys: leftKeys, RightKeys: rightKeys}
	out := &nodeOutput{columnIndex: map[int]int{}}
	pair := &nodeOutput{columnIndex: map[int]int{}} // the columns that the condition sees
	pair.appendColumns(l, sortedColumns(leftNeed), 0)
	pair.appendColumns(r, sortedColumns(rightNeed), width)
	spec.LeftColumns, spec.RightColumns = l.indexesOf(sortedColumns(leftNeed)), r.indexesOf(sortedColumns(rightNeed))
	label := fmt.Sprintf("%s join on %v = %v keep %v, %v", kind, leftKeys, rightKeys, spec.LeftColumns, spec.RightColumns)
	if p.cond != nil {
		cond := pair.remap(p.cond)
		program, err := c.compileExprs([]expr.Expr{cond}, []string{"cond"}, pair)
		if err != nil {
			return nil, err
		}
		spec.Cond = program.Where
		label += " where " + describe(cond)
	}
	j, err := op.NewJoin(l.schema, r.schema, spec)
	if err != nil {
		return nil, err
	}
	out.columnIndex, out.types, out.schema = pair.columnIndex, pair.types, j.Schema()
	if kind == op.Semi || kind == op.Anti {
		out.types = pair.types[:len(spec.LeftColumns)]
	}
	operator, err := c.joinOperator(n, j, [2]*nodeOutput{l, r}, [2][]int{leftKeys, rightKeys}, &label)
	if err != nil {
		return nil, err
	}
	out.wire = c.addFallible(operator, label, pair.withNaming(slices.Concat(n.Left.Columns(), n.Right.Columns())).naming, l.wire, r.wire)
	return out, nil
}

// joinSide compiles one input of a join, adds a column for each join key, and returns the indexes of those columns. normal[i] says that key i
// must be encoded, so that equal values have equal bytes.
func (c *compiler) joinSide(n plan.Node, need map[int]bool, keys []expr.Expr, normal []bool) (*nodeOutput, []int, error) {
	s, err := c.compile(n, need)
	if err != nil {
		return nil, nil, err
	}
	var plain []expr.Expr
	var computed []keyColumn
	for i, k := range keys {
		local := s.remap(k)
		if normal[i] {
			computed = append(computed, keyColumn{exprs: []expr.Expr{local}, isEqualityKey: true})
		} else {
			plain = append(plain, local)
		}
	}
	s, plainAt, computedAt, err := c.extend(s, plain, computed)
	if err != nil {
		return nil, nil, err
	}
	var places []int
	for _, isNormal := range normal {
		if isNormal {
			places, computedAt = append(places, computedAt[0]), computedAt[1:]
		} else {
			places, plainAt = append(places, plainAt[0]), plainAt[1:]
		}
	}
	return s, places, nil
}
