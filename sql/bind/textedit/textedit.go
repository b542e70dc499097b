package textedit

import (
	"cmp"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
)

// Editor replaces parts of a SQL text, and keeps the rest as its author wrote it.
type Editor struct {
	Source string
	Tokens []*pg.ScanToken // without comments
	Edits  []Edit
}

// Edit replaces the bytes between two locations.
type Edit struct {
	From, To int32
	Text     string
}

// New divides a text into tokens.
func New(src string) (*Editor, error) {
	scan, err := pg.Scan(src)
	if err != nil {
		return nil, errs.SQL(codes.Syntax, "%v", err)
	}
	comment := func(k *pg.ScanToken) bool { return k.Token == pg.Token_SQL_COMMENT || k.Token == pg.Token_C_COMMENT }
	return &Editor{Source: src, Tokens: slices.DeleteFunc(scan.Tokens, comment)}, nil
}

// Index returns the number of the token that starts at a location.
func (t *Editor) Index(at int32) (int, bool) {
	return slices.BinarySearchFunc(t.Tokens, at, func(k *pg.ScanToken, at int32) int { return cmp.Compare(k.Start, at) })
}

// Dotted returns the first and the last token of the dotted name that starts at a location, or nil.
func (t *Editor) Dotted(at int32) (first, last *pg.ScanToken) {
	i, ok := t.Index(at)
	if !ok {
		return nil, nil
	}
	first = t.Tokens[i]
	for i+2 < len(t.Tokens) && t.Tokens[i+1].Token == pg.Token_ASCII_46 { // a dot
		i += 2
	}
	return first, t.Tokens[i]
}

// Closing returns the parenthesis that closes the first one at or after a location, or nil.
func (t *Editor) Closing(at int32) *pg.ScanToken {
	i, _ := t.Index(at)
	depth := 0
	for _, k := range t.Tokens[i:] {
		switch k.Token {
		case pg.Token_ASCII_40: // (
			depth++
		case pg.Token_ASCII_41: // )
			depth--
			if depth == 0 {
				return k
			}
		}
	}
	return nil
}

// Replace adds an edit, unless the editor has it already.
func (t *Editor) Replace(from, to int32, text string) {
	if e := (Edit{from, to, text}); !slices.Contains(t.Edits, e) {
		t.Edits = append(t.Edits, e)
	}
}

// Name replaces the dotted name at a location.
func (t *Editor) Name(at int32, text string) {
	if first, last := t.Dotted(at); first != nil {
		t.Replace(first.Start, last.End, text)
	}
}

// Literal gives the string constant at a location another value.
func (t *Editor) Literal(at int32, value string) {
	if k, _ := t.Dotted(at); k != nil && (k.Token == pg.Token_SCONST || k.Token == pg.Token_USCONST) {
		t.Replace(k.Start, k.End, "'"+strings.ReplaceAll(value, "'", "''")+"'")
	}
}

// Apply returns the edited text between two locations. Of edits that overlap, the first applies.
func (t *Editor) Apply(from, to int) string {
	slices.SortStableFunc(t.Edits, func(a, b Edit) int { return cmp.Compare(a.From, b.From) })
	var b strings.Builder
	for _, e := range t.Edits {
		if int(e.From) >= from && int(e.To) <= to {
			b.WriteString(t.Source[from:e.From])
			b.WriteString(e.Text)
			from = int(e.To)
		}
	}
	b.WriteString(t.Source[from:to])
	return b.String()
}
