package dist

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// keyClass maps the types whose equal values go to the same partition to one of those types. It returns 0 for a type that no shard key has.
func keyClass(t row.Type) row.OID {
	switch t.OID {
	case row.Int2, row.Int4, row.Int8:
		return row.Int8
	case row.Text, row.VarChar:
		return row.Text
	case row.UUID:
		return row.UUID
	}
	return 0
}

// withoutWidening removes the casts that leave a shard key's value as it is.
func withoutWidening(e expr.Expr) expr.Expr {
	for {
		c, ok := e.(*expr.Cast)
		if !ok || c.To.Mod != 0 || keyClass(c.To) == 0 || keyClass(c.To) != keyClass(c.Arg.Type()) {
			return e
		}
		e = c.Arg
	}
}

// narrow returns the partitions whose rows may pass a condition; nil: all.
func (p *placer) narrow(cond expr.Expr, in placement) (only []int32) {
	switch c := cond.(type) {
	case *expr.And:
		for _, term := range c.Args {
			only = both(only, p.narrow(term, in))
		}
	case *expr.Or:
		only = []int32{}
		for _, term := range c.Args {
			only = either(only, p.narrow(term, in))
		}
	case *expr.Call:
		for i := 0; c.Func.Name == "=" && i < 2; i++ {
			if key, other := c.Args[i], c.Args[1-i]; in.isKey(key, 0) && keyClass(other.Type()) == keyClass(key.Type()) {
				if v, ok := p.constant(other); ok {
					return partitionsOf(key.Type(), in.partitions, v)
				}
			}
		}
	case *expr.AnyAll:
		if t := c.Left.Type(); !c.All && c.Op.Name == "=" && in.isKey(c.Left, 0) && keyClass(row.T(row.ElementOf(c.Array.Type().OID))) == keyClass(t) {
			if list, ok := p.constant(c.Array); ok {
				return partitionsOf(t, in.partitions, list)
			}
		}
	}
	return only
}

// partitionsOf returns the partitions of a key, or of the keys in an array.
func partitionsOf(key row.Type, partitions catalog.Placement, v row.Value) []int32 {
	only := []int32{}
	switch {
	case v.IsNull():
	case v.Kind() == row.KindList:
		for _, element := range v.List() {
			only = append(only, partitionsOf(key, partitions, element)...)
		}
		slices.Sort(only)
	default:
		only = append(only, ingest.PartitionOfKey(partitions, row.T(keyClass(key)), v))
	}
	return slices.Compact(only)
}

// constant evaluates an expression that has one value in the whole statement. An error is left for the run to raise.
func (p *placer) constant(e expr.Expr) (_ row.Value, ok bool) {
	ok = p.values != nil && !plan.Volatile(e)
	expr.Walk(e, func(e expr.Expr) bool {
		switch e := e.(type) {
		case *expr.Column, *expr.Subquery:
			ok = false
		case *expr.Call:
			isVolatileRoutine := e.Func.Routine != nil && e.Func.Volat == expr.Volatile
			if e.Func.Kind != expr.ScalarFunc || e.Func.Queries || isVolatileRoutine {
				ok = false
			}
		}
		return ok
	})
	if !ok {
		return row.Null, false
	}
	evaluate, err := expr.Compile(e)
	if err != nil {
		return row.Null, false
	}
	v, err := evaluate(p.values, nil)
	return v, err == nil
}

// both intersects two sets of partitions, in which nil stands for all.
func both(a, b []int32) []int32 {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return slices.DeleteFunc(slices.Clone(a), func(p int32) bool { return !slices.Contains(b, p) })
}

// either unites two such sets.
func either(a, b []int32) []int32 {
	if a == nil || b == nil {
		return nil
	}
	all := append(slices.Clone(a), b...)
	slices.Sort(all)
	return slices.Compact(all)
}
