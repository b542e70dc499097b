package expr

import (
	"cmp"
	"context"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// argument is a value with its SQL.
type argument struct {
	*Const
	sql string
}

func seeded(name string) *rand.Rand {
	return rand.New(rand.NewPCG(1, uint64(crc32.ChecksumIEEE([]byte(name)))))
}

func sqlLiteral(text string, t row.Type) string {
	if t.OID == row.BPChar && t.Mod == 0 {
		return quoteLiteral(text) + "::bpchar"
	}
	return quoteLiteral(text) + "::" + t.String()
}

// arguments parses texts, and adds NULL.
func (o *oracle) arguments(t *testing.T, typ row.Type, texts []string) []argument {
	list := []argument{{&Const{Typ: typ}, "NULL" + strings.TrimPrefix(sqlLiteral("", typ), "''")}}
	for _, text := range texts {
		v, err := o.ctx.format().ParseText(typ, text)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, argument{&Const{Value: v, Typ: typ}, sqlLiteral(text, typ)})
	}
	return list
}

// instances are the lists of concrete types that f is called with.
func instances(f *Func) (all [][]row.Type) {
	declared := slices.Clone(f.Args)
	if f.Variadic != 0 {
		declared = append(declared, f.Variadic, f.Variadic)
	}
	elements := []row.OID{row.Int4, row.Text, row.Numeric}
	if !slices.Contains(declared, row.AnyArray) && !slices.Contains(declared, AnyCompatibleArray) && f.Ret != row.AnyArray {
		elements = append(elements, row.Bool, row.Float8, row.BPChar, row.Char, row.Bytea, row.Date, row.TimestampTZ, row.Interval, row.JSON, row.JSONB)
		if !slices.Contains(declared, AnyNonArray) {
			elements = append(elements, row.ArrayOf(row.Int4))
		}
	}
	for _, element := range elements {
		var types []row.Type
		for _, oid := range declared {
			switch oid {
			case AnyElement, AnyNonArray, AnyCompatible, AnyOID:
				oid = element
			case row.AnyArray, AnyCompatibleArray:
				oid = row.ArrayOf(element)
			}
			types = append(types, row.T(oid))
		}
		if !slices.ContainsFunc(all, func(other []row.Type) bool { return slices.Equal(other, types) }) {
			all = append(all, types)
		}
	}
	return all
}

// combinations returns all lists of arguments, or a sample of them in which NULL is rare.
func combinations(choices [][]argument, rng *rand.Rand, most int) (all [][]argument) {
	total := 1
	for _, c := range choices {
		total *= len(c)
	}
	for n := range min(total, most) {
		var args []argument
		for _, c := range choices {
			i := n % len(c)
			if n /= len(c); total > most {
				i = cmp.Or(rng.IntN(len(c)), rng.IntN(len(c)))
			}
			args = append(args, c[i])
		}
		all = append(all, args)
	}
	return all
}

func joinSQL(args []argument) string {
	var texts []string
	for _, a := range args {
		texts = append(texts, a.sql)
	}
	return strings.Join(texts, ", ")
}

func valuesOf(args []argument) (values []row.Value) {
	for _, a := range args {
		values = append(values, a.Value)
	}
	return values
}

func (o *oracle) functions(t *testing.T) {
	rows, _ := o.conn.Query(context.Background(), "select proname::text from pg_proc union select oprname::text from pg_operator")
	shared, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	var trials []trial
	for _, f := range Functions() {
		if !slices.Contains(shared, f.Name) || !isComputed(f) {
			continue
		}
		all := instances(f)
		for _, types := range all {
			var choices [][]argument
			most := 150
			for i, typ := range types {
				texts := edges[typ.OID]
				if special := particular(f, i); special != nil && category(typ.OID) == 'S' {
					texts, most = special, 700
				}
				if texts == nil {
					t.Fatalf("%s: no edge values of %s", f.signature(), typ)
				}
				choices = append(choices, o.arguments(t, typ, texts))
			}
			if f.Ret == row.Bool && f.IsOperator() && most < 700 || f.Kind == AggregateFunc {
				most = 40
			}
			trials = append(trials, o.calls(t, f, types, choices, sampled(max(most/len(all), 25)))...)
		}
	}
	o.compare(t, trials)
}

