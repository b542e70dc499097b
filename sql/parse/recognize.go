package parse

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
)

// PostgreSQL's grammar lacks MATCH_RECOGNIZE (ISO/IEC 9075-2:2016, 7.7 to 7.9). So "input MATCH_RECOGNIZE (...) alias" reaches the parser as
//
//	input CROSS JOIN "MATCH_RECOGNIZE"(0, expression, ... ORDER BY ...) alias
//
// Every relation, column and type that the clause names is then in the tree, with its location in the user's text, and whatever walks
// trees finds it. The rest of the clause is kept beside the tree.
const recognizeFunction = "MATCH_RECOGNIZE"

// Recognize is a MATCH_RECOGNIZE clause.
type Recognize struct {
	Location int32
	Input    *pg.Node
	Alias    *pg.Alias

	PartitionBy, OrderBy []*pg.Node
	Measures, Define     []Definition
	// AllRows is ALL ROWS PER MATCH, and the other two are its options.
	AllRows, OmitEmpty, WithUnmatched bool
	// SkipToNext is AFTER MATCH SKIP TO NEXT ROW. SkipTo is the variable of SKIP TO FIRST or SKIP TO LAST, or nil.
	SkipToNext, SkipToFirst bool
	SkipTo                  *Name
	Pattern                 *Pattern
	Within                  *pg.Node // nil: none
	Subsets                 []Subset
	// Final has an entry for each call after RUNNING (false) or FINAL (true), by the call's location.
	Final map[int32]bool

	// arguments has one function for each argument of the rewritten call after the 0. It stores the parsed argument in this struct. If a
	// closing parenthesis precedes the clause, inputStart is the location of the matching opening one. Otherwise it is -1.
	arguments  []func(*pg.Node)
	inputStart int
}

// Name is an identifier in a MATCH_RECOGNIZE clause.
type Name struct {
	Text string
	// Label is the name as CLASSIFIER returns it: in upper case unless it is quoted.
	Label    string
	Location int32
}

// Definition is a measure, or the condition of a pattern variable.
type Definition struct {
	Name
	Expr *pg.Node
}

// Subset is a name for a union of pattern variables.
type Subset struct {
	Name
	Members []Name
}

// Recognize returns the clause that an item of FROM stands for, or nil if the item is an ordinary join.
func (s *Statement) Recognize(j *pg.JoinExpr) *Recognize {
	if call := recognizeCall(j); call != nil {
		return s.clauses[call.Location]
	}
	return nil
}

// HasRecognize reports whether a tree has a MATCH_RECOGNIZE clause. PostgreSQL's deparser cannot write such a tree.
func HasRecognize(n *pg.Node) (found bool) {
	Walk(n.ProtoReflect(), func(m protoreflect.Message) {
		j, ok := m.Interface().(*pg.JoinExpr)
		found = found || ok && recognizeCall(j) != nil
	})
	return found
}

func recognizeCall(j *pg.JoinExpr) *pg.FuncCall {
	if list := j.GetRarg().GetRangeFunction().GetFunctions(); len(list) == 1 {
		if call := list[0].GetList().Items[0].GetFuncCall(); LastName(call.GetFuncname()) == recognizeFunction {
			return call
		}
	}
	return nil
}

// parseWithClauses is pg.Parse for a text that may have MATCH_RECOGNIZE clauses, which it returns by location.
func parseWithClauses(sql string) (*pg.ParseResult, map[int32]*Recognize, error) {
	p := &clauseParser{out: rewritten{source: sql}}
	if containsFold(sql, "match_recognize") {
		p.tokens = scanLexemes(sql)
	}
	clauses, done := map[int32]*Recognize{}, 0
	for p.at < len(p.tokens) {
		if !p.atClause() {
			p.at++
			continue
		}
		p.out.keep(done, p.peek().from)
		p.parseClause()
		if p.err != nil {
			return nil, nil, p.err
		}
		clauses[p.clause.Location], done = p.clause, p.tokens[p.at-1].to
	}
	if len(clauses) == 0 {
		tree, err := pg.Parse(sql)
		if err != nil {
			return nil, nil, withDialectHint(sql, syntaxError(err))
		}
		return tree, nil, nil
	}
	p.out.keep(done, len(sql))
	tree, err := p.out.parse()
	if err == nil {
		err = attachClauses(tree, clauses, sql)
	}
	return tree, clauses, err
}

