package expr

import (
	"errors"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// The SQLSTATEs of SQL/JSON.
const (
	invalidDatetimeItem codes.Code = "22031"
	invalidSubscript    codes.Code = "22033"
	nonNumericItem      codes.Code = "22036"
	singletonRequired   codes.Code = "22038"
	arrayNotFound       codes.Code = "22039"
	memberNotFound      codes.Code = "2203A"
	numberNotFound      codes.Code = "2203B"
	objectNotFound      codes.Code = "2203C"
)

const (
	// A path can visit exponentially many items, and the applier cannot cancel a constraint. So an evaluation may visit pathItemsPerByte items
	// for each byte of its arguments, and leastPathItems more. It may collect maxPathBytes.
	leastPathItems, pathItemsPerByte = 50_000_000, 100
	maxPathBytes                     = 256 << 20
	// pathIDRange separates the ids of items in the target, in the variables, and in each object that keyvalue() makes.
	pathIDRange = 10_000_000_000
)

// pathError is a fault of the data. It makes a condition unknown, and the argument silent suppresses it.
type pathError struct{ error }

func pathErrorf(code codes.Code, format string, args ...any) error {
	return pathError{errs.SQL(code, format, args...)}
}

// pathItem is a value in the sequence that a jsonpath yields.
type pathItem struct {
	json string
	// id distinguishes the objects of a document, for keyvalue().
	id int64
	// time is set for a result of datetime().
	time *pathTime
}

// kind is the result of type().
func (it pathItem) kind() string {
	if it.time != nil {
		return row.T(it.time.oid).String()
	}
	return jsonbKind(it.json)
}

func (it pathItem) isContainer() bool { return it.json[0] == '[' || it.json[0] == '{' }

func (it pathItem) number() (row.Value, error) { return row.ParseText(row.T(row.Numeric), it.json) }

// children returns the elements of an array, or the values and keys of an object.
func (it pathItem) children() (items []pathItem, keys []string) {
	members, id := jsonMembers(it.json), it.id+1
	items, keys = make([]pathItem, len(members)), make([]string, len(members))
	for i, m := range members {
		items[i], keys[i] = pathItem{json: m.value, id: id}, m.key
		id += int64(len(m.value))
	}
	return items, keys
}

// pathSink receives the items of a sequence. Its error ends the evaluation.
type pathSink func(pathItem) error

func (emit pathSink) each(items []pathItem) error {
	for _, item := range items {
		if err := emit(item); err != nil {
			return err
		}
	}
	return nil
}

func (emit pathSink) childrenOf(item pathItem) error {
	children, _ := item.children()
	return emit.each(children)
}

// number emits the result of a numeric function.
func (emit pathSink) number(v row.Value, err error) error {
	if err != nil {
		return pathError{err}
	}
	return emit(pathItem{json: v.Text(row.T(row.Numeric))})
}

// pathScope holds the values of @ and last.
type pathScope struct {
	current pathItem
	last    int
}

// pathRun is one evaluation of a jsonpath.
type pathRun struct {
	// operator says that @? or @@ evaluates the path.
	operator bool
	row.Path
	pathOptions
	ctx               *Ctx
	target, variables string
	// lenient says that an item of the wrong structure yields nothing instead of an error: in lax mode, and after .** in any mode.
	lenient bool
	// conditions is the number of conditions that are being evaluated.
	conditions int
	// visited counts items, and made the objects that keyvalue() has made.
	visited, made int64
}

// visit counts an item, and fails if the statement was cancelled or the path has visited too many.
func (r *pathRun) visit() error {
	r.visited++
	if r.visited%256 != 0 {
		return nil
	}
	if most := leastPathItems + pathItemsPerByte*int64(len(r.target)+len(r.variables)); r.visited > most {
		return errs.SQL(codes.ProgramLimitExceeded, "the jsonpath visits more than %d items", most)
	}
	if check := r.ctx.check(); check != nil {
		return check()
	}
	return nil
}

// unwrapping returns a sink that, in lax mode, replaces an array by its elements.
func (r *pathRun) unwrapping(emit pathSink) pathSink {
	return func(item pathItem) error {
		if !r.Strict && item.kind() == "array" {
			return emit.childrenOf(item)
		}
		return emit(item)
	}
}

// collect returns the items that a node yields. If unwrap is set, lax mode replaces each array among them by its elements.
func (r *pathRun) collect(n *row.PathNode, scope pathScope, unwrap bool) (items []pathItem, err error) {
	const itemBytes = 64
	var size int64
	var keep pathSink = func(item pathItem) error {
		items = append(items, item)
		if size += itemBytes + int64(len(item.json)); size > maxPathBytes {
			return errs.SQL(codes.ProgramLimitExceeded, "the items of a jsonpath may have %d bytes", maxPathBytes)
		}
		return r.ctx.Fits(size)
	}
	if unwrap {
		keep = r.unwrapping(keep)
	}
	err = r.evaluate(n, scope, keep)
	return items, err
}

// errPathFound ends an evaluation at its first item.
var errPathFound = errors.New("an item was found")

// exists reports whether a node yields an item. In strict mode the items after the first can still raise an error.
func (r *pathRun) exists(n *row.PathNode, scope pathScope) (found bool, err error) {
	if signed := n.Op == "+" || n.Op == "-"; signed && len(n.Args) == 1 && !r.Strict { // PostgreSQL skips what is no number here
		items, err := r.collect(n.Args[0], scope, true)
		for _, item := range items {
			found = found || item.kind() == "number"
		}
		return found, err
	}
	err = r.evaluate(n, scope, func(pathItem) error {
		found = true
		if r.Strict {
			return nil
		}
		return errPathFound
	})
	if errors.Is(err, errPathFound) {
		err = nil
	}
	return found, err
}

// evaluate emits the items of a node in order.
func (r *pathRun) evaluate(n *row.PathNode, scope pathScope, emit pathSink) error {
	if n.Input != nil {
		return r.evaluate(n.Input, scope, r.accessor(n, scope, emit))
	}
	switch n.Op {
	case "literal":
		return emit(pathItem{json: n.Texts[0]})
	case "$":
		return emit(pathItem{json: r.target})
	case "@":
		return emit(scope.current)
	case "last":
		return emit(pathItem{json: strconv.Itoa(scope.last)})
	case "variable":
		if r.releasedVariablesAreNull() {
			return emit(pathItem{json: "null"})
		}
		if value, ok := (pathItem{json: r.variables, id: pathIDRange}).member(n.Texts[0]); ok {
			return emit(value)
		}
		return errs.SQL(codes.UndefinedObject, "could not find jsonpath variable \"%s\"", n.Texts[0])
	case "+", "-", "*", "/", "%":
		return r.calculate(n, scope, emit)
	}
	truth, err := r.test(n, scope)
	if err != nil {
		return err
	}
	return emit(pathItem{json: [...]string{"false", "null", "true"}[truth]})
}

var pathArithmetic = map[string]binaryFunc{"+": numericAdd, "-": numericSub, "*": numericMul, "/": numericDiv, "%": numericMod}

// calculate applies a binary operator to two single numbers, or a sign to each number of a sequence.
func (r *pathRun) calculate(n *row.PathNode, scope pathScope, emit pathSink) (err error) {
	var operands [2][]pathItem
	for i, arg := range n.Args {
		if operands[i], err = r.collect(arg, scope, true); err != nil {
			return err
		}
	}
	if len(n.Args) == 1 {
		return pathSink(func(item pathItem) error {
			v, err := item.number()
			if err != nil {
				return pathErrorf(numberNotFound, "operand of unary jsonpath operator %s is not a numeric value", n.Op)
			}
			return emit.number(pathArithmetic[n.Op](row.NewNumeric(0, 0), v))
		}).each(operands[0])
	}
	var numbers [2]row.Value
	for i, side := range []string{"left", "right"} {
		if len(operands[i]) == 1 {
			numbers[i], err = operands[i][0].number()
		}
		if len(operands[i]) != 1 || err != nil {
			return pathErrorf(singletonRequired, "%s operand of jsonpath operator %s is not a single numeric value", side, n.Op)
		}
	}
	return emit.number(pathArithmetic[n.Op](numbers[0], numbers[1]))
}