// calls tries one instance of a function.
func (o *oracle) calls(t *testing.T, f *Func, types []row.Type, choices [][]argument, most int) (trials []trial) {
	resolved, _, result, err := Resolve(f.Name, types, false)
	if f.IsOperator() {
		left := append([]row.Type{{}}, types...)[len(types)-1]
		resolved, _, result, err = ResolveOperator(f.Name, left, types[len(types)-1])
	}
	if resolved != f || err != nil { // another overload takes these types
		if !slices.ContainsFunc(append(slices.Clone(f.Args), f.Variadic), func(oid row.OID) bool { return generic(oid) || oid == AnyOID }) {
			t.Errorf("%s is not found by its own types: %v", f.signature(), err)
		}
		return nil
	}
	rng := seeded(f.signature())
	if f.Kind == AggregateFunc {
		for range most {
			trials = append(trials, o.aggregate(f, types, result, choices, rng))
		}
		return trials
	}
	for _, args := range combinations(choices, rng, most) {
		switch {
		case costly(f, args):
		case f.Kind == SetFunc:
			trials = append(trials, o.set(f, types, result, args))
		default:
			trials = append(trials, o.scalar(&Call{Func: f, Typ: result}, args))
		}
	}
	if f.Variadic == 0 {
		return trials
	}
	if array := row.ArrayOf(types[len(types)-1].OID); edges[array] != nil {
		choices = append(choices[:len(f.Args):len(f.Args)], o.arguments(t, row.T(array), edges[array]))
		for _, args := range combinations(choices, rng, most) {
			if args[len(args)-1].sql = "variadic " + args[len(args)-1].sql; !costly(f, args) {
				trials = append(trials, o.scalar(&Call{Func: f, Typ: result, VariadicArray: true}, args))
			}
		}
	}
	return trials
}

func (o *oracle) scalar(call *Call, args []argument) trial {
	f := call.Func
	tr := trial{name: f.Name, sql: `"` + f.Name + `"(` + joinSQL(args) + ")", approximate: f.Ret == row.Float8 && slices.Contains(fromLibrary, f.Name)}
	if f.IsOperator() {
		if tr.sql = f.Name + " " + args[len(args)-1].sql; len(args) == 2 {
			tr.sql = args[0].sql + " " + tr.sql
		}
	}
	for _, a := range args {
		call.Args = append(call.Args, a.Const)
	}
	tr.ours = o.answer(call.Typ, func() (row.Value, error) {
		eval, err := Compile(call)
		if err != nil {
			return row.Null, err
		}
		return eval(o.ctx, nil)
	})
	return tr
}

// set compares the first rows of a set-returning function.
func (o *oracle) set(f *Func, types []row.Type, result row.Type, args []argument) trial {
	const first = 5
	name := f.Name
	if strings.HasPrefix(name, "_pg_") {
		name = "information_schema." + name
	}
	return trial{name: f.Name, sql: "array(select row(v) from (select " + name + "(" + joinSQL(args) + ") limit 5) s(v))",
		ours: o.answer(row.T(row.Text).Array(), func() (_ row.Value, err error) {
			var rows []row.Row
			switch values := valuesOf(args); {
			case f.Strict && slices.ContainsFunc(values, row.Value.IsNull):
			case f.Series != nil:
				var next Series
				if next, err = f.Series(o.ctx, values); err == nil {
					values, err = next(nil, first)
					rows = rowsOf(values)
				}
			default:
				rows, err = f.BindSet(types, result)(o.ctx, values)
			}
			var texts []row.Value
			for _, r := range rows[:min(len(rows), first)] {
				v := row.NewRecord(r)
				if len(r) == 1 {
					v = r[0]
				}
				if !v.IsNull() {
					v = row.NewText(string(o.ctx.format().AppendText(nil, result, v)))
				}
				texts = append(texts, row.NewText(row.NewRecord([]row.Value{v}).Text(row.T(row.Record))))
			}
			return row.NewList(texts), err
		})}
}

