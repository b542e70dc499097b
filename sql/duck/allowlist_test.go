package duck

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// TestAllowList compares all that the translator accepts with the row executor, which other tests compare with PostgreSQL. It finds
// functions, casts and types in their registries, and fails on a rule, expression or operator for which DuckDB has returned no rows.
func TestAllowList(t *testing.T) {
	shared := newJudge(t)
	walks := map[string]func(*judge){"rules": (*judge).walkRules, "casts": (*judge).walkCasts, "constructs": (*judge).walkConstructs,
		"aggregates": (*judge).walkAggregates, "shapes": (*judge).walkShapes}
	done := make(chan *judge, len(walks))
	t.Run("walk", func(t *testing.T) {
		for name, walk := range walks {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				j := *shared
				j.t, j.compared = t, map[string]bool{}
				walk(&j)
				t.Logf("%d queries", j.queries)
				done <- &j
			})
		}
	})
	if close(done); len(done) < len(walks) {
		return
	}
	for j := range done {
		maps.Copy(shared.compared, j.compared)
	}
	allowed := slices.Concat(slices.Sorted(maps.Keys(rules)), switchCases(t, "node.go", "node"), switchCases(t, "scalar.go", "construct"))
	for kind := plan.Inner; kind <= plan.Anti; kind++ {
		allowed = append(allowed, fmt.Sprint("join ", kind))
	}
	for _, name := range allowed {
		if !shared.compared[name] {
			t.Errorf("%s is allowed and was never compared", name)
		}
	}
}

// switchCases returns the types in the cases of a method's type switch.
func switchCases(t *testing.T, file, method string) (names []string) {
	f, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range f.Decls {
		if d, ok := d.(*ast.FuncDecl); ok && d.Name.Name == method {
			for _, c := range d.Body.List[0].(*ast.TypeSwitchStmt).Body.List {
				for _, typ := range c.(*ast.CaseClause).List {
					names = append(names, types.ExprString(typ))
				}
			}
		}
	}
	if len(names) == 0 {
		t.Fatalf("%s has no method %s", file, method)
	}
	return names
}

// arguments returns the lists of kinds that a function takes without a cast.
func (j *judge) arguments(f *expr.Func) [][]*kind {
	lists := [][]*kind{nil}
	for _, oid := range slices.DeleteFunc(slices.Clone(f.Args), func(oid row.OID) bool { return oid == 0 }) {
		info, _ := row.Info(oid)
		var longer [][]*kind
		for _, list := range lists {
			for _, k := range j.kinds {
				anyType := strings.HasPrefix(info.Name, "any") && (info.Name != "anyenum" || k.typ.Enum() != nil)
				if k.typ.OID == oid || anyType && (len(list) == 0 || list[0] == k || f.Name == "first" || f.Name == "last") {
					longer = append(longer, append(slices.Clip(list), k))
				}
			}
		}
		lists = longer
	}
	return lists
}

func columnsOf(kinds []*kind) []string {
	names := make([]string, len(kinds))
	for i, k := range kinds {
		names[i] = k.name + []string{"_a", "_b", "_c"}[i%3]
	}
	return names
}

func callOf(f *expr.Func, args []string) string {
	if unicode.IsLetter(rune(f.Name[0])) {
		return fmt.Sprintf("%q(%s)", f.Name, strings.Join(args, ", "))
	}
	if len(args) == 1 {
		return f.Name + " " + args[0]
	}
	return args[0] + " " + f.Name + " " + args[1]
}

// constantsFor returns the constants to try as an argument.
func (j *judge) constantsFor(f *expr.Func, k *kind) []string {
	list := j.constants(k)
	if k.typ.OID == row.Text && !isComparison(&expr.Call{Func: f, Args: make([]expr.Expr, 2)}) && f.Name != "<>" {
		for _, w := range words {
			list = append(list, quoted(w)+"::text")
		}
	}
	return list
}

// withConstants calls try with argument lists in which one argument is a column and the others are constants. plainly
// says that the function is also translated without constants, and takes no pattern.
func (j *judge) withConstants(f *expr.Func, kinds []*kind, plainly bool, try func(args []string) (taken bool)) {
	random := rand.New(rand.NewPCG(uint64(len(f.Name)), uint64(len(kinds))))
	for column := range kinds {
		var choices [][]string
		draws := 0
		for i, k := range kinds {
			if choices = append(choices, j.constantsFor(f, k)); i == column {
				choices[i] = columnsOf(kinds[i : i+1])
			}
			draws = max(draws, len(choices[i]))
		}
		every := len(kinds) == 2 && draws > side && !plainly // a word may select other code, so each is tried
		if len(kinds) > 2 {
			draws *= 40
		}
		for draw, taken := 0, 0; draw < draws && len(kinds) > 1 && (len(kinds) == 2 || taken < 3 || exhaustive && taken < 30 || !j.compared[signature(f)]); draw++ {
			args := make([]string, len(kinds))
			for i, c := range choices {
				if args[i] = c[draw%len(c)]; len(kinds) > 2 {
					args[i] = c[random.IntN(len(c))]
				}
			}
			if (every || len(kinds) > 2 || !j.compared[signature(f)] || j.turn(40)) && try(args) {
				taken++
			}
		}
	}
}

