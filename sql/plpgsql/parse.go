package plpgsql

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// Limits of a body. Statements are parsed and run recursively, and a name is searched among all variables.
const (
	maxNesting = 200
	maxVars    = 10_000
)

// parser builds a Program by recursive descent. A method that is named after a construct reads that construct.
type parser struct {
	reader
	*Program
	routine *catalog.Routine
	names   *Names
	// enclosing are the blocks and loops around the next statement.
	enclosing []enclosing
	depth     int
}

type enclosing struct {
	label string
	loop  bool
}

// Parse parses the body of a routine.
func Parse(r *catalog.Routine) (_ *Program, err error) {
	p := &parser{Program: &Program{}, routine: r, enclosing: []enclosing{{label: r.Name}}}
	p.declareImplicit()
	if r.Language == "sql" {
		return p.Program, p.sqlBody()
	}
	if limit.Bytes(len(r.Body)) > limit.SQLText {
		return nil, parse.Check(r.Body) // which returns the error for a text that is too long
	}
	p.reader = newReader(r.Body)
	defer func() {
		switch f := recover().(type) {
		case nil:
		case failure:
			if e, ok := parse.WithoutPosition(f.error).(*errs.Error); ok {
				e.Where, f.error = fmt.Sprintf("compilation of PL/pgSQL function %q near line %d", r.Name, p.line()), e
			}
			err = f.error
		default:
			panic(f)
		}
	}()
	p.options()
	label := p.label()
	p.Body = Statement{Line: p.line(), What: "statement block"}
	p.Body.Action = p.block(label)
	p.take(";")
	p.expect("") // the end of the body
	return p.Program, nil
}

// sqlBody builds the Program of a function in SQL: a block that runs each statement, and returns the result of the last.
func (p *parser) sqlBody() error {
	list, err := parse.Parse(p.routine.Body)
	block := &Block{}
	for i, st := range list {
		q := p.add(st)
		var action any = &Execute{Query: Query{SQL: q}, Discard: true}
		if i == len(list)-1 && p.routine.Result != row.Void {
			action = &Result{q}
		}
		block.Body = append(block.Body, Statement{Line: i + 1, Action: action})
	}
	p.Body, p.Conflict = Statement{Action: block}, UseColumn
	return parse.WithoutPosition(err)
}

// declareImplicit declares the variables that the body does not: the parameters, FOUND, those of a trigger, and $0 for a polymorphic result.
func (p *parser) declareImplicit() {
	procedural, n := p.routine.Language != "sql", 0
	for slot, param := range p.routine.Params {
		p.Vars = append(p.Vars, &Var{Name: param.Name})
		if procedural || param.IsInput() {
			n++
			p.bind("$"+strconv.Itoa(n), slot)
			p.bind(param.Name, slot)
		}
	}
	p.Vars = append(p.Vars, &Var{Name: "found", Builtin: row.Bool})
	if !procedural {
		return
	}
	p.bind("found", len(p.Vars)-1)
	if p.routine.Result == row.Trigger {
		for i := range TriggerVars {
			p.declare(&TriggerVars[i])
		}
	}
	if expr.Polymorphic(p.routine.Result) {
		p.declare(&Var{Name: "$0"})
	}
}

// bind brings a name for the variable Vars[slot] into the current scope.
func (p *parser) bind(name string, slot int) {
	p.names = &Names{p.enclosing[len(p.enclosing)-1].label, name, slot, p.names}
}

func (p *parser) declare(v *Var) (slot int) {
	if slot = len(p.Vars); slot == maxVars {
		p.fail(codes.StatementTooComplex, "a function can have at most %d variables", maxVars)
	}
	p.Vars = append(p.Vars, v)
	p.bind(v.Name, slot)
	return slot
}

// enter begins the scope of a block or a loop.
func (p *parser) enter(label string, loop bool) (leave func()) {
	names, outer := p.names, p.enclosing
	p.enclosing = append(outer, enclosing{label, loop})
	return func() { p.names, p.enclosing = names, outer }
}

func (p *parser) add(st *parse.Statement) *SQL {
	q := &SQL{ID: len(p.SQL), Statement: st, Names: p.names}
	p.SQL = append(p.SQL, q)
	return q
}

// expression reads an expression that ends before one of some words.
func (p *parser) expression(ends ...string) *SQL {
	st := p.parseOne("SELECT " + p.until(ends...))
	if parse.IntoOf(st.Tree.GetSelectStmt()) != nil {
		p.fail(codes.Syntax, "syntax error at or near \"INTO\"")
	}
	return p.add(st)
}

func (p *parser) expressions(ends ...string) (list []*SQL) {
	for more := true; more; more = p.take(",") {
		list = append(list, p.expression(append(ends, ",")...))
	}
	return list
}

func (p *parser) options() {
	for p.take("#") {
		switch {
		case p.take("variable_conflict", "use_variable"):
			p.Conflict = UseVariable
		case p.take("variable_conflict", "use_column"):
			p.Conflict = UseColumn
		case p.take("variable_conflict", "error"), p.take("print_strict_params", "on"), p.take("print_strict_params", "off"):
		default:
			p.unexpected()
		}
	}
}

func (p *parser) label() (label string) {
	if p.take("<<") {
		label = p.name()
		p.expect(">>")
	}
	return label
}

func (p *parser) endLabel(label string) {
	if p.seesName() {
		if end := p.name(); end != label {
			p.fail(codes.Syntax, "end label %q differs from block's label %q", end, label)
		}
	}
}

