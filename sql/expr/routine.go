package expr

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// Routine is what planners know of a function that a user created.
type Routine struct {
	// StoredName is the name by which a stored text calls it.
	StoredName string
	// Sealed says that it computes from its arguments alone, and so can run without a session.
	Sealed bool
	// Reads has the settings on which its body may depend, whatever it is marked as.
	Reads SettingSet
	// CallsVolatile says that its body may call a volatile routine, whatever it is marked as itself.
	CallsVolatile bool
	// CallsHash says that it may call a function for which Func.IsHash holds.
	CallsHash bool
	// Collation is that of the call's arguments, or "".
	Collation string
}

// Resumable is an Accumulator whose state can be stored, so that a live view continues from it.
type Resumable interface {
	Accumulator
	State() row.Row
	Resume(state row.Row)
}

// is reports whether two calls are of the same function.
func (f *Func) is(other *Func) bool {
	if f == other {
		return true
	}
	areRoutines := f.Routine != nil && other.Routine != nil
	return areRoutines && f.OID == other.OID && f.Routine.Collation == other.Routine.Collation
}

// HasEffects reports whether the number and the order of a function's calls matter.
func (f *Func) HasEffects() bool {
	return f.Volat == Volatile || f.Routine != nil && f.Routine.CallsVolatile
}

// Polymorphic reports whether a declared type stands for a type that the arguments of a call decide.
func Polymorphic(oid row.OID) bool { return generic(oid) || oid == AnyEnum }

// Instantiate returns the type that a polymorphic type stands for in a call with arguments for the declared types.
func Instantiate(polymorphic row.OID, declared []row.OID, args []row.Type) (row.Type, error) {
	_, t, err := (&candidate{&Func{Ret: polymorphic}, declared}).unify(args)
	return t, err
}

// InPostgres reports whether f, which may be nil, is in PostgreSQL's pg_catalog too.
func (f *Func) InPostgres() bool { return f != nil && f.inPostgres }

// ResolveWith is Resolve among PostgreSQL's functions of a name and some more, each of which has one parameter for each argument.
// Of two functions with the same parameters, PostgreSQL's hides the other, unless that is one of more[:hiding].
func ResolveWith(more []*Func, hiding int, name string, args []row.Type, variadicArray bool) (*Func, error) {
	matches := slices.DeleteFunc(candidates(byName[name], args, variadicArray), func(c candidate) bool { return !c.f.inPostgres })
	for n, f := range more {
		if i := slices.IndexFunc(matches, func(c candidate) bool { return slices.Equal(c.args, f.Args) }); i < 0 {
			matches = append(matches, candidate{f, f.Args})
		} else if n < hiding {
			matches[i].f = f
		}
	}
	f, _, _, err := resolveAmong(matches, name, args, variadicArray)
	return f, err
}

// Repeatable reports whether a call gives the same result wherever it has the same arguments, time zone and styles of output.
func (f *Func) Repeatable() bool {
	if f.Routine != nil {
		return f.Routine.Sealed
	}
	if f.Volat != Stable {
		return f.Volat == Immutable
	}
	return !f.NeedsSession() && !f.readsClockOrCatalog()
}

// readsClockOrCatalog reports whether a stable built-in function depends on the present time or on definitions that may change.
func (f *Func) readsClockOrCatalog() bool {
	// Without arguments the result must come from elsewhere, as that of now() does. The exceptions build an empty JSON value.
	takesNothing := len(f.Args) == 0 && f.Variadic == 0 && !strings.Contains(f.Name, "_build_")
	countsFromToday := f.Name == "age" && len(f.Args) <= 1
	if takesNothing || countsFromToday || strings.HasPrefix(f.Name, "local") {
		return true
	}
	return f.Name == "format_type" || strings.HasPrefix(f.Name, "enum_") || strings.HasPrefix(f.Name, "pg_timezone")
}

// routineFuncs are the functions that came with routines, triggers and composite types.
var routineFuncs = []def{
	{"to_regprocedure(text) regprocedure", stable, toReg(RegProcedure)},
	{"pg_sequence_last_value(regclass) int8", volatile, described("pg_sequence_last_value")},
	{"pg_describe_object(oid,oid,int4) text", stable, described("pg_describe_object")},
	{"uuid_send(uuid) bytea", 0, func(v row.Value) (row.Value, error) { return row.NewBytes([]byte(v.Str())), nil }},
	{"int4send(int4) bytea", 0, sendInteger(4)},
	{"int8send(int8) bytea", 0, sendInteger(8)},
	{"oidvectortypes(oidvector) text", stable, oidVectorTypes},
	{"json_populate_record(anyelement,json) anyelement", stable | nullable | defaulted, binder(populateRecord)},
	{"jsonb_populate_record(anyelement,jsonb) anyelement", stable | nullable, binder(populateRecord)},
	{"json_populate_recordset(anyelement,json) anyelement", stable | nullable | defaulted, setFunc{bind: populateRecordset}},
	{"jsonb_populate_recordset(anyelement,jsonb) anyelement", stable | nullable, setFunc{bind: populateRecordset}},
}

// laterFuncs are further functions. The order of the lists in families numbers the functions that PostgreSQL lacks.
var laterFuncs = []def{
	{"int2send(int2) bytea", 0, sendInteger(2)},
}

func oidVectorTypes(ctx *Ctx, args []row.Value) (row.Value, error) {
	var names []string
	for _, oid := range args[0].List() {
		name, err := formatType(ctx, []row.Value{oid, row.Null})
		if err != nil {
			return row.Null, err
		}
		names = append(names, name.Str())
	}
	return row.NewText(strings.Join(names, ", ")), nil
}

func sendInteger(bytes int) unaryFunc {
	return func(v row.Value) (row.Value, error) {
		return row.NewBytes(binary.BigEndian.AppendUint64(nil, uint64(v.Int()))[8-bytes:]), nil
	}
}

// nameOperators makes some operators callable by the names of their functions in pg_proc, which is how CREATE AGGREGATE refers to them.
func nameOperators() {
	alias := func(name, operator string, t row.OID) {
		f := *Lookup(operator, t, t)
		f.Name = name
		byName[name] = append(byName[name], &f)
	}
	for _, t := range []string{"int2", "int4", "int8", "float4", "float8"} {
		for suffix, operator := range map[string]string{"pl": "+", "mi": "-", "mul": "*", "div": "/"} {
			alias(t+suffix, operator, signatureType(t))
		}
	}
	for suffix, operator := range map[string]string{"add": "+", "sub": "-", "mul": "*", "div": "/"} {
		alias("numeric_"+suffix, operator, row.Numeric)
	}
	alias("jsonb_concat", "||", row.JSONB)
	alias("textcat", "||", row.Text)
	alias("byteacat", "||", row.Bytea)
}

// Meter is told the size of each large value that an expression in a routine has computed.
type Meter interface{ Computed(bytes int64) error }

// MeteredBytes is the least size that a Meter is told.
const MeteredBytes = 4096

// OverNoRows returns the result of a user's aggregate without input.
func OverNoRows(aggregate *Func, result row.Type) Expr {
	f := *aggregate
	f.Kind, f.Args = ScalarFunc, nil
	f.Eval = func(ctx *Ctx, _ []row.Value) (row.Value, error) { return aggregate.Aggregate().Result(ctx) }
	return &Call{Func: &f, Typ: result}
}