// attachClauses gives each clause its parts of the tree.
func attachClauses(tree *pg.ParseResult, clauses map[int32]*Recognize, sql string) error {
	var joins []*pg.JoinExpr
	Walk(tree.ProtoReflect(), func(m protoreflect.Message) {
		if j, ok := m.Interface().(*pg.JoinExpr); ok && recognizeCall(j) != nil && clauses[recognizeCall(j).Location] != nil {
			joins = append(joins, j)
		}
	})
	for _, j := range slices.Backward(joins) {
		call, function := recognizeCall(j), j.Rarg.GetRangeFunction()
		c := clauses[call.Location]
		// In "a CROSS JOIN b MATCH_RECOGNIZE (...)" the clause belongs to b, but the parser has joined a and b first.
		if left := j.Larg.GetJoinExpr(); isBareJoin(left) && !c.encloses(left) {
			inner := &pg.JoinExpr{Jointype: j.Jointype, Larg: left.Rarg, Rarg: j.Rarg}
			j.Jointype, j.IsNatural, j.Larg, j.Rarg = left.Jointype, left.IsNatural, left.Larg, &pg.Node{Node: &pg.Node_JoinExpr{JoinExpr: inner}}
			j = inner
		}
		if function.Ordinality || function.Coldeflist != nil || j.Alias != nil {
			return errs.SQL(codes.Syntax, "MATCH_RECOGNIZE can only be followed by an alias and column names").At(characterPosition(sql, int(c.Location)))
		}
		c.Input, c.Alias, c.OrderBy = j.Larg, function.Alias, call.AggOrder
		for i, set := range c.arguments {
			set(call.Args[i+1]) // Args[0] is the placeholder 0.
		}
	}
	return nil
}

// isBareJoin reports whether j, which may be nil, has no alias, ON or USING, and is not a rewritten MATCH_RECOGNIZE clause.
func isBareJoin(j *pg.JoinExpr) bool {
	if j == nil || j.Alias != nil || recognizeCall(j) != nil {
		return false
	}
	return j.Quals == nil && j.UsingClause == nil
}

// encloses reports whether the parentheses before the clause hold a whole join, which is then the clause's input.
func (c *Recognize) encloses(j *pg.JoinExpr) bool {
	return c.inputStart >= 0 && c.inputStart <= firstLocation(j.Larg)
}

// firstLocation returns the least location in a tree.
func firstLocation(n *pg.Node) int {
	first := int32(-1)
	Walk(n.ProtoReflect(), func(m protoreflect.Message) {
		if located, ok := m.Interface().(interface{ GetLocation() int32 }); ok {
			first = leftmost(first, located.GetLocation())
		}
	})
	return int(first)
}

// clauseParser reads MATCH_RECOGNIZE clauses and writes their rewritten form. After an error it stays at the end of the input.
type clauseParser struct {
	tokens []lexeme
	at     int
	out    rewritten
	clause *Recognize
	err    error
}

func (p *clauseParser) peek() lexeme { return p.tokens[p.at] }

// sees reports whether the next tokens are the given words or symbols.
func (p *clauseParser) sees(words ...string) bool { return p.seesAt(p.at, words...) }

func (p *clauseParser) seesAt(at int, words ...string) bool {
	return at+len(words) <= len(p.tokens) && slices.EqualFunc(p.tokens[at:at+len(words)], words, func(t lexeme, w string) bool { return t.text == w })
}

func (p *clauseParser) accept(words ...string) bool {
	found := p.sees(words...)
	if found {
		p.at += len(words)
	}
	return found
}

func (p *clauseParser) expect(words ...string) {
	for _, w := range words {
		if !p.accept(w) {
			p.unexpected()
		}
	}
}

func (p *clauseParser) unexpected() { p.fail(syntaxErrorAt(p.out.source, p.peek())) }

