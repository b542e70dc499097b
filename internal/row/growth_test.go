package row

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
)

func TestOneValueCannotGrowWithoutBound(t *testing.T) {
	list := func(element string, n int) string { return strings.Repeat(element+",", n-1) + element }
	padded, _ := WithModifiers(BPChar, []int32{1_000_000})
	for _, c := range []struct {
		typ  Type
		text func(n int) string
	}{
		{T(Numeric).Array(), func(n int) string { return "{" + list("1e100000", n) + "}" }},
		{T(Numeric).Array(), func(n int) string { return "{" + list(`{"1\e-16000"}`, n) + "}" }},
		{T(JSONB), func(n int) string { return "[" + list("1E+100000", n) + "]" }},
		{T(JSONB).Array(), func(n int) string { return "{" + list(`"[1e100000]"`, n) + "}" }},
		{Type{OID: padded.Array().OID, Mod: padded.Mod}, func(n int) string { return "{" + list("a", n) + "}" }},
	} {
		if _, err := ParseText(c.typ, c.text(10)); err != nil {
			t.Errorf("%v %s: %v", c.typ, c.text(1), err)
		}
		if _, err := ParseText(c.typ, c.text(2000)); !errs.Is(err, errs.Limit) {
			t.Errorf("%v, 2000 times %s: %v", c.typ, c.text(1), err)
		}
	}
	if _, err := ParseText(T(Numeric).Array(), "{"+list("1.5e-308", 100_000)+"}"); err != nil {
		t.Errorf("a list of doubles: %v", err)
	}
	b := []byte{}
	for _, field := range []uint32{1, 0, uint32(Numeric), 2000, 1} {
		b = binary.BigEndian.AppendUint32(b, field)
	}
	b = append(b, strings.Repeat("\x00\x00\x00\x0a"+"\x00\x01\x60\x00\x00\x00\x00\x00\x00\x01", 2000)...) // 1e98304
	if _, err := ParseBinary(T(Numeric).Array(), b); !errs.Is(err, errs.Limit) {
		t.Errorf("in binary: %v", err)
	}
}

func randomJSON(r *rand.Rand, depth int) string {
	var parts []string
	switch kind := r.IntN(4); {
	case depth == 0 || kind == 0:
		return []string{"null", "true", "-1.50e1", `"\u0041\n"`, "7", "-0", "-0.00", "-0.10", "0.50", "-12.300", `"é/\/"`, `"é"`}[r.IntN(12)]
	case kind == 1:
		for range r.IntN(4) {
			parts = append(parts, randomJSON(r, depth-1))
		}
		return "[ " + strings.Join(parts, ",") + "]"
	}
	for range r.IntN(5) {
		parts = append(parts, fmt.Sprintf(`"%s" :%s`, []string{"", "b", "a", `\u0061`, "aa", `\"`}[r.IntN(6)], randomJSON(r, depth-1)))
	}
	return "{" + strings.Join(parts, " ,") + "}"
}

// printTree is jsonb's normal form of the tree that its order is made from.
func printTree(n *jsonNode) string {
	var parts []string
	for i := range n.items {
		if parts = append(parts, printTree(&n.items[i])); n.kind == '{' {
			parts[i] = string(AppendJSONString(nil, n.keys[i])) + ": " + parts[i]
		}
	}
	switch n.kind {
	case '[':
		return "[" + strings.Join(parts, ", ") + "]"
	case '{':
		return "{" + strings.Join(parts, ", ") + "}"
	case 's':
		return string(AppendJSONString(nil, n.text))
	case '0':
		return string(n.num.AppendNumeric(nil))
	}
	return n.text
}

func TestNormalJSONBEqualsItsTree(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		text := randomJSON(r, 4)
		tree, _ := (&jsonParser{s: text, keep: true}).parse()
		if got, err := NormalizeJSONB(text); err != nil || got != printTree(&tree) {
			t.Fatalf("%s\nbecomes %s, %v\nwant    %s", text, got, err, printTree(&tree))
		}
	}
}
