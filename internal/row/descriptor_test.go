package row

import (
	"bytes"
	"cmp"
	"os"
	"strings"
	"testing"

	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/errs"
)

// eachType calls f with the samples of every type, and with arrays of them, in ascending order and NULL last.
func eachType(t *testing.T, f func(t *testing.T, typ Type, values []Value)) {
	for _, d := range Descriptors() {
		typ := T(d.OID)
		if d.Samples == nil {
			continue
		}
		var values []Value
		for _, s := range d.Samples {
			v, err := ParseText(typ, s)
			if err != nil || v.Text(typ) != s || v.Kind() != d.Kind {
				t.Fatalf("%s: the sample %q is read as %q of kind %d: %v", typ, s, v.Text(typ), v.Kind(), err)
			}
			values = append(values, v)
		}
		t.Run(d.Info.Name, func(t *testing.T) { f(t, typ, append(values, Null)) })
		if !Supported(typ.Array().OID) || d.Kind == KindList {
			continue
		}
		first, last := values[0], values[len(values)-1]
		arrays := []Value{NewList(nil), NewList([]Value{first}), NewList(values), NewList([]Value{first, Null}), NewList([]Value{last}), NewList([]Value{Null}), Null}
		t.Run("_"+d.Info.Name, func(t *testing.T) { f(t, typ.Array(), arrays) })
	}
}

func TestEveryCodecKeepsEverySample(t *testing.T) {
	codecs := map[string]func(typ Type, v Value) (Value, error){
		"text":   func(typ Type, v Value) (Value, error) { return ParseText(typ, v.Text(typ)) },
		"binary": func(typ Type, v Value) (Value, error) { return ParseBinary(typ, AppendBinary(nil, typ, v)) },
		"row": func(_ Type, v Value) (Value, error) {
			r, _, err := DecodeRow(EncodeRow(nil, Row{v, v}), nil, []int{1})
			if err != nil {
				return Null, err
			}
			return r[1], nil
		},
		"Arrow": func(typ Type, v Value) (Value, error) {
			b := array.NewBuilder(memory.DefaultAllocator, ArrowType(typ))
			Append(b, typ, v)
			Copy(b, b.NewArray(), 0)
			return FromArrow(b.NewArray(), 0, typ), nil
		},
	}
	eachType(t, func(t *testing.T, typ Type, values []Value) {
		for _, v := range values[:len(values)-1] {
			for name, through := range codecs {
				if back, err := through(typ, v); err != nil || back.Kind() != v.Kind() || Compare(back, v) != 0 || back.Text(typ) != v.Text(typ) {
					t.Errorf("%s: %q came back as %q: %v", name, v.Text(typ), back.Text(typ), err)
				}
			}
			checkForms(t, typ, v)
		}
	})
}

func TestKeyOrderIsComparison(t *testing.T) {
	eachType(t, func(t *testing.T, typ Type, values []Value) {
		for i, a := range values {
			for j, b := range values {
				want := cmp.Compare(i, j)
				compared := CompareTyped(typ, a, b)
				ascending := bytes.Compare(AppendKey(nil, typ, a, false), AppendKey(nil, typ, b, false))
				descending := bytes.Compare(AppendKey(nil, typ, b, true), AppendKey(nil, typ, a, true))
				if compared != want || ascending != want || descending != want {
					t.Errorf("%q <=> %q: comparison %d, keys %d and %d, want %d", a.Text(typ), b.Text(typ), compared, ascending, descending, want)
				}
				if same := HashTyped(typ, a) == HashTyped(typ, Own(b)); same != (i == j) {
					t.Errorf("%q and %q have the same hash: %v", a.Text(typ), b.Text(typ), same)
				}
			}
		}
	})
}

// Bytes from a client or a disk give a value that can be written, or an error.
func TestDamagedBytesDoNotPanic(t *testing.T) {
	eachType(t, func(t *testing.T, typ Type, values []Value) {
		for _, v := range values {
			damage(AppendBinary(nil, typ, v), func(b []byte) {
				if v, err := ParseBinary(typ, b); err == nil {
					v.Text(typ)
				}
			})
			damage(AppendKey(nil, typ, v, false), func(b []byte) {
				if v, _, err := DecodeKey(b, typ, false); err == nil {
					v.Text(typ)
				}
			})
			damage(EncodeRow(nil, Row{v}), func(b []byte) {
				if r, _, err := DecodeRow(b, nil, nil); err == nil && len(r) > 0 {
					r[0].Text(typ)
				}
			})
		}
	})
}

// damage calls f with each prefix of b, and with each byte changed.
func damage(b []byte, f func([]byte)) {
	for i := range b {
		f(b[:i:i])
		for _, bit := range []byte{1, 0x10, 0x80} {
			b[i] ^= bit
			f(b)
			b[i] ^= bit
		}
	}
}

func TestIncompleteDescriptorIsRefused(t *testing.T) {
	const macaddr = 829
	for part, remove := range map[string]func(*Descriptor){
		"a row of pg_type": func(d *Descriptor) { d.OID = 1 },
		"a kind":           func(d *Descriptor) { d.Kind = KindNull },
		"a text codec":     func(d *Descriptor) { d.text.append = nil },
		"a binary codec":   func(d *Descriptor) { d.binary.parse = nil },
		"an Arrow type":    func(d *Descriptor) { d.arrow = nil },
		"a JSON form":      func(d *Descriptor) { d.JSON = 0 },
		"a modifier":       func(d *Descriptor) { d.OID = Numeric },
		"a layout":         func(d *Descriptor) { d.extended = nil },
		"samples":          func(d *Descriptor) { d.Samples = nil },
	} {
		d := *Describe(Inet)
		d.OID = macaddr
		remove(&d)
		func() {
			defer func() {
				if message, _ := recover().(string); !strings.HasSuffix(message, "lacks "+part) {
					t.Errorf("without %s: %q", part, message)
				}
			}()
			register(d)
		}()
	}
}

func TestTypeWithoutDescriptorIsRefused(t *testing.T) {
	for _, info := range Types {
		typ := T(info.OID)
		if found, ok := TypeByName(typ.String()); ok != Supported(info.OID) || ok && found != typ {
			t.Errorf("the name %s means %v, %v", typ, found, ok)
		}
		if Supported(info.OID) {
			continue
		}
		_, text := ParseText(typ, "")
		_, binary := ParseBinary(typ, nil)
		_, _, key := DecodeKey([]byte{keyValue, 0, 1}, typ, false)
		if !errs.Is(text, errs.Unsupported) || !errs.Is(binary, errs.Unsupported) || key == nil && !IsArray(info.OID) {
			t.Errorf("%s has no descriptor, but is read: %v, %v, %v", typ, text, binary, key)
		}
	}
}

func TestManualListsEveryType(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/types.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range Descriptors() {
		if !bytes.Contains(page, []byte("`"+T(d.OID).String()+"`")) {
			t.Errorf("docs/reference/types.md lacks %s", T(d.OID))
		}
	}
}