func (j *judge) walkRules() {
	for _, f := range expr.Functions() {
		sig := ""
		_ = attempt(Context{}, func(*translator) { sig = signature(f) })
		if _, allowed := rules[sig]; !allowed {
			continue
		}
		for _, kinds := range j.arguments(f) {
			if len(kinds) == 2 && kinds[0] != kinds[1] && f.Args[0] == f.Args[1] && !j.turn(3) {
				continue // two modifiers of one type
			}
			plainly := j.expression(callOf(f, columnsOf(kinds))) && (f.Name != "~~" || kinds[0].typ.OID != row.Text)
			j.withConstants(f, kinds, plainly, func(args []string) bool { return j.expression(callOf(f, args)) })
		}
	}
}

func (j *judge) walkCasts() {
	targets := []string{"numeric(3,2)", "numeric(5,0)", "numeric(20,1)", "numeric(38,38)", "varchar(2)", "char(1)", "timestamp(0)", "time(1)", "interval day"}
	for _, d := range row.Descriptors() {
		targets = append(targets, fmt.Sprintf("pg_catalog.%q", d.Info.Name))
	}
	for _, k := range j.kinds {
		if k.typ.Mod != 0 {
			targets = append(targets, k.sqlType())
		}
	}
	for _, k := range j.kinds {
		for _, to := range targets {
			j.expression(k.name + "_a::" + to)
		}
		for _, c := range j.constants(k) { // the literal of each value
			j.expression("CASE WHEN bool_a THEN " + c + " END")
		}
	}
}

// constructs are the expressions that are not calls. {a}, {b} and {c} are columns of one kind, {null} is a NULL of it, and {1} and {2}
// are constants. {x} is a column of the same kind, or of another that it can be compared with.
var constructs = []string{
	"{a}", "{null}", "{a} IS NULL", "{a} IS NOT NULL", "{a} IS DISTINCT FROM {x}", "{a} IS NOT DISTINCT FROM {x}", "{a} IS DISTINCT FROM {null}",
	"({a} < {b}) IS TRUE", "({a} < {b}) IS NOT FALSE", "({a} < {b}) IS UNKNOWN", "({a} = {b}) IS NOT UNKNOWN", "NOT {a} < {b}",
	"{a} < {b} AND {b} <> {c}", "{a} < {b} OR {b} = {c}", "{a} BETWEEN {b} AND {c}", "{a} NOT BETWEEN {2} AND {1}",
	"CASE WHEN bool_c THEN {a} ELSE {x} END", "CASE {a} WHEN {b} THEN {c} WHEN {1} THEN {null} END", "CASE WHEN bool_c THEN {null} END",
	"coalesce({a}, {x})", "coalesce({null}, {a}, {1})", "nullif({a}, {x})", "greatest({a}, {x})", "least({a}, {null}, {b})",
	"{a} IN ({1}, {2})", "{a} NOT IN ({1}, {null})", "{a} IN ({x}, {null}, {1})", "{a} IN ({all})", "{a} NOT IN ({all})",
	"{a} = ANY (ARRAY[{x}])", "{a} <> ALL (ARRAY[{x}, {x}])", "{a} < ANY (ARRAY[{x}])", "{a} >= ALL (ARRAY[{b}, {1}])", "{a} = ANY ('{}')",
	"{a} / {b} + {c}", "({a} / {b})::numeric(20,3)", "{a} * {b} * {c} > {a}", "round({a} / {b}, 2)", "{a} / {b} / {c}", "-({a} / {b}) < {c}",
	"(CASE WHEN bool_c THEN {a} ELSE 1.5 END) * {b}", "{b} <> 0 AND {a} / {b} > 1", "{b} = 0 OR {a} / {b} > 1", "coalesce({b}, 1 / {a})",
}

// related reports whether values of two kinds are compared without converting them to text.
func related(a, b *kind) bool {
	x, _ := row.Info(a.typ.OID)
	y, _ := row.Info(b.typ.OID)
	return a == b || x != nil && y != nil && x.Category == y.Category && a.typ.OID != row.Oid && b.typ.OID != row.Oid
}

// instances calls try with a template for each kind, or for each pair of related kinds if it has {x}. It reports whether any succeeded.
// From then on, one in share has its turn.
func (j *judge) instances(template string, share int, try func(sql string) bool) (succeeded bool) {
	for _, k := range j.kinds {
		constants := j.constants(k)
		for _, other := range j.kinds {
			mixedTimes := isMoment(k.typ) || k.typ.OID == row.BPChar
			if succeeded && !j.turn(share) || other != k && (!strings.Contains(template, "{x}") || !related(k, other) || !mixedTimes && !j.turn(20)) {
				continue
			}
			sql := strings.NewReplacer("{a}", k.name+"_a", "{b}", k.name+"_b", "{c}", k.name+"_c", "{x}", other.name+"_b", "{null}", j.null(k),
				"{1}", constants[0], "{2}", constants[1], "{all}", strings.Join(slices.DeleteFunc(slices.Clone(constants), func(c string) bool {
					return c[0] == '$' || strings.Contains(c, "-infinity")
				}), ", ")).Replace(template)
			if succeeded = try(sql) || succeeded; sql == template {
				return succeeded
			}
		}
	}
	return succeeded
}

