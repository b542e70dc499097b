package row

import (
	"cmp"
	"slices"
	"sync"
)

// NormalizeJSONB returns s as jsonb prints it: keys sorted by length and bytes, the last of equal keys, one blank after
// colon and comma, numbers as numeric prints them. Errors: 22P02, 22P05, 22003, 54000.
func NormalizeJSONB(s string) (string, error) { return normalizeJSONB(s, nil) }

func normalizeJSONB(s string, g *Growth) (string, error) {
	out := jsonbTexts.Get().(*jsonbText)
	out.b, out.members = slices.Grow(out.b[:0], len(s)+len(s)/4), out.members[:0]
	p := jsonParser{s: s, keep: true, out: out, growth: g.orOwn(len(s))}
	if _, err := p.parse(); err != nil {
		return "", err
	}
	text := string(out.b)
	if cap(out.b) <= maxPooledJSONB {
		jsonbTexts.Put(out)
	}
	return text, nil
}

// jsonbTexts keeps buffers of up to maxPooledJSONB bytes, whose growth would take longer than reading a small value.
var jsonbTexts = sync.Pool{New: func() any { return new(jsonbText) }}

const maxPooledJSONB = 64 << 10

// jsonbText writes jsonb's normal form while a jsonParser reads. A tree of the values would take up to 64 times their text. A nil one writes nothing.
type jsonbText struct {
	b []byte
	// members are those of the objects that are open.
	members []jsonbMember
	scratch []byte
}

// jsonbMember is where a key and its value are stored in the text.
type jsonbMember struct {
	key        string
	start, end int
}

// compareJSONBKeys orders an object's keys as jsonb stores them.
func compareJSONBKeys(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) }

func (t *jsonbText) write(s string) {
	if t != nil {
		t.b = append(t.b, s...)
	}
}

// writeString writes a string, which the input spells as quoted.
func (t *jsonbText) writeString(s, quoted string) {
	if hasEscapes := len(quoted) != len(s)+2; !hasEscapes {
		t.write(quoted)
	} else if t != nil {
		t.b = AppendJSONString(t.b, s)
	}
}

// beginMember writes a key, and returns where it starts.
func (t *jsonbText) beginMember(key, quoted string) (start int) {
	if t == nil {
		return 0
	}
	start = len(t.b)
	t.writeString(key, quoted)
	t.b = append(t.b, ": "...)
	return start
}

func (t *jsonbText) endMember(key string, start int) {
	t.members = append(t.members, jsonbMember{key, start, len(t.b)})
}

// endObject puts the last n members in order, keeps the last of equal keys, and closes their object.
func (t *jsonbText) endObject(n int) {
	members := t.members[len(t.members)-n:]
	t.members = t.members[:len(t.members)-n]
	ordered := true
	for i := 1; i < n && ordered; i++ {
		ordered = compareJSONBKeys(members[i-1].key, members[i].key) < 0
	}
	if !ordered {
		start := members[0].start
		t.scratch, t.b = append(t.scratch[:0], t.b[start:]...), t.b[:start]
		slices.SortStableFunc(members, func(a, b jsonbMember) int { return compareJSONBKeys(a.key, b.key) })
		for i, m := range members {
			if i+1 < n && members[i+1].key == m.key {
				continue
			}
			if len(t.b) > start {
				t.write(", ")
			}
			t.b = append(t.b, t.scratch[m.start-start:m.end-start]...)
		}
	}
	clear(members) // The pool must not keep the input alive.
	t.write("}")
}