func (p *parser) block(label string) *Block {
	defer p.enter(label, false)()
	b, declared := &Block{Label: label}, map[string]bool{}
	for declares := p.sees("declare"); declares && !p.sees("begin"); {
		if p.take("declare") {
			continue
		}
		name := p.newName()
		if declared[name] {
			p.fail(codes.Syntax, "duplicate declaration at or near %q", name)
		}
		declared[name] = true
		if p.take("alias", "for") {
			p.bind(name, p.variable())
		} else {
			b.Vars = append(b.Vars, p.declare(p.declaration(name)))
		}
		p.expect(";")
	}
	p.expect("begin")
	b.Body = p.statements()
	if p.take("exception") {
		p.Catches = true
		b.State = p.declare(&Var{Name: "sqlstate", Builtin: row.Text, Constant: true})
		p.declare(&Var{Name: "sqlerrm", Builtin: row.Text, Constant: true})
		for b.Handlers == nil || p.sees("when") {
			b.Handlers = append(b.Handlers, p.handler())
		}
	}
	p.expect("end")
	p.endLabel(label)
	return b
}

// newName reads the name in a declaration.
func (p *parser) newName() string {
	name := p.name()
	if _, hides := p.lookup([]string{name}); hides {
		p.Shadowing = append(p.Shadowing, name)
	}
	return name
}

func (p *parser) handler() (h Handler) {
	p.expect("when")
	for more := true; more; more = p.take("or") {
		states := []codes.Code{Others}
		if !p.take("others") {
			states, _ = States(p.condition())
		}
		h.States = append(h.States, states...)
	}
	p.expect("then")
	h.Body = p.statements()
	return h
}

// condition reads the name of an error, or SQLSTATE and a code.
func (p *parser) condition() string {
	if p.take("sqlstate") {
		state := p.literal()
		if !isState(state) {
			p.fail(codes.Syntax, "invalid SQLSTATE code %q", state)
		}
		return state
	}
	name := p.name()
	if _, err := States(name); err != nil {
		panic(failure{err})
	}
	return name
}

func (p *parser) declaration(name string) *Var {
	v := &Var{Name: name, Line: p.line()}
	if p.sees("cursor", "scroll", "no") {
		p.boundCursor(v)
		return v
	}
	v.Constant = p.take("constant")
	p.dataType(v, "collate", "not", "default", ":=", "=", ";")
	if p.take("collate") {
		for _, name := range p.dottedName() {
			v.Collation = append(v.Collation, pg.MakeStrNode(name))
		}
	}
	v.NotNull = p.take("not", "null")
	if p.take("default") || p.take(":=") || p.take("=") {
		v.Default = p.expression(";")
	} else if v.NotNull {
		p.fail(codes.NullValueNotAllowed, "variable %q must have a default value, since it's declared NOT NULL", name)
	}
	return v
}

// dataType reads the type of a variable: x%TYPE, x%ROWTYPE, or a type name up to one of ends, which SQL's parser reads as part of a cast.
func (p *parser) dataType(v *Var, ends ...string) {
	from := p.at
	path := p.dottedName()
	if like := p.take("%", "type"); like || p.take("%", "rowtype") {
		if t, ok := p.lookup(path); ok && like {
			v.Like = &t
			return
		}
		v.Type = &pg.TypeName{PctType: like, Location: -1}
		for _, name := range path {
			v.Type.Names = append(v.Type.Names, pg.MakeStrNode(name))
		}
		return
	}
	p.at = from
	if v.Type = p.tree("NULL::" + p.until(ends...)).GetTypeCast().GetTypeName(); v.Type == nil {
		p.unexpected()
	}
}

// lookup finds a variable or one of its fields. Types are not known yet, so for a.b the variable b of a block a wins over a field of a.
func (p *parser) lookup(path []string) (t Target, ok bool) {
	slot, fields, ok := p.names.Lookup(path, func(_ int, fields []string) bool { return len(fields) == 0 })
	if !ok {
		slot, fields, ok = p.names.Lookup(path, func(int, []string) bool { return true })
	}
	t.Slot = slot
	for _, name := range fields {
		t.Path = append(t.Path, Step{Field: name})
	}
	return t, ok
}

func (p *parser) reference() Target {
	path := p.dottedName()
	t, ok := p.lookup(path)
	if !ok {
		p.fail(codes.Syntax, "%q is not a known variable", strings.Join(path, "."))
	}
	return t
}

// variable reads the name of a whole variable.
func (p *parser) variable() (slot int) {
	t := p.reference()
	if t.Path != nil {
		p.fail(codes.DatatypeMismatch, "a field of %q cannot be used here", p.Vars[t.Slot].Name)
	}
	return t.Slot
}

func (p *parser) target() Target {
	t := p.reference()
	if v := p.Vars[t.Slot]; v.Constant {
		p.fail("22005", "variable %q is declared CONSTANT", v.Name)
	}
	for len(t.Path) < maxNesting && p.sees(".", "[") {
		if p.next() == "." {
			t.Path = append(t.Path, Step{Field: p.name()})
			continue
		}
		t.Path = append(t.Path, Step{Index: p.expression("]", ":")})
		if p.next() == ":" {
			p.fail(codes.FeatureNotSupported, "assignment to a slice of an array is not supported")
		}
	}
	return t
}

func (p *parser) targets() (list []Target) {
	for more := true; more; more = p.take(",") {
		list = append(list, p.target())
	}
	return list
}
