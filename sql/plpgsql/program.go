package plpgsql

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// Program is a parsed body. It is immutable.
type Program struct {
	// Vars are numbered by their slots: the parameters, FOUND, the TriggerVars of a trigger function, and then all others.
	Vars []*Var
	Body Statement
	// SQL lists all expressions and statements by their IDs.
	SQL      []*SQL
	Conflict Conflict
	// Scalars are the slots of the variables that must not be records.
	Scalars []int
	// SessionOnly names a statement of the body that only a session can run, or is "".
	SessionOnly string
	// Catches says that a block has exception handlers.
	Catches bool
	// Shadowing has the names of the declared variables that hide another variable.
	Shadowing []string
}

// Conflict says what a name means that is both a variable and a column.
type Conflict uint8

// The choices of #variable_conflict.
const (
	Ambiguous Conflict = iota
	UseVariable
	UseColumn
)

// TriggerVars are the variables of a trigger function.
var TriggerVars = []Var{{Name: "new"}, {Name: "old"}, {Name: "tg_name", Builtin: row.Name}, {Name: "tg_when", Builtin: row.Text},
	{Name: "tg_level", Builtin: row.Text}, {Name: "tg_op", Builtin: row.Text}, {Name: "tg_relid", Builtin: row.Oid},
	{Name: "tg_relname", Builtin: row.Name}, {Name: "tg_table_name", Builtin: row.Name}, {Name: "tg_table_schema", Builtin: row.Name},
	{Name: "tg_nargs", Builtin: row.Int4}, {Name: "tg_argv", Builtin: row.ArrayOf(row.Text), ZeroBased: true}}

// Var is a variable. Its type is Builtin, Type or that of Like. With none of them, the call provides it.
type Var struct {
	Name    string
	Line    int
	Builtin row.OID
	Type    *pg.TypeName
	Like    *Target
	// Collation is the name after COLLATE, or nil.
	Collation         []*pg.Node
	Constant, NotNull bool
	// ZeroBased is set for an array whose first subscript is 0.
	ZeroBased bool
	Default   *SQL
	// Cursor is the DECLARE of a bound cursor, and CursorArgs are the slots of its arguments.
	Cursor     *SQL
	CursorArgs []int
}

// Names are the variables in scope, the innermost first.
type Names struct {
	label, name string
	slot        int
	outer       *Names
}

// Lookup finds the variable that a dotted name begins with, and returns the remaining names. accept may pass over a variable.
func (n *Names) Lookup(path []string, accept func(slot int, fields []string) bool) (slot int, fields []string, ok bool) {
	for ; n != nil; n = n.outer {
		if n.name == path[0] && accept(n.slot, path[1:]) {
			return n.slot, path[1:], true
		}
		if len(path) > 1 && n.label == path[0] && n.name == path[1] && accept(n.slot, path[2:]) {
			return n.slot, path[2:], true
		}
	}
	return 0, nil, false
}

// SQL is a statement, or an expression as a SELECT.
type SQL struct {
	ID        int
	Statement *parse.Statement
	Names     *Names
	// Into says that the statement has INTO, which takes its first row and at most asks whether there is a second.
	Into bool
}

// Target is a variable, or a part of it, that is assigned to.
type Target struct {
	Slot int
	Path []Step
}

// Step selects a field, or with Index an element.
type Step struct {
	Field string
	Index *SQL
}

// Statement is one of the actions below, with what an error says about it.
type Statement struct {
	Line   int
	What   string
	Action any
}

// Query is a statement that is part of the body, or with Dynamic an expression that computes its text.
type Query struct {
	SQL     *SQL
	Dynamic bool
	Using   []*SQL
}

// Handler is a WHEN of EXCEPTION. States are SQLSTATEs, or Others.
type Handler struct {
	States []codes.Code
	Body   []Statement
}

// Others is the condition OTHERS.
const Others codes.Code = "others"

// Branch is a part of IF or CASE. Cond is nil for ELSE.
type Branch struct {
	Cond *SQL
	Body []Statement
}

// The actions.
type (
	// Block declares Vars. If it has Handlers, SQLSTATE has the slot State, and SQLERRM the next.
	Block struct {
		Label    string
		Vars     []int
		Body     []Statement
		Handlers []Handler
		State    int
	}
	// Assign is :=.
	Assign struct {
		Target Target
		Value  *SQL
	}
	// If is IF or CASE. The conditions of a simple CASE compare the variable that Subject assigns.
	If struct {
		Subject   *Assign
		Branches  []Branch
		MustMatch bool
	}
	// Loop is any loop. Over is nil, the *SQL of WHILE, a *Range, *Query, *Open or *Elements.
	Loop struct {
		Label string
		Over  any
		Into  []Target
		Body  []Statement
	}
	// Range is the integers of FOR.
	Range struct {
		From, To, By *SQL
		Reverse      bool
	}
	// Elements is the array of FOREACH.
	Elements struct {
		Array *SQL
		Slice int
	}
	// Exit is EXIT or CONTINUE.
	Exit struct {
		Label    string
		Continue bool
		When     *SQL
	}
	// Return is RETURN, RETURN NEXT or RETURN QUERY.
	Return struct {
		Value *SQL
		Next  bool
		Query *Query
	}
	// Result is the last statement of a function in SQL.
	Result struct{ SQL *SQL }
	// Raise is RAISE. Format has the parts of the message around its placeholders.
	Raise struct {
		Level     string
		Again     bool
		Condition string
		Format    []string
		Args      []*SQL
		Options   map[string]*SQL
	}
	// Assert is ASSERT.
	Assert struct{ Cond, Message *SQL }
	// Execute is a SQL statement, EXECUTE or, with Discard, PERFORM.
	Execute struct {
		Query
		Into            []Target
		Strict, Discard bool
	}
	// Diagnostics is GET DIAGNOSTICS, with one target for each item.
	Diagnostics struct {
		Stacked bool
		Items   []string
		Into    []Target
	}
	// Open is OPEN. The text of a dynamic query needs Declare in front of it.
	Open struct {
		Cursor int
		Query
		Declare string
		Args    []*SQL
	}
	// Fetch is FETCH, or without Into MOVE. Count, unless nil, computes that of How.
	Fetch struct {
		Cursor int
		How    plan.Fetch
		Count  *SQL
		Into   []Target
	}
	// Close is CLOSE.
	Close struct{ Cursor int }
	// EndTransaction is COMMIT or ROLLBACK.
	EndTransaction struct{ Commit, Chain bool }
)
