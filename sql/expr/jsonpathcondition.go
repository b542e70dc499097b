package expr

import (
	"cmp"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// pathTruth is a value of three-valued logic, ordered so that && is the minimum and || the maximum.
type pathTruth int

const (
	pathFalse pathTruth = iota
	pathUnknown
	pathTrue
)

func pathTruthOf(holds bool) pathTruth {
	if holds {
		return pathTrue
	}
	return pathFalse
}

// unknownAfter is the result of a condition whose operand has failed.
func unknownAfter(err error) (pathTruth, error) {
	if _, suppressible := err.(pathError); suppressible {
		err = nil
	}
	return pathUnknown, err
}

// test evaluates a condition of a jsonpath.
func (r *pathRun) test(n *row.PathNode, scope pathScope) (pathTruth, error) {
	r.conditions++
	defer func() { r.conditions-- }()
	switch n.Op {
	case "&&", "||":
		left, err := r.test(n.Args[0], scope)
		if err != nil || left == pathTruthOf(n.Op == "||") {
			return left, err
		}
		right, err := r.test(n.Args[1], scope)
		if n.Op == "&&" {
			return min(left, right), err
		}
		return max(left, right), err
	case "!":
		truth, err := r.test(n.Args[0], scope)
		return pathTrue - truth, err // This swaps true and false, and keeps unknown.
	case "is unknown":
		truth, err := r.test(n.Args[0], scope)
		return pathTruthOf(truth == pathUnknown), err
	case "exists":
		found, err := r.exists(n.Args[0], scope)
		if err != nil {
			return unknownAfter(err)
		}
		return pathTruthOf(found), nil
	}
	return r.testSequences(n, scope)
}

// testSequences tests every pair of items. In lax mode one true pair decides, and in strict mode one unknown pair.
func (r *pathRun) testSequences(n *row.PathNode, scope pathScope) (result pathTruth, err error) {
	operands := [2][]pathItem{1: {{json: `""`}}} // like_regex has no right operand
	for i, arg := range n.Args {
		unwrap := i == 0 || n.Op != "starts with"
		if operands[i], err = r.collect(arg, scope, unwrap); err != nil {
			return unknownAfter(err)
		}
	}
	decisive := pathTrue
	if r.Strict {
		decisive = pathUnknown
	}
	for _, a := range operands[0] {
		for _, b := range operands[1] {
			truth, err := r.testPair(n, a, b)
			if err == nil {
				err = r.visit()
			}
			if err != nil || truth == decisive {
				return truth, err
			}
			result = max(result, truth)
		}
	}
	return result, nil
}

func (r *pathRun) testPair(n *row.PathNode, a, b pathItem) (_ pathTruth, err error) {
	kind, other, order := a.kind(), b.kind(), 0
	switch onStrings := n.Op == "starts with" || n.Op == "like_regex"; {
	case onStrings && (kind != "string" || other != "string"):
		return pathUnknown, nil
	case n.Op == "starts with":
		return pathTruthOf(strings.HasPrefix(jsonUnquote(a.json), jsonUnquote(b.json))), nil
	case n.Op == "like_regex":
		return r.testPattern(jsonUnquote(a.json), n.Texts[0], n.Texts[1])
	case a.time != nil && b.time != nil && a.time.dated() == b.time.dated():
		order, err = r.compareTimes(a.time, b.time)
	case kind != other && (kind == "null" || other == "null"):
		return pathTruthOf(n.Op == "!="), nil
	case kind != other || a.isContainer():
		return pathUnknown, nil
	case kind == "number":
		x, left := a.number()
		y, right := b.number()
		order, err = row.Compare(x, y), cmp.Or(left, right)
	case kind == "string":
		order = strings.Compare(jsonUnquote(a.json), jsonUnquote(b.json))
	default:
		order = strings.Compare(a.json, b.json) // "false" sorts before "true"
	}
	switch {
	case n.Op == "!=":
		return pathTruthOf(order != 0), err
	case order < 0:
		return pathTruthOf(n.Op[0] == '<'), err
	case order > 0:
		return pathTruthOf(n.Op[0] == '>'), err
	}
	return pathTruthOf(strings.HasSuffix(n.Op, "=")), err
}

// newlineFlags translates XQuery's flags s and m into the flag of a PostgreSQL regular expression.
var newlineFlags = map[string]string{"": "p", "s": "s", "m": "n", "sm": "w"}

// testPattern is like_regex. The flags are in the order ismxq.
func (r *pathRun) testPattern(text, pattern, flags string) (pathTruth, error) {
	rest, ignoreCase := strings.CutPrefix(flags, "i")
	translated := cmp.Or(newlineFlags[rest], "q")
	if ignoreCase {
		translated += "i"
	}
	re, err := compileRegexp(nil, pattern, translated)
	if err != nil {
		return pathUnknown, err
	}
	matches, err := re.Match(text, r.ctx.check())
	return pathTruthOf(matches), err
}