func (p *clauseParser) refuse(what string) {
	p.fail(errs.SQL(codes.FeatureNotSupported, "%s is not supported", what).At(characterPosition(p.out.source, p.peek().from)))
}

func (p *clauseParser) fail(err error) {
	p.at = len(p.tokens) - 1
	if p.err == nil {
		p.err = err
	}
}

// atClause reports whether a clause begins at the next token. MATCH_RECOGNIZE is not reserved: a table or an alias may have that name, and
// be followed by a list of columns.
func (p *clauseParser) atClause() bool {
	if !p.sees("match_recognize", "(") {
		return false
	}
	if !p.seesAt(p.at+2, "measures") {
		return p.seesAt(p.at+2, "partition", "by") || p.startsSubclause(p.at+2)
	}
	end := p.skipUntil(p.at+2, func(at int) bool { return p.seesAt(at, "as") || p.seesAt(at, ",") })
	return p.seesAt(end, "as") && !p.seesAt(end+1, "(") && !p.seesAt(end+1, "identity") // not a generated column
}

func (p *clauseParser) startsSubclause(at int) bool {
	return p.seesAt(at, "order", "by") ||
		p.seesAt(at, "one", "row") ||
		p.seesAt(at, "all", "rows") ||
		p.seesAt(at, "after", "match") ||
		p.seesAt(at, "pattern", "(")
}

// skipUntil returns the first token outside brackets for which stop is true, or that closes a bracket opened before from.
func (p *clauseParser) skipUntil(from int, stop func(at int) bool) int {
	at := from
	for depth := 0; at < len(p.tokens)-1 && !p.seesAt(at, ";"); at++ {
		switch text := p.tokens[at].text; {
		case depth == 0 && (text == ")" || text == "]" || stop(at)):
			return at
		case text == "(" || text == "[":
			depth++
		case text == ")" || text == "]":
			depth--
		}
	}
	return at
}

func (p *clauseParser) parseClause() {
	keyword := p.peek()
	c := &Recognize{Location: int32(keyword.from), Final: map[int32]bool{}, inputStart: p.openingBefore()}
	p.clause = c
	p.expect("match_recognize", "(")
	p.out.add(` CROSS JOIN "`+recognizeFunction+`"(0 `, keyword)
	for more := p.accept("partition", "by"); more; more = p.accept(",") {
		p.parseArgument(p.endOfKey(), func(n *pg.Node) { c.PartitionBy = append(c.PartitionBy, n) })
	}
	if !p.sees("order", "by") {
		p.refuse("MATCH_RECOGNIZE without ORDER BY")
		return
	}
	// ORDER BY is only skipped here. It must come last in the rewritten call, so it is copied at the end of this function.
	order := p.at
	for more := p.accept("order", "by"); more; more = p.accept(",") {
		p.at = p.endOfKey()
	}
	afterOrder := p.at
	for more := p.accept("measures"); more; more = p.accept(",") {
		i := len(c.Measures)
		p.parseArgument(p.endOfExpression("as"), func(n *pg.Node) { c.Measures[i].Expr = n })
		p.expect("as")
		c.Measures = append(c.Measures, Definition{Name: p.parseName()})
	}
	p.parseRowsPerMatch()
	p.parseSkip()
	if p.sees("initial") || p.sees("seek") {
		p.refuse("INITIAL or SEEK in MATCH_RECOGNIZE")
	}
	p.expect("pattern", "(")
	c.Pattern = p.parseAlternation()
	p.expect(")")
	if p.accept("within") {
		p.parseArgument(p.endOfExpression("subset", "define"), func(n *pg.Node) { c.Within = n })
	}
	p.parseSubsets()
	for more := p.accept("define"); more; more = p.accept(",") {
		i := len(c.Define)
		c.Define = append(c.Define, Definition{Name: p.parseName()})
		p.expect("as")
		p.parseArgument(p.endOfExpression(), func(n *pg.Node) { c.Define[i].Expr = n })
	}
	p.expect(")")
	p.out.keep(p.tokens[order].from, p.tokens[afterOrder].from)
	p.out.add(")", p.tokens[afterOrder])
}

