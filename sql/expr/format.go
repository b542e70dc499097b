package expr

import (
	"math"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// formatText is format(): %s %I %L %% with positions and widths.
func formatText(types []row.Type, _ row.Type) evalFunc {
	return func(ctx *Ctx, args []row.Value) (row.Value, error) {
		if args[0].IsNull() {
			return row.Null, nil
		}
		f := args[0].Str()
		out := longText{ctx: ctx}
		next := 1
		for i := 0; i < len(f); i++ {
			if f[i] != '%' {
				out.WriteString(f[i : i+1])
				continue
			}
			i++
			if i >= len(f) {
				return row.Null, errs.SQL(codes.InvalidParameterValue, "unterminated format() type specifier").WithHint("For a single \"%%\" use \"%%%%\".")
			}
			if f[i] == '%' {
				out.WriteString("%")
				continue
			}
			spec, end, err := parseFormat(f, i)
			if err != nil {
				return row.Null, err
			}
			i = end
			if spec.starWidth {
				at := next
				if spec.starPosition > 0 {
					at = spec.starPosition
				}
				next = at + 1
				if at >= len(args) {
					return row.Null, errs.SQL(codes.InvalidParameterValue, "too few arguments for format()")
				}
				if spec.width, err = formatWidth(ctx, typeAt(types, at), args[at]); err != nil {
					return row.Null, err
				}
				if spec.width < 0 {
					spec.left, spec.width = true, -spec.width
				}
			}
			if spec.position > 0 {
				next = spec.position
			}
			if next >= len(args) {
				return row.Null, errs.SQL(codes.InvalidParameterValue, "too few arguments for format()")
			}
			s, err := formatArgument(ctx, typeAt(types, next), args[next], spec.verb)
			if err != nil {
				return row.Null, err
			}
			next++
			fill := spec.width - int(runes(s))
			if !spec.left {
				out.fill(" ", fill)
			}
			out.WriteString(s)
			if spec.left {
				out.fill(" ", fill)
			}
		}
		return out.value()
	}
}

// formatWidth reads a width of any type by its text.
func formatWidth(ctx *Ctx, t row.Type, v row.Value) (int, error) {
	if v.IsNull() {
		return 0, nil
	}
	s, err := wireText(ctx, t, v)
	if err == nil {
		v, err = row.ParseText(row.T(row.Int4), s)
	}
	if err == nil && v.Int() == math.MinInt32 {
		err = errFormatNumber
	}
	return int(v.Int()), err
}

var (
	errFormatNumber = errs.SQL(codes.NumericValueOutOfRange, "number is out of range")
	errFormatZero   = errs.SQL(codes.InvalidParameterValue, "format specifies argument 0, but arguments are numbered from 1")
)

type formatSpec struct {
	position, width, starPosition int
	left, starWidth               bool
	verb                          byte
}

// parseFormat reads a specifier after its %; end is the index of its verb.
func parseFormat(f string, i int) (s formatSpec, end int, err error) {
	number := func() int {
		n := 0
		for i < len(f) && f[i] >= '0' && f[i] <= '9' {
			if n = n*10 + int(f[i]-'0'); n > math.MaxInt32 {
				n, err = 1, errFormatNumber
			}
			i++
		}
		return n
	}
	start := i
	if n := number(); i < len(f) && f[i] == '$' && i > start {
		s.position = n
		if n == 0 {
			return s, 0, errFormatZero
		}
		i++
	} else {
		i = start
	}
	for i < len(f) && f[i] == '-' {
		s.left = true
		i++
	}
	if i < len(f) && f[i] == '*' {
		s.starWidth = true
		i++
		mark := i
		if n := number(); i < len(f) && f[i] == '$' {
			s.starPosition = n
			if n == 0 {
				return s, 0, errFormatZero
			}
			i++
		} else {
			i = mark
		}
	} else {
		s.width = number()
	}
	if err != nil {
		return s, 0, err
	}
	if i >= len(f) {
		return s, 0, errs.SQL(codes.InvalidParameterValue, "unterminated format() type specifier").WithHint("For a single \"%%\" use \"%%%%\".")
	}
	s.verb = f[i]
	if s.verb != 's' && s.verb != 'I' && s.verb != 'L' {
		return s, 0, errs.SQL(codes.InvalidParameterValue, "unrecognized format() type specifier \"%c\"", s.verb).WithHint("For a single \"%%\" use \"%%%%\".")
	}
	return s, i, nil
}

func formatArgument(ctx *Ctx, t row.Type, v row.Value, verb byte) (string, error) {
	if v.IsNull() {
		switch verb {
		case 'I':
			return "", errs.SQL(codes.NullValueNotAllowed, "null values cannot be formatted as an SQL identifier")
		case 'L':
			return "NULL", nil
		}
		return "", nil
	}
	s, err := wireText(ctx, t, v)
	switch verb {
	case 'I':
		s = QuoteIdent(s)
	case 'L':
		s = quoteLiteral(s)
	}
	return s, err
}
