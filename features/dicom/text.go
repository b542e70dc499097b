package dicom

import (
	"strings"

	"github.com/suyashkumar/dicom/pkg/charset"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
)

// texts decodes the texts of a dataset by its Specific Character Set (PS3.3, C.12.1.1.2).
type texts struct {
	first *encoding.Decoder // nil: UTF-8, of which ASCII is a part
}

// escapes are the code extensions of ISO 2022 (PS3.5, 6.1.2.5) by what follows the escape character. Japanese ones keep
// their escape: the decoder knows them.
var escapes = []struct {
	code string
	enc  encoding.Encoding
	keep bool
}{
	{"$B", japanese.ISO2022JP, true}, {"$(D", japanese.ISO2022JP, true}, {"(J", japanese.ISO2022JP, true}, {")I", japanese.ShiftJIS, false},
	{"(B", nil, false}, {"$)C", korean.EUCKR, false}, {"$)A", simplifiedchinese.GBK, false},
	{"-A", charmap.ISO8859_1, false}, {"-B", charmap.ISO8859_2, false}, {"-C", charmap.ISO8859_3, false}, {"-D", charmap.ISO8859_4, false},
	{"-L", charmap.ISO8859_5, false}, {"-G", charmap.ISO8859_6, false}, {"-F", charmap.ISO8859_7, false}, {"-H", charmap.ISO8859_8, false},
	{"-M", charmap.ISO8859_9, false}, {"-T", charmap.Windows874, false}, {"-b", charmap.ISO8859_15, false},
}

// newTexts chooses the decoder by the value of Specific Character Set; what is unknown is read as UTF-8.
func newTexts(value string) texts {
	name, _, _ := strings.Cut(value, "\\")
	switch name = strings.TrimSpace(strings.Replace(name, "ISO 2022 IR", "ISO_IR", 1)); name {
	case "", "ISO_IR 6", "ISO_IR 192":
		return texts{}
	case "ISO_IR 203":
		return texts{charmap.ISO8859_15.NewDecoder()}
	}
	sets, err := charset.ParseSpecificCharacterSet([]string{name})
	if err != nil {
		return texts{}
	}
	return texts{sets.Alphabetic}
}

// decode returns a text as valid UTF-8 without padding.
func (t texts) decode(raw []byte) string {
	s := strings.TrimRight(string(raw), "\x00 ")
	if strings.IndexByte(s, 0x1b) < 0 {
		return t.part(s)
	}
	var out strings.Builder
	first, rest, _ := strings.Cut(s, "\x1b")
	out.WriteString(t.part(first))
	for _, p := range strings.Split(rest, "\x1b") {
		out.WriteString(t.escaped(p))
	}
	return out.String()
}

// escaped decodes what follows an escape character.
func (t texts) escaped(p string) string {
	for _, e := range escapes {
		text, ok := strings.CutPrefix(p, e.code)
		switch {
		case !ok:
			continue
		case e.enc == nil:
			return t.part(text)
		case e.keep:
			return texts{e.enc.NewDecoder()}.part("\x1b" + p)
		}
		return texts{e.enc.NewDecoder()}.part(text)
	}
	return t.part(p)
}

func (t texts) part(s string) string {
	if t.first != nil {
		if decoded, err := t.first.String(s); err == nil {
			s = decoded
		}
	}
	// PostgreSQL's texts have no zero bytes.
	return strings.ToValidUTF8(strings.ReplaceAll(s, "\x00", ""), "\uFFFD")
}