func (j *judge) walkConstructs() {
	for _, template := range constructs {
		if !j.instances(template, 3, j.expression) {
			j.t.Errorf("DuckDB takes no instance of %s", template)
		}
	}
}

// frames are the windows over which each aggregate and window function is compared. The order of those with ROWS has no ties.
var frames = []string{
	"PARTITION BY bool_c ORDER BY id", "ORDER BY id ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING", "ORDER BY id DESC ROWS BETWEEN 3 PRECEDING AND 2 PRECEDING",
	"ORDER BY id ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING EXCLUDE CURRENT ROW", "ORDER BY id ROWS BETWEEN 1 FOLLOWING AND 9223372036854775807 FOLLOWING",
	"ORDER BY id GROUPS BETWEEN 1 PRECEDING AND 1 FOLLOWING EXCLUDE GROUP", "ORDER BY id RANGE BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING EXCLUDE TIES",
}

// walkAggregates offers every aggregate and window function to the translator, with every type.
func (j *judge) walkAggregates() {
	for _, f := range expr.Functions() {
		if f.Kind != expr.AggregateFunc && f.Kind != expr.WindowFunc {
			continue
		}
		for _, kinds := range j.arguments(f) {
			columns := columnsOf(kinds)
			// These two take any pair of types. Their constants are tried beside a column of the same type, because
			// every constant beside every type would take more than a million queries.
			if len(kinds) == 2 && kinds[0] != kinds[1] && (f.Name == "first" || f.Name == "last") {
				if j.turn(30) {
					j.aggregate(f, columns)
				}
				continue
			}
			j.aggregate(f, columns)
			for i := 1; i < len(kinds) && len(kinds) < 4; i++ { // offsets and separators must be constants
				for _, c := range j.constants(kinds[i]) {
					if args := slices.Replace(slices.Clone(columns), i, i+1, c); kinds[0].typ.OID == row.Text && j.turn(3) || j.turn(100) {
						j.aggregate(f, args)
					}
				}
			}
			if f.Name == "ntile" || f.Name == "time_weight" {
				for _, c := range []string{"1", "5", "2147483647", "'linear'", "'locf'"} {
					j.aggregate(f, append([]string{c}, columns[1:]...))
				}
			}
		}
	}
}

func (j *judge) aggregate(f *expr.Func, args []string) {
	list := strings.Join(args, ", ")
	if list == "" && f.Kind == expr.AggregateFunc {
		list = "*"
	}
	call := fmt.Sprintf("%q(%s)", f.Name, list)
	if f.Kind == expr.AggregateFunc {
		for _, c := range []string{call, call + " FILTER (WHERE bool_b)", strings.Replace(call, "(", "(DISTINCT ", 1), strings.TrimSuffix(call, ")") + " ORDER BY id DESC)"} {
			if strings.Contains(c, "*") && !strings.Contains(c, "(*)") || c != call && !j.turn(2) {
				continue
			}
			if j.statement("SELECT "+c+" FROM samples") && j.turn(3) {
				j.statement("SELECT id / 48, " + c + " FROM samples GROUP BY 1")
			}
		}
	}
	for i, frame := range frames {
		if i == 0 && j.turn(2) || j.turn(12) || len(args) == 0 {
			j.statement("SELECT id, " + call + " OVER (" + frame + ") FROM samples")
		}
	}
}

func (j *judge) walkShapes() {
	for _, template := range shapes {
		if !j.instances(template, 1, j.statement) {
			j.t.Errorf("DuckDB answers no instance of %s", template)
		}
	}
}

// With a function over encrypted integers, the binder puts expr.NotEncrypted around the stored bytes that the judge compares.
func init() {
	expr.Register(expr.Feature{Name: "he", FirstOID: 15300, Functions: []expr.Definition{{Signature: "he_key(bytea) text", Encrypted: true,
		Scalar: func(*expr.Ctx, []row.Value) (row.Value, error) { return row.Null, nil }}}})
}

// The segments have a dictionary of all timestamps, of which the earliest has no bucket. No live row has that value.
func TestAFunctionDoesNotFailOnTheValueOfADeletedRow(t *testing.T) {
	j := newJudge(t)
	q := j.prepare("SELECT id, time_bucket('3000000 hours', timestamp_a) FROM samples")[0]
	live := slices.DeleteFunc(j.combinations(q), func(id int) bool {
		_, err := j.byRows(q, id)
		return err != nil
	})
	if !j.over(q, inSegments, live) {
		t.Error("DuckDB has not answered")
	}
}
