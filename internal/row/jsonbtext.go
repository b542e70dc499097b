package row

import (
	"cmp"
	"slices"
)

// NormalizeJSONB returns s as jsonb prints it: keys sorted by length and bytes, the last of equal keys, one blank after
// colon and comma, numbers as numeric prints them. Errors: 22P02, 22P05, 22003, 54000.
func NormalizeJSONB(s string) (string, error) { return normalizeJSONB(s, nil) }

func normalizeJSONB(s string, g *Growth) (string, error) {
	out := jsonbText{b: make([]byte, 0, len(s)+len(s)/4)}
	p := jsonParser{s: s, keep: true, out: &out, growth: g.orOwn(len(s))}
	n, err := p.parse()
	if err != nil {
		return "", err
	}
	out.scalar(&n)
	return string(out.b), nil
}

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

// scalar writes a value, unless it is an array or an object: those are written while they are read.
func (t *jsonbText) scalar(n *jsonNode) {
	switch n.kind {
	case 's':
		t.b = AppendJSONString(t.b, n.text)
	case '0':
		t.b = n.num.AppendNumeric(t.b)
	default:
		t.b = append(t.b, n.text...)
	}
}

// beginMember writes a key, and returns where it starts.
func (t *jsonbText) beginMember(key string) (start int) {
	if t == nil {
		return 0
	}
	start = len(t.b)
	t.b = append(AppendJSONString(t.b, key), ": "...)
	return start
}

func (t *jsonbText) endMember(key string, start int, value *jsonNode) {
	t.scalar(value)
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
	t.write("}")
}
