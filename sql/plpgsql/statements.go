package plpgsql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

func (p *parser) statements() (list []Statement) {
	p.depth++
	if p.depth > maxNesting {
		p.fail(codes.StatementTooComplex, "statements are nested deeper than %d", maxNesting)
	}
	for p.assigns() || !p.sees("end", "else", "elsif", "elseif", "when", "exception") {
		if p.take("null", ";") {
			continue
		}
		label := p.label()
		st := Statement{Line: p.line()}
		st.What, st.Action = p.statement(label)
		p.expect(";")
		list = append(list, st)
	}
	p.depth--
	return list
}

// assigns reports whether an assignment comes next.
func (p *parser) assigns() bool {
	return slices.Contains([]string{":=", "=", "[", "."}, p.token(1).word)
}

// statement reads one statement. what is its name in the context of an error, and action is one of the actions of program.go.
func (p *parser) statement(label string) (what string, action any) {
	switch {
	case p.sees("declare", "begin"):
		return "statement block", p.block(label)
	case p.sees("loop", "while", "for", "foreach"):
		return p.loop(label)
	case label != "":
		p.unexpected()
	case p.assigns():
		t := p.target()
		p.expectAssignment()
		return "assignment", &Assign{t, p.expression(";")}
	}
	switch what = strings.ToUpper(p.next()); what {
	case "IF":
		return what, p.ifStatement()
	case "CASE":
		return what, p.caseStatement()
	case "EXIT", "CONTINUE":
		return what, p.exit(what)
	case "RETURN":
		return p.returnStatement()
	case "RAISE":
		return what, p.raise()
	case "ASSERT":
		a := &Assert{Cond: p.expression(",", ";")}
		if p.take(",") {
			a.Message = p.expression(";")
		}
		return what, a
	case "PERFORM":
		return what, &Execute{Query: Query{SQL: p.expression(";")}, Discard: true}
	case "EXECUTE":
		return what, p.execute()
	case "GET":
		return "GET DIAGNOSTICS", p.diagnostics()
	case "OPEN":
		return what, p.open()
	case "FETCH", "MOVE":
		return what, p.fetch(what == "MOVE")
	case "CLOSE":
		return what, &Close{p.cursor()}
	case "COMMIT", "ROLLBACK":
		p.SessionOnly = what
		chain := !p.take("and", "no", "chain") && p.take("and", "chain")
		return what, &EndTransaction{Commit: what == "COMMIT", Chain: chain}
	case "CALL", "DO":
	default:
		what = "SQL statement"
	}
	p.at-- // The first word belongs to the SQL statement.
	return what, p.sqlStatement()
}

// sqlStatement reads a statement of SQL, and takes its INTO clause out.
func (p *parser) sqlStatement() *Execute {
	x, from, before := &Execute{}, p.at, ""
	// atomic is the depth of BEGIN ATOMIC bodies and of the CASEs in them, where a semicolon does not end the statement.
	for atomic := 0; atomic > 0 || !p.sees(";"); {
		switch previous, w := p.token(-1).word, p.next(); {
		case previous == "begin" && w == "atomic", atomic > 0 && w == "case":
			atomic++
		case atomic > 0 && w == "end":
			atomic--
		case w == "into" && !slices.Contains([]string{"insert", "merge", ".", "as"}, previous):
			before = p.source(from, p.at-1) + " "
			p.into(x)
			from = p.at
		}
	}
	x.SQL = p.add(p.parseOne(before + p.source(from, p.at)))
	x.SQL.Into = x.Into != nil
	return x
}

func (p *parser) into(x *Execute) {
	if x.Into != nil {
		p.fail(codes.Syntax, "INTO specified more than once")
	}
	x.Strict = p.take("strict")
	x.Into = p.targets()
}

func (p *parser) execute() *Execute {
	p.SessionOnly = "EXECUTE"
	x := &Execute{Query: Query{SQL: p.expression("into", "using", ";"), Dynamic: true}}
	for {
		switch {
		case p.take("into"):
			p.into(x)
		case x.Using == nil && p.take("using"):
			x.Using = p.expressions("into", ";")
		default:
			return x
		}
	}
}