// openingBefore returns the location of the parenthesis that the previous token closes, or -1.
func (p *clauseParser) openingBefore() int {
	for at, depth := p.at-1, 0; at >= 0 && p.seesAt(p.at-1, ")"); at-- {
		if p.seesAt(at, ")") {
			depth++
		} else if p.seesAt(at, "(") {
			depth--
			if depth == 0 {
				return p.tokens[at].from
			}
		}
	}
	return -1
}

// endOfKey finds the end of an item of PARTITION BY or ORDER BY, which may be a column named "measures".
func (p *clauseParser) endOfKey() int {
	return p.skipUntil(p.at, func(at int) bool {
		if p.seesAt(at, ",") || p.startsSubclause(at) {
			return true
		}
		// The word "measures" names a column if it begins the item or follows a dot.
		return at > p.at && p.seesAt(at, "measures") && !p.seesAt(at-1, ".")
	})
}

func (p *clauseParser) endOfExpression(words ...string) int {
	return p.skipUntil(p.at, func(at int) bool {
		return p.seesAt(at, ",") || slices.Contains(words, p.tokens[at].text) && !p.seesAt(at-1, ".")
	})
}

// parseArgument makes the tokens up to end an argument of the rewritten call, without the words RUNNING and FINAL.
func (p *clauseParser) parseArgument(end int, set func(*pg.Node)) {
	p.clause.arguments = append(p.clause.arguments, set)
	p.out.add(", (", p.peek())
	done := p.peek().from
	for ; p.at < end; p.at++ {
		if p.atClause() {
			p.refuse("a subquery in MATCH_RECOGNIZE")
			return
		}
		t, next := p.peek(), p.tokens[p.at+1]
		mayBeKeyword := t.text == "running" || t.text == "final"
		precedesCall := mayBeKeyword && next.unreserved && p.seesAt(p.at+2, "(")
		if precedesCall && !p.seesAt(p.at-1, ".") { // After a dot the word is a name.
			p.out.keep(done, t.from)
			p.clause.Final[int32(next.from)], done = t.text == "final", t.to
		}
	}
	p.out.keep(done, p.peek().from)
	p.out.add(")", p.peek())
}

func (p *clauseParser) parseName() Name {
	t := p.peek()
	if !t.name {
		p.unexpected()
		return Name{}
	}
	p.at++
	name := Name{Text: t.identifier(), Label: t.identifier(), Location: int32(t.from)}
	if !t.quoted() {
		name.Label = mapLetters(name.Text, 'a', 'A')
	}
	return name
}

func (p *clauseParser) parseRowsPerMatch() {
	switch c := p.clause; {
	case p.accept("one"):
		p.expect("row", "per", "match")
	case p.accept("all"):
		p.expect("rows", "per", "match")
		c.AllRows, c.OmitEmpty, c.WithUnmatched = true, p.sees("omit"), p.sees("with")
		if p.accept("show") || p.accept("omit") {
			p.expect("empty", "matches")
		} else if p.accept("with") {
			p.expect("unmatched", "rows")
		}
	}
}

func (p *clauseParser) parseSkip() {
	if !p.accept("after") {
		return
	}
	p.expect("match", "skip")
	if p.accept("past") {
		p.expect("last", "row")
		return
	}
	c := p.clause
	p.expect("to")
	if c.SkipToNext = p.accept("next", "row"); c.SkipToNext {
		return
	}
	if !p.seesAt(p.at+1, "pattern", "(") { // a variable may be named FIRST or LAST
		if c.SkipToFirst = p.accept("first"); !c.SkipToFirst {
			p.accept("last")
		}
	}
	c.SkipTo = new(p.parseName())
}

func (p *clauseParser) parseSubsets() {
	for more := p.accept("subset"); more; more = p.accept(",") {
		s := Subset{Name: p.parseName()}
		p.expect("=", "(")
		for more := true; more; more = p.accept(",") {
			s.Members = append(s.Members, p.parseName())
		}
		p.expect(")")
		p.clause.Subsets = append(p.clause.Subsets, s)
	}
}
