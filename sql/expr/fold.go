package expr

import (
	"github.com/miracledb/miracledb/internal/row"
)

// maxFolded bounds the constants that folding makes, in bytes: plans are kept, and a constant is copied into the text that the
// analytical engine gets, for each of the rows of its vectors.
const maxFolded = 64 << 10

// maxFoldChecks bounds the time of folding, in calls of Ctx.Check.
const maxFoldChecks = 16

// maxFoldMemory bounds a value that Fold tries to compute, since no budget counts it.
const maxFoldMemory = 16 << 20

// Fold replaces immutable functions and casts of constants by their values. It leaves an expression that fails, so that the error is raised
// only if it is executed, and one whose value is large or slow to compute. The input is not changed.
func Fold(e Expr) Expr {
	if e == nil {
		return nil
	}
	folded := MapChildren(e, Fold)
	switch f := folded.(type) {
	case *Call:
		isImmutableBuiltin := f.Func.Kind == ScalarFunc && f.Func.Volat == Immutable && f.Func.Routine == nil
		// A hash depends on the version of the rules, which only the caller's Ctx has.
		if !isImmutableBuiltin || !constants(f.Args) || multiplies(f) || f.Func.IsHash() {
			return folded
		}
	case *Cast:
		if _, ok := f.Arg.(*Const); !ok || !foldableCast(f) {
			return folded
		}
	case *And:
		return foldLogic(f.Args, false, func(list []Expr) Expr { return &And{Args: list} })
	case *Or:
		return foldLogic(f.Args, true, func(list []Expr) Expr { return &Or{Args: list} })
	case *Not:
		if !constants([]Expr{f.Arg}) {
			return folded
		}
	case *Array:
		if !constants(f.Elems) {
			return folded
		}
	case *IsNull:
		if !constants([]Expr{f.Arg}) {
			return folded
		}
	default:
		return folded
	}
	eval, err := Compile(folded)
	if err != nil {
		return folded
	}
	checks := 0
	v, err := eval(&Ctx{MaxValue: maxFoldMemory, Check: func() error { // what takes long is left to the statement, which can be cancelled
		checks++
		if checks > maxFoldChecks {
			return errTooLarge
		}
		return nil
	}}, nil)
	if err != nil || (row.Row{v}).Bytes() > maxFolded {
		return folded
	}
	return &Const{Value: v, Typ: folded.Type()}
}

// multiplies reports whether a call with constant arguments may build a text that is too large to try, as repeat and lpad can. It estimates
// the size as the bytes of the text arguments times the largest integer argument.
func multiplies(c *Call) bool {
	if !builds(c.Typ) {
		return false
	}
	size, times := int64(1), int64(1)
	for _, a := range c.Args {
		switch v := a.(*Const).Value; v.Kind() {
		case row.KindInt:
			times = max(times, v.Int())
		case row.KindText, row.KindBytes:
			size += int64(len(v.Str()))
		}
	}
	return times > maxFolded || size*times > maxFolded
}

// foldableCast reports whether a cast of a constant depends on nothing but the constant: not on the session's settings, the
// transaction's time or the catalog.
func foldableCast(c *Cast) bool {
	if c.Arg.Type().HoldsRecords() || c.To.HoldsRecords() { // the fields may be of any type
		return false
	}
	from := row.ScalarOf(c.Arg.Type().OID) // An array is cast element by element.
	to := row.ScalarOf(c.To.OID)
	if to == row.AclItem && from != to { // It names roles.
		return false
	}
	switch from {
	case row.Interval, row.Float4, row.Float8, row.Bytea: // written in the session's style
		if isString(to) {
			return false
		}
	}
	for _, t := range []row.OID{to, from} {
		switch t {
		case row.TimestampTZ, row.TimeTZ, row.Timestamp, row.Date, row.Time:
			return !isString(from) && from != row.TimestampTZ && to != row.TimestampTZ && to != row.TimeTZ
		case row.Interval: // read in the session's style
			if isString(from) {
				return false
			}
		case row.Oid, row.XID:
		default:
			if isOIDLike(t) {
				return false
			}
		}
	}
	return true
}

func constants(list []Expr) bool {
	for _, e := range list {
		if _, ok := e.(*Const); !ok {
			return false
		}
	}
	return true
}

// foldLogic drops the constants of AND (decisive false) and OR (decisive true) that change nothing.
func foldLogic(list []Expr, decisive bool, make func([]Expr) Expr) Expr {
	kept := []Expr{}
	for _, e := range list {
		c, ok := e.(*Const)
		if !ok || c.Value.IsNull() {
			kept = append(kept, e)
			continue
		}
		if c.Value.Bool() == decisive {
			if len(kept) == 0 { // Otherwise the earlier terms must still run, because they may raise an error.
				return c
			}
			kept = append(kept, e)
			break
		}
	}
	switch len(kept) {
	case 0:
		return &Const{Value: row.NewBool(!decisive), Typ: boolean}
	case 1:
		return kept[0]
	}
	return make(kept)
}
