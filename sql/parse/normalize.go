package parse

import (
	"hash/fnv"
	"strconv"
	"strings"

	pg "github.com/pganalyze/pg_query_go/v6"
)

// maxNormalized bounds the text that Normalized parses again and returns.
const maxNormalized = 8 << 10

// QueryID is equal for statements that differ only in constants, parameters, comments, spaces and the case of unquoted words.
// It needs one scan of the text, so it is cheap enough for statements that are sent once.
func (s *Statement) QueryID() int64 {
	sql, h := s.Text(), fnv.New64a()
	buf := make([]byte, 0, 512)
	z, before := scanner{s: sql}, end
	for t := z.next(); t.kind != end; before, t = t.kind, z.next() {
		switch piece := sql[t.start:t.end]; {
		case t.kind == text || t.kind == number:
			buf = append(buf, '?')
		case piece == "-" && expectsOperand(before) && isDigit(z.at(z.pos)):
			continue // the sign belongs to the constant
		case t.kind == word:
			buf = append(buf, strings.ToLower(piece)...)
		default:
			buf = append(buf, piece...)
		}
		buf = append(buf, ' ')
		if len(buf) > 400 { // Flushing early keeps the buffer within its capacity for all but long tokens.
			h.Write(buf)
			buf = buf[:0]
		}
	}
	h.Write(buf)
	return int64(h.Sum64())
}

// Normalized is the statement's text with $n in place of constants. No string literal remains, also where the parser library leaves
// them, as in the options of a definition. A long text is cut.
func (s *Statement) Normalized() string {
	sql, parsed := s.Text(), false
	if len(sql) <= maxNormalized {
		if normal, err := pg.Normalize(sql); err == nil {
			sql, parsed = normal, true
		}
	}
	last := 0 // The highest $n in the text. The remaining constants are numbered after it.
	for z := (scanner{s: sql}); z.pos < min(len(sql), maxNormalized); {
		if t := z.next(); t.kind == number && sql[t.start] == '$' {
			n, _ := strconv.Atoi(sql[t.start+1 : t.end])
			last = max(last, n)
		}
	}
	var b strings.Builder
	z, done := scanner{s: sql}, 0
	for t := z.next(); t.kind != end && b.Len() <= maxNormalized; t = z.next() {
		piece := sql[t.start:t.end]
		if t.kind == text || t.kind == number && !parsed && piece[0] != '$' {
			last++
			piece = "$" + strconv.Itoa(last)
		}
		b.WriteString(sql[done:t.start])
		b.WriteString(piece)
		done = t.end
	}
	if b.Len() > maxNormalized {
		return strings.ToValidUTF8(b.String()[:maxNormalized], "") + "…"
	}
	return b.String()
}
