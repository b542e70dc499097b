package plpgsql

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/parse"
)

// maxNameBytes is the length at which PostgreSQL truncates identifiers.
const maxNameBytes = 63

// token is a token of the body. word is its text in lower case, and "" at the end.
type token struct {
	word             string
	start, end, line int32
}

// reader passes over the tokens of a body. Its methods panic with a failure, which Parse recovers.
type reader struct {
	text   string
	tokens []token
	at     int
}

type failure struct{ error }

func newReader(text string) reader {
	r, line, counted := reader{text: text}, int32(1), 0
	for start, end := range parse.Tokens(text) {
		line, counted = line+int32(strings.Count(text[counted:start], "\n")), start
		if w := text[start:end]; w == "=-" || w == "=+" { // In x=-1 these are two tokens, an assignment and a sign.
			r.tokens = append(r.tokens, token{"=", int32(start), int32(start + 1), line})
			start++
		}
		r.tokens = append(r.tokens, token{strings.Map(lowerASCII, text[start:end]), int32(start), int32(end), line})
	}
	r.tokens = append(r.tokens, token{"", int32(len(text)), int32(len(text)), line})
	return r
}

func lowerASCII(c rune) rune {
	if c >= 'A' && c <= 'Z' {
		return c | 0x20
	}
	return c
}

func (r *reader) token(ahead int) token { return r.tokens[min(r.at+ahead, len(r.tokens)-1)] }
func (r *reader) line() int             { return int(r.token(0).line) }

// sees reports whether the next token is one of some words.
func (r *reader) sees(words ...string) bool { return slices.Contains(words, r.token(0).word) }

// next passes a token and returns its word.
func (r *reader) next() string {
	if r.sees("") {
		r.unexpected()
	}
	r.at++
	return r.token(-1).word
}

// take passes a sequence of words if it comes next.
func (r *reader) take(words ...string) bool {
	for i, w := range words {
		if r.token(i).word != w {
			return false
		}
	}
	r.at += len(words)
	return true
}

func (r *reader) expect(words ...string) {
	for _, w := range words {
		if !r.take(w) {
			r.unexpected()
		}
	}
}

func (r *reader) expectAssignment() {
	if !r.take("=") {
		r.expect(":=")
	}
}

func (r *reader) fail(state codes.Code, format string, args ...any) {
	panic(failure{errs.SQL(state, format, args...)})
}

func (r *reader) unexpected() {
	if r.sees("") {
		r.fail(codes.Syntax, "syntax error at end of input")
	}
	r.fail(codes.Syntax, "syntax error at or near \"%.100s\"", r.source(r.at, r.at+1))
}

// source returns the text of the tokens in [from, to).
func (r *reader) source(from, to int) string {
	if from >= to {
		return ""
	}
	return r.text[r.tokens[from].start:r.tokens[to-1].end]
}

func (r *reader) seesString() bool {
	w := r.token(0).word
	isDollarQuoted := len(w) > 1 && w[0] == '$' && w[len(w)-1] == '$'
	return isDollarQuoted || strings.HasSuffix(w, "'")
}

func (r *reader) seesName() bool {
	w := r.token(0).word
	if w == "" || r.seesString() {
		return false
	}
	first := w[0]
	if first == '"' || first == '$' { // a quoted name, or a parameter such as $1
		return len(w) > 1
	}
	return first >= 'a' && first <= 'z' || first == '_' || first >= 0x80
}

// name reads an identifier, or a parameter such as $1.
func (r *reader) name() string {
	if !r.seesName() {
		r.unexpected()
	}
	name := r.next()
	if name[0] == '"' {
		name = r.source(r.at-1, r.at)
		name = strings.ReplaceAll(name[1:len(name)-1], `""`, `"`)
	}
	return strings.ToValidUTF8(name[:min(len(name), maxNameBytes)], "")
}

func (r *reader) dottedName() []string {
	path := []string{r.name()}
	for r.take(".") {
		path = append(path, r.name())
	}
	return path
}

// literal reads a string constant.
func (r *reader) literal() string {
	if !r.seesString() {
		r.unexpected()
	}
	r.at++
	return r.tree(r.source(r.at-1, r.at)).GetAConst().GetSval().GetSval()
}

// until returns the text up to one of some words outside brackets and CASE. That word comes next afterwards.
func (r *reader) until(words ...string) string {
	from := r.at
	for depth, cases := 0, 0; depth > 0 || cases > 0 || !r.sees(words...); r.at++ {
		switch w := r.token(0).word; {
		case w == "(", w == "[":
			depth++
		case (w == ")" || w == "]") && depth > 0:
			depth--
		case w == "", w == ";", w == ")", w == "]":
			r.unexpected()
		case r.token(-1).word == ".", r.token(-1).word == "as": // Here case and end are names.
		case w == "case":
			cases++
		case w == "end" && cases > 0:
			cases--
		}
	}
	if from == r.at {
		r.unexpected()
	}
	return r.source(from, r.at)
}

// parseOne parses a SQL statement.
func (r *reader) parseOne(text string) *parse.Statement {
	list, err := parse.Parse(text)
	if err != nil {
		panic(failure{err})
	}
	if len(list) != 1 {
		r.unexpected()
	}
	return list[0]
}

// tree parses an expression.
func (r *reader) tree(text string) *pg.Node {
	targets := r.parseOne("SELECT " + text).Tree.GetSelectStmt().GetTargetList()
	if len(targets) != 1 || targets[0].GetResTarget().Name != "" {
		r.unexpected()
	}
	return targets[0].GetResTarget().Val
}