// aggregate feeds an aggregate up to four rows, as an executor does.
func (o *oracle) aggregate(f *Func, types []row.Type, result row.Type, choices [][]argument, rng *rand.Rand) trial {
	var rows [][]argument
	for range 1 + rng.IntN(4) {
		var args []argument
		for _, c := range choices {
			args = append(args, c[rng.IntN(len(c))])
		}
		rows = append(rows, args)
	}
	call := []string{"count(*)", f.Name + "(a)", f.Name + "(a, b)"}[len(types)]
	var lines []string
	for _, args := range rows {
		lines = append(lines, "("+joinSQL(slices.Concat(args, []argument{{sql: "0"}, {sql: "0"}})[:2])+")")
	}
	if last := len(types) - 1; f.OrderedSet() {
		call = f.Name + "(" + joinSQL(rows[0][:last]) + ") within group (order by " + "ab"[last:last+1] + ")"
		for _, args := range rows {
			copy(args, rows[0][:last])
		}
		slices.SortStableFunc(rows, func(a, b []argument) int { return row.CompareTyped(types[last], a[last].Value, b[last].Value) })
	}
	return trial{name: f.Name, sql: call + " from (values " + strings.Join(lines, ", ") + ") t(a, b)",
		ours: o.answer(result, func() (row.Value, error) {
			if f.OrderedSet() && !Ordered(types[len(types)-1]) {
				return row.Null, errs.SQL("42883", "no order")
			}
			state := f.NewAccumulator(types, result)
			for _, args := range rows {
				if values := valuesOf(args); f.NullsToo() || !slices.ContainsFunc(values, row.Value.IsNull) {
					if err := state.Add(o.ctx, values); err != nil {
						return row.Null, err
					}
				}
			}
			return state.Result(o.ctx)
		})}
}

func (o *oracle) cast(from argument, to row.Type, name string) trial {
	return trial{name: "::" + name, sql: "(" + from.sql + ")::" + name, ours: o.answer(to, func() (row.Value, error) {
		if !CanCast(from.Typ.OID, to.OID, Explicit) {
			return row.Null, errs.SQL("42846", "cannot cast")
		}
		eval, err := Compile(&Cast{Arg: from.Const, To: to, Context: Explicit})
		if err != nil {
			return row.Null, err
		}
		return eval(o.ctx, nil)
	})}
}

// casts casts every edge value to every type that it can be cast to, and one value to the others.
func (o *oracle) casts(t *testing.T) {
	targets := map[string]row.Type{}
	for oid := range edges {
		targets[strings.TrimPrefix(sqlLiteral("", row.T(oid)), "''::")] = row.T(oid)
	}
	for _, name := range bars("varchar(3) | char(4) | numeric(6,2) | numeric(3,-1) | numeric(2,5) | timestamp(0) | timestamptz(2) | time(1) | timetz(0) | interval(0) | varchar(1)[]") {
		typ, ok := row.TypeByName(name)
		if targets[name] = typ; !ok {
			t.Fatal("no type ", name)
		}
	}
	var trials []trial
	for from, texts := range edges {
		for name, to := range targets {
			list := o.arguments(t, row.T(from), texts)[1:]
			if !CanCast(from, to.OID, Explicit) {
				list = list[:1]
			}
			for _, a := range list {
				trials = append(trials, o.cast(a, to, name))
			}
		}
	}
	o.compare(t, trials)
}
