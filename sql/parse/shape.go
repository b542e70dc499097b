package parse

import (
	"slices"
	"strconv"
	"strings"
	"sync"

	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/proto"
)

const (
	maxShapes      = 1024
	maxShapeLength = 1024
	// maxShapeDigits keeps every constant an int4.
	maxShapeDigits = 9
)

// Shape is a simple statement with int4 parameters in place of its integer constants. It means the same as the statement.
type Shape struct {
	*Statement
	// Equal are the columns that its WHERE compares with a parameter.
	Equal []string
}

// Shapes caches parse trees by Shape, so that a client which writes its values into the text does not pay for the parser each time. Only
// the statements that Shape.simple accepts are cached. The zero value is ready to use.
type Shapes struct {
	mu struct {
		sync.RWMutex
		known map[string]*Shape
	}
}

// Parse is the package's Parse, but a statement of a known shape gets the tree of its Shape. Such a statement must not be analyzed:
// analyze its Shape, or Parse its Source.
func (c *Shapes) Parse(text string) ([]*Statement, error) {
	var buf [256]byte
	key, args, ok := shapeOf(buf[:0], text)
	if !ok {
		return Parse(text)
	}
	c.mu.RLock()
	shape := c.mu.known[string(key)]
	c.mu.RUnlock()
	if shape != nil {
		// Both texts have the same bytes before their first token and after their last.
		end := len(text) - (len(shape.Source) - shape.End)
		return []*Statement{{Source: text, Offset: shape.Offset, End: end, Tree: shape.Tree, Shape: shape, Args: args}}, nil
	}
	list, err := Parse(text)
	if err == nil && len(list) == 1 && new(Shape).simple(list[0].Tree) {
		c.learn(string(key))
	}
	return list, err
}

func (c *Shapes) learn(key string) {
	list, err := Parse(key)
	if err != nil || len(list) != 1 {
		return
	}
	shape := &Shape{Statement: list[0]}
	if !shape.simple(shape.Tree) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.known) >= maxShapes || c.mu.known == nil {
		c.mu.known = map[string]*Shape{}
	}
	c.mu.known[key] = shape
}

// shapeOf appends the text with $n for each integer. ok is false for a text with comments, parameters or other constants.
func shapeOf(key []byte, sql string) (_ []byte, args []int32, ok bool) {
	if len(sql) > maxShapeLength || strings.Contains(sql, "/*") || strings.Contains(sql, "--") {
		return nil, nil, false
	}
	z, done := scanner{s: sql}, 0
	var last, before token
	for t := z.next(); t.kind != end; before, last, t = last, t, z.next() {
		if t.kind == text {
			return nil, nil, false
		}
		if t.kind != number {
			continue
		}
		start := t.start
		followsMinus := last.end == start && sql[last.start:last.end] == "-"
		if followsMinus && expectsOperand(before.kind) {
			start = last.start
		}
		n, err := strconv.ParseInt(sql[start:t.end], 10, 32)
		if err != nil || t.end-t.start > maxShapeDigits || isName(z.at(t.end)) {
			return nil, nil, false
		}
		args = append(args, int32(n))
		key = append(key, sql[done:start]...)
		key = append(key, '$')
		key = strconv.AppendInt(key, int64(len(args)), 10)
		done = t.end
	}
	return append(key, sql[done:]...), args, true
}

// simple reports whether a statement controls a transaction, inserts one row, or reads, updates or deletes rows of one relation by
// equalities, with no other clause. In these, no constant is a position or a type modifier, and no expression has constants alone.
func (s *Shape) simple(n *pg.Node) bool {
	switch n := n.Node.(type) {
	case *pg.Node_TransactionStmt:
		return len(n.TransactionStmt.Options) == 0
	case *pg.Node_SelectStmt:
		return s.simpleSelect(n.SelectStmt)
	case *pg.Node_UpdateStmt:
		u := n.UpdateStmt
		if u.WithClause != nil || u.FromClause != nil {
			return false
		}
		return s.equalities(u.WhereClause) && allTargets(u.TargetList, isSimpleValue) && allTargets(u.ReturningList, isColumn)
	case *pg.Node_DeleteStmt:
		d := n.DeleteStmt
		if d.WithClause != nil || d.UsingClause != nil {
			return false
		}
		return s.equalities(d.WhereClause) && allTargets(d.ReturningList, isColumn)
	case *pg.Node_InsertStmt:
		return simpleInsert(n.InsertStmt)
	}
	return false
}

func (s *Shape) simpleSelect(q *pg.SelectStmt) bool {
	readsOneRelation := len(q.FromClause) == 1 && q.FromClause[0].GetRangeVar() != nil
	if !readsOneRelation || !s.equalities(q.WhereClause) || !allTargets(q.TargetList, isColumn) {
		return false
	}
	withoutOtherClauses := &pg.SelectStmt{
		TargetList: q.TargetList, FromClause: q.FromClause, WhereClause: q.WhereClause, LimitOption: q.LimitOption, Op: q.Op,
	}
	return proto.Equal(q, withoutOtherClauses)
}

func simpleInsert(i *pg.InsertStmt) bool {
	if i.WithClause != nil || i.OnConflictClause != nil {
		return false
	}
	q := i.SelectStmt.GetSelectStmt()
	if len(q.GetValuesLists()) != 1 || !all(q.ValuesLists[0].GetList().GetItems(), isSimpleValue) {
		return false
	}
	setsWholeColumns := allTargets(i.Cols, func(*pg.Node) bool { return true })
	if !setsWholeColumns || !allTargets(i.ReturningList, isColumn) {
		return false
	}
	withoutOtherClauses := &pg.SelectStmt{ValuesLists: q.ValuesLists, LimitOption: q.LimitOption, Op: q.Op}
	return proto.Equal(q, withoutOtherClauses)
}

// equalities reports whether a condition is a conjunction of "column = integer", and adds the columns to s.Equal.
func (s *Shape) equalities(n *pg.Node) bool {
	if b := n.GetBoolExpr(); b != nil {
		return b.Boolop == pg.BoolExprType_AND_EXPR && all(b.Args, s.equalities)
	}
	column, ok := columnWithInteger(n, "=")
	s.Equal = append(s.Equal, column)
	return ok
}

// columnWithInteger recognizes "column operator integer".
func columnWithInteger(n *pg.Node, operators ...string) (column string, ok bool) {
	e := n.GetAExpr()
	hasOperator := e.GetKind() == pg.A_Expr_Kind_AEXPR_OP && len(e.Name) == 1 && slices.Contains(operators, LastName(e.Name))
	if !hasOperator || !isColumn(e.Lexpr) || !isInteger(e.Rexpr) {
		return "", false
	}
	return LastName(e.Lexpr.GetColumnRef().Fields), true
}

func isColumn(n *pg.Node) bool { return n.GetColumnRef() != nil }

func isInteger(n *pg.Node) bool { return n.GetParamRef() != nil || n.GetAConst().GetIval() != nil }

func isSimpleValue(n *pg.Node) bool {
	_, sum := columnWithInteger(n, "+", "-")
	return sum || isInteger(n) || n.GetSqlvalueFunction() != nil
}

func all(list []*pg.Node, holds func(*pg.Node) bool) bool {
	return !slices.ContainsFunc(list, func(n *pg.Node) bool { return !holds(n) })
}

func allTargets(list []*pg.Node, holds func(*pg.Node) bool) bool {
	return all(list, func(n *pg.Node) bool {
		return n.GetResTarget().GetIndirection() == nil && holds(n.GetResTarget().GetVal())
	})
}
