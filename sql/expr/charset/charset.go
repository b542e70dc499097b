package charset

import (
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	"golang.org/x/text/encoding/charmap"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// encodings are the names of PostgreSQL's character sets, by their numbers.
var encodings = strings.Fields(`SQL_ASCII EUC_JP EUC_CN EUC_KR EUC_TW EUC_JIS_2004 UTF8 MULE_INTERNAL LATIN1 LATIN2 LATIN3 LATIN4 LATIN5 LATIN6 LATIN7
	LATIN8 LATIN9 LATIN10 WIN1256 WIN1258 WIN866 WIN874 KOI8R WIN1251 WIN1252 ISO_8859_5 ISO_8859_6 ISO_8859_7 ISO_8859_8 WIN1250 WIN1253 WIN1254
	WIN1255 WIN1257 KOI8U SJIS BIG5 GBK UHC GB18030 JOHAB SHIFT_JIS_2004`)

// convertible are the character sets that convert_to and convert_from know; nil: the bytes stay as they are.
var convertible = map[string]*charmap.Charmap{"UTF8": nil, "SQL_ASCII": nil, "LATIN1": charmap.ISO8859_1, "WIN1252": charmap.Windows1252}

var (
	encodingPunctuation = strings.NewReplacer("-", "", "_", "", " ", "")
	encodingAliases     = map[string]string{"UNICODE": "UTF8", "ISO88591": "LATIN1", "WINDOWS1252": "WIN1252"}
)

func findEncoding(name string) int {
	name = encodingPunctuation.Replace(strings.ToUpper(name))
	return slices.IndexFunc(encodings, func(e string) bool { return e == encodingAliases[name] || encodingPunctuation.Replace(e) == name })
}

// IsUTF8 reports whether a text is one of PostgreSQL's spellings of UTF8, or that encoding's number.
func IsUTF8(name string) bool {
	number := findEncoding("UTF8")
	return findEncoding(name) == number || name == strconv.Itoa(number)
}

// Name is pg_encoding_to_char.
func Name(a row.Value) (row.Value, error) {
	if n := a.Int(); n >= 0 && n < int64(len(encodings)) {
		return row.NewText(encodings[n]), nil
	}
	return row.NewText(""), nil
}

// Number is pg_char_to_encoding.
func Number(a row.Value) (row.Value, error) {
	return row.NewInt(int64(findEncoding(a.Str()))), nil
}

// characterSet finds the table that converts s; nil: s needs none.
func characterSet(name, s string) (*charmap.Charmap, error) {
	n := findEncoding(name)
	if n < 0 {
		return nil, errs.SQL(codes.InvalidParameterValue, "invalid encoding name \"%s\"", name)
	}
	set, ok := convertible[encodings[n]]
	if !ok && strings.ContainsFunc(s, func(r rune) bool { return r >= 0x80 }) {
		return nil, errs.SQL(codes.FeatureNotSupported, "conversion between UTF8 and %s is not supported", encodings[n])
	}
	return set, nil
}

func untranslatable(c rune, encoding string) error {
	return errs.SQL(codes.UntranslatableCharacter, "character 0x%02x has no equivalent in encoding \"%s\"", c, encoding)
}

// ConvertTo is convert_to.
func ConvertTo(text, name row.Value) (row.Value, error) {
	set, err := characterSet(name.Str(), text.Str())
	if set == nil {
		return row.NewBytes([]byte(text.Str())), err
	}
	var out []byte
	for _, r := range text.Str() {
		b, ok := set.EncodeRune(r)
		if !ok {
			return row.Null, untranslatable(r, name.Str())
		}
		out = append(out, b)
	}
	return row.NewBytes(out), nil
}

// ConvertFrom is convert_from.
func ConvertFrom(data, name row.Value) (row.Value, error) {
	s := data.Str()
	set, err := characterSet(name.Str(), s)
	if err != nil {
		return row.Null, err
	}
	if set != nil {
		var out strings.Builder
		for _, b := range []byte(s) {
			if set.DecodeByte(b) == '\ufffd' {
				return row.Null, untranslatable(rune(b), "UTF8")
			}
			out.WriteRune(set.DecodeByte(b))
		}
		s = out.String()
	}
	return row.ParseText(row.T(row.Text), s)
}
