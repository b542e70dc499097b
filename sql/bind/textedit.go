package bind

import (
	"cmp"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
)

// textEdits replaces parts of a SQL text, and keeps the rest as its author wrote it.
type textEdits struct {
	src    string
	tokens []*pg.ScanToken // without comments
	edits  []edit
}

type edit struct {
	from, to int32
	text     string
}

func newTextEdits(src string) (*textEdits, error) {
	scan, err := pg.Scan(src)
	if err != nil {
		return nil, errs.SQL(codes.Syntax, "%v", err)
	}
	comment := func(k *pg.ScanToken) bool { return k.Token == pg.Token_SQL_COMMENT || k.Token == pg.Token_C_COMMENT }
	return &textEdits{src: src, tokens: slices.DeleteFunc(scan.Tokens, comment)}, nil
}

// index returns the number of the token that starts at a location.
func (t *textEdits) index(at int32) (int, bool) {
	return slices.BinarySearchFunc(t.tokens, at, func(k *pg.ScanToken, at int32) int { return cmp.Compare(k.Start, at) })
}

// dotted returns the first and the last token of the dotted name that starts at a location, or nil.
func (t *textEdits) dotted(at int32) (first, last *pg.ScanToken) {
	i, ok := t.index(at)
	if !ok {
		return nil, nil
	}
	first = t.tokens[i]
	for i+2 < len(t.tokens) && t.tokens[i+1].Token == pg.Token_ASCII_46 {
		i += 2
	}
	return first, t.tokens[i]
}

// closing returns the parenthesis that closes the first one at or after a location, or nil.
func (t *textEdits) closing(at int32) *pg.ScanToken {
	i, _ := t.index(at)
	depth := 0
	for _, k := range t.tokens[i:] {
		switch k.Token {
		case pg.Token_ASCII_40:
			depth++
		case pg.Token_ASCII_41:
			depth--
			if depth == 0 {
				return k
			}
		}
	}
	return nil
}

func (t *textEdits) replace(from, to int32, text string) {
	if e := (edit{from, to, text}); !slices.Contains(t.edits, e) {
		t.edits = append(t.edits, e)
	}
}

// name replaces the dotted name at a location.
func (t *textEdits) name(at int32, text string) {
	if first, last := t.dotted(at); first != nil {
		t.replace(first.Start, last.End, text)
	}
}

// literal gives the string constant at a location another value.
func (t *textEdits) literal(at int32, value string) {
	if k, _ := t.dotted(at); k != nil && (k.Token == pg.Token_SCONST || k.Token == pg.Token_USCONST) {
		t.replace(k.Start, k.End, "'"+strings.ReplaceAll(value, "'", "''")+"'")
	}
}

// text returns the edited text between two locations. Of edits that overlap, the first applies.
func (t *textEdits) text(from, to int) string {
	slices.SortStableFunc(t.edits, func(a, b edit) int { return cmp.Compare(a.from, b.from) })
	var b strings.Builder
	for _, e := range t.edits {
		if int(e.from) >= from && int(e.to) <= to {
			b.WriteString(t.src[from:e.from])
			b.WriteString(e.text)
			from = int(e.to)
		}
	}
	b.WriteString(t.src[from:to])
	return b.String()
}

// edited returns a bound text after some edits.
func (b *Bound) edited(change func(*textEdits)) (string, error) {
	t, err := newTextEdits(b.a.st.Source)
	if err != nil {
		return "", err
	}
	change(t)
	return t.text(len(t.src)-len(*b.text.SQL), len(t.src)), nil
}
