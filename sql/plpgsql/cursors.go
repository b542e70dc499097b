package plpgsql

import (
	"math"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
)

// declarePrefix reads the options of a cursor, and returns what makes a DECLARE of its query. The cursor gets its name when it is opened.
func (p *parser) declarePrefix() string {
	from := p.at
	_ = p.take("no", "scroll") || p.take("scroll")
	return "DECLARE unnamed " + p.source(from, p.at) + " CURSOR FOR "
}

func (p *parser) boundCursor(v *Var) {
	defer p.enter(v.Name, false)()
	prefix := p.declarePrefix()
	p.expect("cursor")
	if p.take("(") {
		for more := true; more; more = p.take(",") {
			arg := &Var{Name: p.newName(), Line: p.line()}
			p.dataType(arg, ",", ")")
			v.CursorArgs = append(v.CursorArgs, p.declare(arg))
		}
		p.expect(")")
	}
	if !p.take("is") {
		p.expect("for")
	}
	v.Builtin, v.Cursor = row.RefCursor, p.add(p.parseOne(prefix+p.until(";")))
}

func (p *parser) seesBoundCursor() bool {
	if !p.seesName() {
		return false
	}
	from := p.at
	t, ok := p.lookup(p.dottedName())
	p.at = from
	return ok && p.Vars[t.Slot].Cursor != nil
}

func (p *parser) cursor() (slot int) {
	p.SessionOnly = "a cursor"
	return p.variable()
}

// open reads what follows OPEN: the query of an unbound cursor, or the arguments of a bound one, which was declared with its query.
func (p *parser) open() *Open {
	o := &Open{Cursor: p.cursor()}
	v := p.Vars[o.Cursor]
	if v.Cursor == nil {
		o.Declare = p.declarePrefix()
		p.expect("for")
		o.Query = *p.query(o.Declare, ";")
		return o
	}
	o.SQL, o.Args = v.Cursor, make([]*SQL, len(v.CursorArgs))
	if len(o.Args) == 0 {
		return o
	}
	p.expect("(")
	for i := range o.Args {
		if i > 0 {
			p.expect(",")
		}
		if w := p.token(1).word; w == ":=" || w == "=>" {
			name := p.name()
			if i = slices.IndexFunc(v.CursorArgs, func(slot int) bool { return p.Vars[slot].Name == name }); i < 0 {
				p.fail(codes.Syntax, "cursor %q has no argument named %q", v.Name, name)
			}
			p.next()
		}
		if o.Args[i] != nil {
			p.fail(codes.Syntax, "value for parameter %q of cursor %q specified more than once", p.Vars[v.CursorArgs[i]].Name, v.Name)
		}
		o.Args[i] = p.expression(",", ")")
	}
	p.expect(")")
	return o
}

func (p *parser) fetch(move bool) *Fetch {
	f, several := &Fetch{How: plan.Fetch{Count: 1, Move: move}}, false
	switch after := p.token(1).word; {
	case after == "into", after == ";", after == ".", p.take("next"): // In the first three cases the next word names the cursor.
	case p.take("prior"):
		f.How.Direction = plan.Backward
	case p.take("first"):
		f.How.Direction = plan.Absolute
	case p.take("last"):
		f.How.Direction, f.How.Count = plan.Absolute, -1
	case p.take("absolute"):
		f.How.Direction, f.Count = plan.Absolute, p.expression("from", "in")
	case p.take("relative"):
		f.How.Direction, f.Count = plan.Relative, p.expression("from", "in")
	default:
		if !p.take("forward") && p.take("backward") {
			f.How.Direction = plan.Backward
		}
		several = !p.sees("from", "in")
		if p.take("all") {
			f.How.Count = math.MaxInt64
		} else if several {
			f.Count = p.expression("from", "in")
		}
	}
	_ = p.take("from") || p.take("in")
	f.Cursor = p.cursor()
	if move {
		return f
	}
	if several {
		p.fail(codes.FeatureNotSupported, "FETCH statement cannot return multiple rows")
	}
	p.expect("into")
	f.Into = p.targets()
	return f
}
