package dicom

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/features/dicom/tag"
)

// maxInline bounds binary values that the JSON includes; larger ones are named without their value.
const maxInline = 1024

// attribute is an element in the DICOM JSON Model (PS3.18, Annex F).
type attribute struct {
	VR     string `json:"vr"`
	Value  []any  `json:"Value,omitempty"`
	Inline string `json:"InlineBinary,omitempty"`
}

// model writes a dataset in the DICOM JSON Model. Group lengths are left out, as the model asks.
func model(c *cursor, text texts, check func() error) (map[string]attribute, error) {
	out := map[string]attribute{}
	for {
		if t, ok := c.peek(); ok && t == pixelData && c.depth == 0 {
			return out, nil
		}
		e, ok, err := c.next()
		if err != nil || !ok {
			return out, err
		}
		if check != nil {
			if err := check(); err != nil {
				return nil, err
			}
		}
		if e.tag == tag.SpecificCharacterSet {
			text = newTexts(trimUID(e.value))
		}
		if e.tag.Element == 0 {
			continue
		}
		a, err := attributeOf(c, e, text, check)
		if err != nil {
			return nil, err
		}
		out[fmt.Sprintf("%04X%04X", e.tag.Group, e.tag.Element)] = a
	}
}

func attributeOf(c *cursor, e element, text texts, check func() error) (attribute, error) {
	a := attribute{VR: e.vr}
	switch e.vr {
	case "SQ":
		err := c.items(e, func(in *cursor) error {
			m, err := model(in, text, check)
			a.Value = append(a.Value, m)
			return err
		})
		return a, err
	case "OB", "OD", "OF", "OL", "OV", "OW", "UN":
		if n := len(e.value); n > 0 && n <= maxInline {
			a.Inline = base64.StdEncoding.EncodeToString(little(e))
		}
		return a, nil
	}
	a.Value = values(e, text)
	return a, nil
}

// wordSize is how many bytes of a binary value change their order together.
var wordSize = map[string]int{"OW": 2, "OF": 4, "OL": 4, "OD": 8, "OV": 8}

// little returns a binary value in little endian, as the JSON Model has it.
func little(e element) []byte {
	size := wordSize[e.vr]
	if size == 0 || e.inner.order != binary.BigEndian {
		return e.value
	}
	out := append([]byte(nil), e.value...)
	for i := 0; i+size <= len(out); i += size {
		for a, b := i, i+size-1; a < b; a, b = a+1, b-1 {
			out[a], out[b] = out[b], out[a]
		}
	}
	return out
}

// numbers read one binary number of each type.
var numbers = map[string]struct {
	size int
	read func(o binary.ByteOrder, b []byte) any
}{
	"US": {2, func(o binary.ByteOrder, b []byte) any { return o.Uint16(b) }},
	"SS": {2, func(o binary.ByteOrder, b []byte) any { return int16(o.Uint16(b)) }},
	"UL": {4, func(o binary.ByteOrder, b []byte) any { return o.Uint32(b) }},
	"SL": {4, func(o binary.ByteOrder, b []byte) any { return int32(o.Uint32(b)) }},
	"UV": {8, func(o binary.ByteOrder, b []byte) any { return o.Uint64(b) }},
	"SV": {8, func(o binary.ByteOrder, b []byte) any { return int64(o.Uint64(b)) }},
	"FL": {4, func(o binary.ByteOrder, b []byte) any { return float(float64(math.Float32frombits(o.Uint32(b)))) }},
	"FD": {8, func(o binary.ByteOrder, b []byte) any { return float(math.Float64frombits(o.Uint64(b))) }},
	"AT": {4, func(o binary.ByteOrder, b []byte) any { return fmt.Sprintf("%04X%04X", o.Uint16(b), o.Uint16(b[2:])) }},
}

// float is a number, or the text of one that JSON cannot write.
func float(f float64) any {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return strconv.FormatFloat(f, 'g', -1, 64)
	}
	return f
}

// values are an element's values as JSON has them; an empty one among several is null.
func values(e element, text texts) []any {
	if n, ok := numbers[e.vr]; ok {
		var out []any
		for b := e.value; len(b) >= n.size; b = b[n.size:] {
			out = append(out, n.read(e.inner.order, b))
		}
		return out
	}
	var parts []string
	switch e.vr {
	case "LO", "SH", "PN", "UC":
		parts = strings.Split(text.decode(e.value), "\\")
	case "LT", "ST", "UT", "UR": // one value, in which a backslash is a character
		parts = []string{text.decode(e.value)}
	default:
		parts = strings.Split(texts{}.decode(e.value), "\\")
	}
	if len(parts) == 1 && strings.TrimSpace(parts[0]) == "" {
		return nil
	}
	out := make([]any, len(parts))
	for i, p := range parts {
		out[i] = value(e.vr, p)
	}
	return out
}

func value(vr, s string) any {
	s = strings.TrimRight(s, " ")
	if vr != "LT" && vr != "ST" && vr != "UT" {
		s = strings.TrimLeft(s, " ")
	}
	switch {
	case s == "":
		return nil
	case vr == "PN":
		return personName(s)
	case vr == "DS" || vr == "IS":
		if n := json.Number(strings.TrimPrefix(s, "+")); json.Valid([]byte(n)) && strings.Trim(string(n), "0123456789+-.eE") == "" {
			return n
		}
		if f, err := strconv.ParseFloat(s, 64); err == nil { // 007, .5
			return float(f)
		}
	}
	return s
}

// personName returns a name's groups: alphabetic, ideographic and phonetic.
func personName(s string) any {
	out := map[string]string{}
	for i, group := range strings.SplitN(s, "=", 3) {
		if group = strings.TrimSpace(group); group != "" {
			out[[]string{"Alphabetic", "Ideographic", "Phonetic"}[i]] = group
		}
	}
	return out
}