// query reads a query, or EXECUTE with its arguments. prefix goes in front of a query.
func (p *parser) query(prefix, end string) *Query {
	if !p.take("execute") {
		return &Query{SQL: p.add(p.parseOne(prefix + p.until(end)))}
	}
	p.SessionOnly = "EXECUTE"
	q := &Query{SQL: p.expression("using", end), Dynamic: true}
	if p.take("using") {
		q.Using = p.expressions(end)
	}
	return q
}

func (p *parser) branch(s *If, cond *SQL) {
	p.expect("then")
	s.Branches = append(s.Branches, Branch{cond, p.statements()})
}

func (p *parser) endBranches(s *If, word string) *If {
	if p.take("else") {
		s.Branches = append(s.Branches, Branch{Body: p.statements()})
	}
	p.expect("end", word)
	return s
}

func (p *parser) ifStatement() *If {
	s := &If{}
	for more := true; more; more = p.take("elsif") || p.take("elseif") {
		p.branch(s, p.expression("then"))
	}
	return p.endBranches(s, "if")
}

func (p *parser) caseStatement() *If {
	defer p.enter("", false)()
	s := &If{MustMatch: true}
	if !p.sees("when") {
		// The subject is evaluated once, into a hidden variable that each WHEN compares.
		s.Subject = &Assign{Value: p.expression("when")}
		s.Subject.Target.Slot = p.declare(&Var{Name: "CASE subject"})
	}
	for p.take("when") {
		if s.Subject == nil {
			p.branch(s, p.expression("then"))
		} else {
			p.branch(s, p.add(p.parseOne(`SELECT "CASE subject" IN (`+p.until("then")+")")))
		}
	}
	return p.endBranches(s, "case")
}

func (p *parser) loop(label string) (what string, l *Loop) {
	defer p.enter(label, true)()
	what, l = "LOOP", &Loop{Label: label}
	switch {
	case p.take("while"):
		what, l.Over = "WHILE", p.expression("loop")
	case p.take("for"):
		what = p.forHeader(l)
	case p.take("foreach"):
		each := &Elements{}
		l.Into = p.targets()
		if p.take("slice") {
			var err error
			if each.Slice, err = strconv.Atoi(p.next()); err != nil {
				p.unexpected()
			}
		}
		p.expect("in", "array")
		what, l.Over, each.Array = "FOREACH over array", each, p.expression("loop")
	}
	p.expect("loop")
	l.Body = p.statements()
	p.expect("end", "loop")
	p.endLabel(label)
	return what, l
}

// forHeader reads what is between FOR and LOOP. What follows IN decides whether the loop declares its variable.
func (p *parser) forHeader(l *Loop) (what string) {
	from := p.at
	p.until("in")
	p.next()
	overCursor := p.seesBoundCursor()
	p.until("..", "loop")
	overRange := p.sees("..")
	p.at = from
	if !overRange && !overCursor {
		l.Into = p.targets()
		p.expect("in")
		q := p.query("", "loop")
		l.Over = q
		if q.Dynamic {
			return "FOR over EXECUTE statement"
		}
		return "FOR over SELECT rows"
	}
	v := &Var{Name: p.name(), Builtin: row.Record}
	p.expect("in")
	if overRange {
		r := &Range{Reverse: p.take("reverse"), From: p.expression("..")}
		p.next()
		r.To = p.expression("by", "loop")
		if p.take("by") {
			r.By = p.expression("loop")
		}
		what, l.Over, v.Builtin = "FOR with integer loop variable", r, row.Int4
	} else {
		what, l.Over = "FOR over cursor", p.open()
	}
	l.Into = []Target{{Slot: p.declare(v)}}
	return what
}

func (p *parser) exit(word string) *Exit {
	x := &Exit{Continue: word == "CONTINUE"}
	if !p.sees("when", ";") {
		x.Label = p.name()
	}
	if p.take("when") {
		x.When = p.expression(";")
	}
	for _, e := range slices.Backward(p.enclosing) {
		if x.Label == "" && e.loop || x.Label != "" && e.label == x.Label {
			if x.Continue && !e.loop {
				p.fail(codes.Syntax, "block label %q cannot be used in CONTINUE", x.Label)
			}
			return x
		}
	}
	if x.Label == "" {
		p.fail(codes.Syntax, "%s cannot be used outside a loop", word)
	}
	p.fail(codes.Syntax, "there is no label %q attached to any block or loop enclosing this statement", x.Label)
	return nil
}

