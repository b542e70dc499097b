package parse

import (
	"errors"
	"sort"
	"strings"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
)

// rewritten is a text for PostgreSQL's parser that is assembled from parts of the user's text and from added words. It maps its own
// offsets back, so that locations in the tree and positions in errors refer to what the user wrote.
type rewritten struct {
	source string
	text   strings.Builder
	pieces []piece
}

// piece is a part of a rewritten text. An added piece stands for the token source[from:to].
type piece struct {
	offset   int
	from, to int
	added    bool
}

// keep appends a part of the source.
func (r *rewritten) keep(from, to int) {
	r.pieces = append(r.pieces, piece{offset: r.text.Len(), from: from, to: to})
	r.text.WriteString(r.source[from:to])
}

// add appends text that the source lacks. Errors in the text are reported at a token of the source.
func (r *rewritten) add(text string, at lexeme) {
	r.pieces = append(r.pieces, piece{offset: r.text.Len(), from: at.from, to: at.to, added: true})
	r.text.WriteString(text)
}

func (r *rewritten) pieceAt(offset int) piece {
	return r.pieces[sort.Search(len(r.pieces), func(i int) bool { return r.pieces[i].offset > offset })-1]
}

// sourceOffset translates an offset in the rewritten text.
func (r *rewritten) sourceOffset(offset int32) int32 {
	p := r.pieceAt(int(offset))
	if p.added {
		return int32(p.from)
	}
	return int32(p.from-p.offset) + offset
}

// parse parses the rewritten text, and returns a tree or an error that refers to the source.
func (r *rewritten) parse() (*pg.ParseResult, error) {
	tree, err := pg.Parse(r.text.String())
	if err != nil {
		return nil, r.relocateError(syntaxError(err))
	}
	for _, raw := range tree.Stmts {
		end := r.sourceOffset(raw.StmtLocation + raw.StmtLen)
		raw.StmtLocation = r.sourceOffset(raw.StmtLocation)
		if raw.StmtLen > 0 {
			raw.StmtLen = end - raw.StmtLocation
		}
		Walk(raw.Stmt.ProtoReflect(), func(m protoreflect.Message) {
			if f := m.Descriptor().Fields().ByName("location"); f != nil && f.Kind() == protoreflect.Int32Kind && m.Get(f).Int() > 0 {
				m.Set(f, protoreflect.ValueOfInt32(r.sourceOffset(int32(m.Get(f).Int()))))
			}
		})
	}
	return tree, nil
}

func (r *rewritten) relocateError(err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.Position == 0 {
		return err
	}
	offset := 0
	for text, n := r.text.String(), 1; n < e.Position && offset < len(text); n++ {
		_, size := utf8.DecodeRuneInString(text[offset:])
		offset += size
	}
	if p := r.pieceAt(offset); p.added {
		return syntaxErrorAt(r.source, lexeme{from: p.from, to: p.to})
	}
	return e.At(characterPosition(r.source, int(r.sourceOffset(int32(offset)))))
}

func characterPosition(text string, offset int) int { return utf8.RuneCountInString(text[:offset]) + 1 }

// syntaxErrorAt words an unexpected token as PostgreSQL does.
func syntaxErrorAt(source string, t lexeme) *errs.Error {
	if t.from == len(source) {
		return errs.SQL(codes.Syntax, "syntax error at end of input").At(characterPosition(source, t.from))
	}
	return errs.SQL(codes.Syntax, "syntax error at or near \"%s\"", source[t.from:t.to]).At(characterPosition(source, t.from))
}

// lexeme is a token of PostgreSQL's scanner.
type lexeme struct {
	from, to int
	// text is in lower case if the token is an unquoted word.
	text string
	// name says that the token is a word or a quoted identifier, and unreserved that it can name a function.
	name, unreserved bool
}

// scanLexemes returns the tokens of a text without its comments, and then an empty token. Each character of an operator is a token of its own,
// because "+?|" is three symbols in a row pattern. It returns nil if the text has a lexical error.
func scanLexemes(sql string) (list []lexeme) {
	scan, err := pg.Scan(sql)
	if err != nil {
		return nil
	}
	for _, t := range scan.Tokens {
		l := lexeme{from: int(t.Start), to: int(max(t.Start, t.End))}
		l.text = sql[l.from:l.to]
		switch {
		case t.Token == pg.Token_SQL_COMMENT || t.Token == pg.Token_C_COMMENT:
			continue
		case t.Token == pg.Token_Op:
			for i := l.from; i < l.to; i++ {
				list = append(list, lexeme{from: i, to: i + 1, text: sql[i : i+1]})
			}
			continue
		case t.Token == pg.Token_IDENT || t.KeywordKind != pg.KeywordKind_NO_KEYWORD:
			l.name, l.unreserved = true, t.KeywordKind <= pg.KeywordKind_UNRESERVED_KEYWORD
			if !l.quoted() {
				l.text = mapLetters(l.text, 'A', 'a')
			}
		}
		list = append(list, l)
	}
	return append(list, lexeme{from: len(sql), to: len(sql)})
}

func (l lexeme) quoted() bool { return strings.HasPrefix(l.text, `"`) }

// maxIdentifierBytes is the length to which PostgreSQL's parser cuts a name.
const maxIdentifierBytes = 63

// identifier returns the name that a word or a quoted identifier stands for.
func (l lexeme) identifier() string {
	name := l.text
	if l.quoted() {
		name = strings.ReplaceAll(name[1:len(name)-1], `""`, `"`)
	}
	return strings.ToValidUTF8(name[:min(len(name), maxIdentifierBytes)], "")
}

// mapLetters changes the case of ASCII letters, which are the only letters that PostgreSQL folds in UTF-8.
func mapLetters(s string, from, to rune) string {
	return strings.Map(func(c rune) rune {
		if c >= from && c < from+26 {
			return c - from + to
		}
		return c
	}, s)
}
