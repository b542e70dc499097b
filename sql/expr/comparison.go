package expr

import (
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// relation is one of the six comparison operators. ok reports whether it holds, given the result of a three-way comparison.
type relation struct {
	op string
	ok func(c int) bool
}

var relations = []relation{
	{"=", func(c int) bool { return c == 0 }},
	{"<>", func(c int) bool { return c != 0 }},
	{"<", func(c int) bool { return c < 0 }},
	{"<=", func(c int) bool { return c <= 0 }},
	{">", func(c int) bool { return c > 0 }},
	{">=", func(c int) bool { return c >= 0 }},
}

// wordComparisons compare the types whose values are one int64. These are the most frequent operators, so each has its own function.
var wordComparisons = map[string]func(a, b row.Value) (row.Value, error){
	"=":  func(a, b row.Value) (row.Value, error) { return row.NewBool(a.Int() == b.Int()), nil },
	"<>": func(a, b row.Value) (row.Value, error) { return row.NewBool(a.Int() != b.Int()), nil },
	"<":  func(a, b row.Value) (row.Value, error) { return row.NewBool(a.Int() < b.Int()), nil },
	"<=": func(a, b row.Value) (row.Value, error) { return row.NewBool(a.Int() <= b.Int()), nil },
	">":  func(a, b row.Value) (row.Value, error) { return row.NewBool(a.Int() > b.Int()), nil },
	">=": func(a, b row.Value) (row.Value, error) { return row.NewBool(a.Int() >= b.Int()), nil },
}

// textComparisons compare by bytes (collation C).
var textComparisons = map[string]func(a, b row.Value) (row.Value, error){
	"=":  func(a, b row.Value) (row.Value, error) { return row.NewBool(a.Str() == b.Str()), nil },
	"<>": func(a, b row.Value) (row.Value, error) { return row.NewBool(a.Str() != b.Str()), nil },
	"<":  func(a, b row.Value) (row.Value, error) { return row.NewBool(a.Str() < b.Str()), nil },
	"<=": func(a, b row.Value) (row.Value, error) { return row.NewBool(a.Str() <= b.Str()), nil },
	">":  func(a, b row.Value) (row.Value, error) { return row.NewBool(a.Str() > b.Str()), nil },
	">=": func(a, b row.Value) (row.Value, error) { return row.NewBool(a.Str() >= b.Str()), nil },
}

// comparison holds the comparison operators of every type.
var comparison = comparisonDefs()

func comparisonDefs() []def {
	var defs []def
	words := strings.Fields("int2,int2 int2,int4 int2,int8 int4,int2 int4,int4 int4,int8 int8,int2 int8,int4 int8,int8 " +
		"bool,bool oid,oid tid,tid date,date time,time timestamp,timestamp timestamptz,timestamptz")
	for _, r := range relations {
		for _, pair := range words {
			defs = append(defs, def{r.op + "(" + pair + ") bool", 0, wordComparisons[r.op]})
		}
		for _, pair := range strings.Fields("text,text name,name name,text text,name bytea,bytea uuid,uuid char,char") {
			defs = append(defs, def{r.op + "(" + pair + ") bool", 0, textComparisons[r.op]})
		}
		for _, pair := range strings.Fields("float4,float4 float4,float8 float8,float4 float8,float8") {
			defs = append(defs, def{r.op + "(" + pair + ") bool", 0, func(a, b row.Value) (row.Value, error) {
				return row.NewBool(r.ok(row.CompareFloat(a.Float(), b.Float()))), nil
			}})
		}
		for _, pair := range strings.Fields("numeric,numeric interval,interval timetz,timetz") {
			defs = append(defs, def{r.op + "(" + pair + ") bool", 0, func(a, b row.Value) (row.Value, error) {
				return row.NewBool(r.ok(row.Compare(a, b))), nil
			}})
		}
		for _, t := range strings.Fields("bpchar jsonb oidvector") {
			typ := row.T(signatureType(t))
			defs = append(defs, def{r.op + "(" + t + "," + t + ") bool", 0, func(a, b row.Value) (row.Value, error) {
				return row.NewBool(r.ok(row.CompareTyped(typ, a, b))), nil
			}})
		}
		defs = append(defs, def{r.op + "(anyenum,anyenum) bool", 0, wordComparisons[r.op]})
		defs = append(defs, mixedTimeDefs(r)...)
		defs = append(defs, def{r.op + "(anyarray,anyarray) bool", 0, compareBinder(r)}, def{r.op + "(record,record) bool", 0, recordBinder(r)})
	}
	for _, pair := range []string{"xid,xid", "xid,int4"} {
		defs = append(defs, def{"=(" + pair + ") bool", 0, wordComparisons["="]}, def{"<>(" + pair + ") bool", 0, wordComparisons["<>"]})
	}
	return append(defs, def{"=(cid,cid) bool", 0, wordComparisons["="]})
}

// bytewiseDefs returns min, max and then the comparison operators of a type whose values are ordered by their bytes (row.KindExtended).
func bytewiseDefs(name string) []def {
	defs := []def{{"min(" + name + ") " + name, 0, newExtreme(-1)}, {"max(" + name + ") " + name, 0, newExtreme(1)}}
	for _, r := range relations {
		defs = append(defs, def{r.op + "(" + name + "," + name + ") bool", 0, textComparisons[r.op]})
	}
	return defs
}

// mixedTimeDefs compare dates, timestamps and timestamps with time zone with each other.
func mixedTimeDefs(r relation) []def {
	plain := func(a, b row.Value) (row.Value, error) {
		return row.NewBool(r.ok(CompareLocalTimes(a, b))), nil
	}
	zoned := func(leftZoned bool) func(ctx *Ctx, args []row.Value) (row.Value, error) {
		return func(ctx *Ctx, args []row.Value) (row.Value, error) {
			a, b := args[0], args[1]
			local := &a
			if leftZoned {
				local = &b
			}
			*local = asInstant(ctx, *local)
			return row.NewBool(r.ok(row.Compare(a, b))), nil
		}
	}
	return []def{
		{r.op + "(date,timestamp) bool", 0, plain},
		{r.op + "(timestamp,date) bool", 0, plain},
		{r.op + "(date,timestamptz) bool", stable, zoned(false)},
		{r.op + "(timestamp,timestamptz) bool", stable, zoned(false)},
		{r.op + "(timestamptz,date) bool", stable, zoned(true)},
		{r.op + "(timestamptz,timestamp) bool", stable, zoned(true)},
	}
}

// CompareLocalTimes orders two values, each of which is a date or a timestamp without time zone.
func CompareLocalTimes(a, b row.Value) int {
	if a.Kind() == b.Kind() {
		return row.Compare(a, b)
	}
	return row.Compare(dateAsTimestamp(a), dateAsTimestamp(b))
}

// asInstant converts a date or timestamp for a comparison with a timestamptz. A value out of range still has its place in the order.
func asInstant(ctx *Ctx, local row.Value) row.Value {
	if local = dateAsTimestamp(local); local.Int() < row.EndTimestamp {
		return row.NewTimestamp(row.LocalToUTC(local.Int(), ctx.location()))
	}
	return local
}

var comparedAs = map[row.OID]*Func{
	row.Timestamp: {Name: "timestamp", Ret: row.Timestamp, Strict: true,
		Eval: func(_ *Ctx, args []row.Value) (row.Value, error) { return dateAsTimestamp(args[0]), nil }},
	row.TimestampTZ: {Name: "timestamptz", Ret: row.TimestampTZ, Strict: true, Volat: Stable,
		Eval: func(ctx *Ctx, args []row.Value) (row.Value, error) { return asInstant(ctx, args[0]), nil }},
}

// ComparedAs converts e as a comparison with a value of another type of time does, or returns nil if it is the other value that is converted.
// Unlike a cast it never fails. The result may be out of range, so it must only be compared.
func ComparedAs(e Expr, other row.OID) Expr {
	f, from := comparedAs[other], e.Type().OID
	if f == nil || from != row.Date && from != row.Timestamp {
		return nil
	}
	return &Call{Func: f, Args: []Expr{e}, Typ: row.T(other)}
}

func compareBinder(r relation) binder {
	return func(args []row.Type, _ row.Type) evalFunc {
		t := args[0]
		return func(_ *Ctx, args []row.Value) (row.Value, error) {
			return row.NewBool(r.ok(row.CompareTyped(t, args[0], args[1]))), nil
		}
	}
}
