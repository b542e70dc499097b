package row

import (
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// ParseText reads s as PostgreSQL's input function of t does, in UTC, and applies t's modifier as an assignment does.
func ParseText(t Type, s string) (Value, error) { return Format{}.ParseText(t, s) }

// ParseText reads s as PostgreSQL's input function of t does and applies t's modifier as an assignment does (varchar(n) too
// long is 22001; an explicit cast parses without a modifier and then calls ApplyTypmod). s is kept by text values.
//
// Errors are PostgreSQL's: 22P02 invalid syntax, 22003 out of range, 22007 and 22008 dates and times, 22021 broken UTF-8,
// 22001 too long. reg* types take only numbers without Objects.
func (f Format) ParseText(t Type, s string) (Value, error) {
	v, err := f.parse(t, s)
	if err != nil || t.Mod == 0 {
		return v, err
	}
	return ApplyTypmod(t, v, false)
}

// ParseInto is ParseText for bulk input: it writes the commonest values in place.
func (f *Format) ParseInto(v *Value, t Type, s string) (err error) {
	switch t.OID {
	case Int4, Int8:
		if n, ok := fewDigits(s); ok {
			v.kind, v.a, v.n, v.s, v.list = KindInt, 0, n, "", nil
			return nil
		}
	case Text, VarChar, BPChar:
		if n, bounded := t.Length(); (!bounded || len(s) <= int(n)) && plainASCII(s) {
			if bounded && t.OID == BPChar && len(s) < int(n) {
				s += strings.Repeat(" ", int(n)-len(s))
			}
			v.kind, v.a, v.n, v.s, v.list = KindText, 0, 0, s, nil
			return nil
		}
	case Float8:
		if n, ok := fewDigits(s); ok {
			v.kind, v.a, v.n, v.s, v.list = KindFloat, 0, int64(math.Float64bits(float64(n))), "", nil
			return nil
		}
		*v, err = parseFloat(s, 64, "double precision")
		return err
	case Date, Timestamp, TimestampTZ:
		if n, ok := f.ISONumber(t.OID, s); ok && t.Mod == 0 {
			v.kind, v.a, v.n, v.s, v.list = KindTimestamp, 0, n, "", nil
			if t.OID == Date {
				v.kind = KindDate
			}
			return nil
		}
	case Numeric:
		if n, scale, ok := shortDecimal(s); ok {
			v.kind, v.a, v.n, v.s, v.list = KindNumeric, scale, n, "", nil
			if !fitsNumeric(t, v) {
				*v, err = applyNumeric(t, *v)
			}
			return err
		}
	}
	*v, err = f.ParseText(t, s)
	return err
}

// fewDigits reads one to nine digits.
func fewDigits(s string) (n int64, ok bool) {
	for i := range len(s) {
		if !isDigit(s[i]) {
			return 0, false
		}
		n = 10*n + int64(s[i]-'0')
	}
	return n, s != "" && len(s) <= 9
}

// plainASCII reports whether s is ASCII without NUL.
func plainASCII(s string) bool {
	for ; len(s) >= 8; s = s[8:] {
		if w := firstWord(s); (w|(w-lowBits))&highBits != 0 {
			return false
		}
	}
	for i := range len(s) {
		if s[i]-1 >= 0x7f {
			return false
		}
	}
	return true
}

// NamesObjects reports whether the text of t's values goes through Format.Objects.
func (t Type) NamesObjects() bool { return t.Has(NamesObject) || t.Element().Has(NamesObject) }

func (f Format) parse(t Type, s string) (Value, error) {
	if d := Describe(t.OID); d != nil {
		return d.text.parse(f, t, s)
	}
	return noTextInput(f, t, s)
}

func checkUTF8(s string) error {
	if i := strings.IndexByte(s, 0); i >= 0 {
		return errs.SQL(codes.CharacterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\": 0x00")
	}
	if utf8.ValidString(s) {
		return nil
	}
	for i, r := range s {
		if r == utf8.RuneError && s[i:min(i+3, len(s))] != "\ufffd" {
			return errs.SQL(codes.CharacterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\": 0x%02x", s[i])
		}
	}
	return errs.SQL(codes.CharacterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\"")
}

// Clip cuts s to at most n bytes at a character's border.
func Clip(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

func parseBool(s string) (Value, error) {
	t := trimSpace(s)
	prefix := func(word string, least int) bool {
		return len(t) >= least && len(t) <= len(word) && equalFold(t, word[:len(t)])
	}
	switch {
	case prefix("true", 1), prefix("yes", 1), prefix("on", 2), t == "1":
		return NewBool(true), nil
	case prefix("false", 1), prefix("no", 1), prefix("off", 2), t == "0":
		return NewBool(false), nil
	}
	return Null, syntaxError("boolean", s)
}

func parseInt(s string, bits int, name string) (Value, error) {
	t := trimSpace(s)
	i, neg := 0, false
	if len(t) > 0 && (t[0] == '-' || t[0] == '+') {
		neg = t[0] == '-'
		i++
	}
	if i == len(t) {
		return Null, syntaxError(name, s)
	}
	var u uint64
	over := false
	for ; i < len(t); i++ {
		if !isDigit(t[i]) {
			return Null, syntaxError(name, s)
		}
		if u > math.MaxInt64/10+1 {
			over = true
			continue
		}
		u = u*10 + uint64(t[i]-'0')
	}
	most := uint64(1) << (bits - 1)
	if over || u > most || u == most && !neg {
		return Null, errs.SQL(codes.NumericValueOutOfRange, "value \"%s\" is out of range for type %s", s, name)
	}
	if neg {
		return NewInt(-int64(u)), nil
	}
	return NewInt(int64(u)), nil
}

func parseOID(s string) (Value, error) {
	t := trimSpace(s)
	n, err := strconv.ParseInt(t, 10, 64)
	if err != nil {
		if ne, ok := err.(*strconv.NumError); ok && ne.Err == strconv.ErrSyntax {
			return Null, syntaxError("oid", s)
		}
		n = math.MaxInt64
	}
	if n > math.MaxUint32 || n < math.MinInt32 {
		return Null, errs.SQL(codes.NumericValueOutOfRange, "value \"%s\" is out of range for type oid", s)
	}
	return NewInt(int64(uint32(n))), nil
}

func parseFloat(s string, bits int, name string) (Value, error) {
	t := trimSpace(s)
	switch {
	case t == "", strings.ContainsRune(t, '_'):
		return Null, syntaxError(name, s)
	case equalFold(t, "nan"), equalFold(t, "-nan"), equalFold(t, "+nan"): // C's printf writes a NaN with its sign.
		return NewFloat(math.NaN()), nil
	}
	x, err := strconv.ParseFloat(t, bits)
	if err != nil {
		if ne, ok := err.(*strconv.NumError); !ok || ne.Err != strconv.ErrRange {
			return Null, syntaxError(name, s)
		}
		return Null, errs.SQL(codes.NumericValueOutOfRange, "\"%s\" is out of range for type %s", t, name)
	}
	if x == 0 && !strings.ContainsAny(t, "xX") {
		mantissa, _, _ := strings.Cut(strings.ToLower(t), "e")
		if strings.ContainsAny(mantissa, "123456789") {
			return Null, errs.SQL(codes.NumericValueOutOfRange, "\"%s\" is out of range for type %s", t, name)
		}
	}
	return NewFloat(x), nil
}

func isOctal(c, most byte) bool { return c >= '0' && c <= most }

func parseBytea(s string) (Value, error) {
	if strings.HasPrefix(s, `\x`) {
		return parseHex(s[2:])
	}
	if strings.IndexByte(s, '\\') < 0 {
		return Value{kind: KindBytes, s: s}, nil
	}
	out := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		if s[i] != '\\' {
			out = append(out, s[i])
			continue
		}
		switch {
		case i+1 < len(s) && s[i+1] == '\\':
			out = append(out, '\\')
			i++
		case i+3 < len(s) && isOctal(s[i+1], '3') && isOctal(s[i+2], '7') && isOctal(s[i+3], '7'):
			out = append(out, (s[i+1]-'0')<<6|(s[i+2]-'0')<<3|(s[i+3]-'0'))
			i += 3
		default:
			return Null, errs.SQL(codes.InvalidTextRepresentation, "invalid input syntax for type bytea")
		}
	}
	return Value{kind: KindBytes, s: string(out)}, nil
}

func parseHex(s string) (Value, error) {
	out := make([]byte, 0, len(s)/2)
	for i := 0; i < len(s); {
		if s[i] == ' ' || s[i] == '\n' || s[i] == '\t' || s[i] == '\r' {
			i++
			continue
		}
		if _, ok := nibble(s[i]); !ok {
			_, n := utf8.DecodeRuneInString(s[i:])
			return Null, errs.SQL(codes.InvalidParameterValue, "invalid hexadecimal digit: \"%s\"", s[i:i+n])
		}
		if i+1 >= len(s) {
			return Null, errs.SQL(codes.InvalidParameterValue, "invalid hexadecimal data: odd number of digits")
		}
		if _, ok := nibble(s[i+1]); !ok {
			_, n := utf8.DecodeRuneInString(s[i+1:])
			return Null, errs.SQL(codes.InvalidParameterValue, "invalid hexadecimal digit: \"%s\"", s[i+1:i+1+n])
		}
		hi, _ := nibble(s[i])
		lo, _ := nibble(s[i+1])
		out = append(out, hi<<4|lo)
		i += 2
	}
	return Value{kind: KindBytes, s: string(out)}, nil
}

func nibble(c byte) (byte, bool) {
	switch {
	case isDigit(c):
		return c - '0', true
	case c|0x20 >= 'a' && c|0x20 <= 'f':
		return c | 0x20 - 'a' + 10, true
	}
	return 0, false
}
