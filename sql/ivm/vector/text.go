package vector

import (
	"strings"
	"unicode/utf8"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// compileText returns a specialized loop for three text functions, and nil for any other call. They are length, split_part with a constant
// separator of one byte, and replace with constants that do not lengthen the text.
//
// Each of these sets p.fast to false, although it is fast. That flag is part of the hash of stored plans, and must keep the value that it had
// in earlier releases (see Program.Fast).
func (p *Program) compileText(e *expr.Call) (node, error) {
	// The overloads for other types, such as length(bpchar) and length(bytea), count differently.
	if e.Func.Args[0] != row.Text || formOf(e.Args[0].Type()) != texts {
		return nil, nil
	}
	switch e.Func.Name {
	case "length", "char_length":
		p.fast = false
		return p.unary(e, e.Args[0], ints, func(out, a *vec, skip func(int) bool, n int) int {
			for i := range n {
				if !skip(i) {
					out.ints[i] = characters(a.texts[i&a.mask])
				}
			}
			return -1
		})
	case "split_part":
		separator, _ := constantText(e.Args[1])
		if field, ok := e.Args[2].(*expr.Const); ok && len(separator) == 1 && !field.Value.IsNull() && field.Value.Int() > 0 {
			p.fast = false
			return p.unary(e, e.Args[0], texts, func(out, a *vec, skip func(int) bool, n int) int {
				for i := range n {
					if !skip(i) {
						out.texts[i] = nthField(a.texts[i&a.mask], separator[0], field.Value.Int())
					}
				}
				return -1
			})
		}
	case "replace":
		from, ok1 := constantText(e.Args[1])
		to, ok2 := constantText(e.Args[2])
		if ok1 && ok2 && from != "" && len(to) <= len(from) {
			return p.compileReplace(e, from, to)
		}
	}
	return nil, nil
}

// nthField splits s at the separator and returns field number n, counted from 1, or "" if s has fewer fields.
func nthField(s string, separator byte, n int64) string {
	for ; ; n-- {
		switch end := strings.IndexByte(s, separator); {
		case end < 0 && n > 1:
			return ""
		case end < 0:
			return s
		case n == 1:
			return s[:end]
		default:
			s = s[end+1:]
		}
	}
}

func constantText(e expr.Expr) (string, bool) {
	if c, ok := e.(*expr.Const); ok && !c.Value.IsNull() {
		return c.Value.Str(), true
	}
	return "", false
}

// characters counts the characters of s. It skips over leading ASCII eight bytes at a time.
func characters(s string) int64 {
	rest := s
	for len(rest) >= 8 && rest[0]|rest[1]|rest[2]|rest[3]|rest[4]|rest[5]|rest[6]|rest[7] < utf8.RuneSelf {
		rest = rest[8:]
	}
	return int64(len(s) - len(rest) + utf8.RuneCountInString(rest))
}

// replacedChunk is the usual size of the buffers into which the SQL function replace writes its results. Many results share one buffer, which
// saves an allocation for each row.
const replacedChunk = 64 << 10

// compileReplace compiles a call of replace with constant arguments. The text to must not be longer than from, so each result fits into as
// many bytes as its input has.
func (p *Program) compileReplace(e *expr.Call, from, to string) (node, error) {
	call, err := p.bind(e)
	if err != nil {
		return nil, err
	}
	return func(b *batch, active []bool) (*vec, error) {
		args, out, err := call.arguments(b, active)
		if err != nil {
			return nil, err
		}
		var chunk strings.Builder
		in := args[0]
		for i := range b.n {
			if active != nil && !active[i] || out.isNull(i) {
				continue
			}
			s := in.texts[i&in.mask]
			at := strings.Index(s, from)
			out.texts[i] = s
			if at < 0 {
				continue
			}
			// A new buffer holds at least this result. It is no larger than the remaining rows would need if they were as long as this one.
			if chunk.Cap()-chunk.Len() < len(s) {
				size := max(len(s), min(replacedChunk, len(s)*(b.n-i)))
				if err := b.meter.Take(size); err != nil {
					return nil, err
				}
				chunk.Reset()
				chunk.Grow(size)
			}
			start := chunk.Len()
			for ; at >= 0; at = strings.Index(s, from) {
				chunk.WriteString(s[:at])
				chunk.WriteString(to)
				s = s[at+len(from):]
			}
			chunk.WriteString(s)
			out.texts[i] = chunk.String()[start:]
		}
		return out, nil
	}, nil
}