func (p *parser) returnStatement() (what string, r *Return) {
	what, r = "RETURN", &Return{Next: p.sees("next")}
	if p.sees("next", "query") {
		if _, isVar := p.lookup([]string{p.token(0).word}); isVar && !p.routine.Set { // It returns a variable named next or query.
			r.Next = false
		} else {
			what += " " + strings.ToUpper(p.next())
			if !p.routine.Set {
				p.fail(codes.DatatypeMismatch, "cannot use %s in a non-SETOF function", what)
			}
		}
	}
	without, state := "", codes.DatatypeMismatch
	switch {
	case what == "RETURN QUERY":
		r.Query = p.query("", ";")
	case p.routine.Kind == catalog.Procedure:
		without, state = "a procedure", codes.Syntax
	case p.routine.Set && !r.Next:
		without = "function returning set"
	case len(p.routine.Outputs()) > 0:
		without = "function with OUT parameters"
	case p.routine.Result == row.Void && !r.Next:
		without = "function returning void"
	default:
		r.Value = p.expression(";")
	}
	if !p.sees(";") {
		p.fail(state, "%s cannot have a parameter in %s", what, without)
	}
	return what, r
}

func (p *parser) raise() *Raise {
	r := &Raise{Level: "EXCEPTION", Again: p.sees(";"), Options: map[string]*SQL{}}
	if p.sees("exception", "warning", "notice", "info", "log", "debug") {
		r.Level = strings.ToUpper(p.next())
	}
	switch {
	case p.seesString():
		// The message is split at each %. A NUL, which no text has, stands for %% meanwhile.
		r.Format = strings.Split(strings.ReplaceAll(p.literal(), "%%", "\x00"), "%")
		for i, part := range r.Format {
			r.Format[i] = strings.ReplaceAll(part, "\x00", "%")
		}
		if p.take(",") {
			r.Args = p.expressions("using", ";")
		}
		if len(r.Args) < len(r.Format)-1 {
			p.fail(codes.Syntax, "too few parameters specified for RAISE")
		} else if len(r.Args) >= len(r.Format) {
			p.fail(codes.Syntax, "too many parameters specified for RAISE")
		}
	case !r.Again && !p.sees("using"):
		r.Condition = p.condition()
	}
	for more := p.take("using"); more; more = p.take(",") {
		if !p.sees(RaiseOptions...) {
			p.unexpected()
		}
		name := p.next()
		isGivenBeforeUsing := name == "message" && r.Format != nil || name == "errcode" && r.Condition != ""
		if r.Options[name] != nil || isGivenBeforeUsing {
			p.fail(codes.Syntax, "RAISE option already specified: %s", strings.ToUpper(name))
		}
		p.expectAssignment()
		r.Options[name] = p.expression(",", ";")
	}
	return r
}

// RaiseOptions and StackedItems name the same parts of an error, for RAISE and for GET STACKED DIAGNOSTICS.
var (
	RaiseOptions = []string{"errcode", "message", "detail", "hint", "column", "constraint", "datatype", "table", "schema"}
	StackedItems = []string{"returned_sqlstate", "message_text", "pg_exception_detail", "pg_exception_hint", "column_name", "constraint_name",
		"pg_datatype_name", "table_name", "schema_name", "pg_exception_context"}
)

func (p *parser) diagnostics() *Diagnostics {
	d := &Diagnostics{Stacked: !p.take("current") && p.take("stacked")}
	p.expect("diagnostics")
	items := []string{"row_count"}
	if d.Stacked {
		items = StackedItems
	}
	for more := true; more; more = p.take(",") {
		d.Into = append(d.Into, p.target())
		if t := d.Into[len(d.Into)-1]; t.Path == nil {
			p.Scalars = append(p.Scalars, t.Slot)
		}
		p.expectAssignment()
		if !p.sees("pg_context") && !p.sees(items...) {
			p.unexpected()
		}
		d.Items = append(d.Items, p.next())
	}
	return d
}
