package row

import "github.com/zeebo/xxh3"

// JSONBHashes calls key with each key of a jsonb object at the top level, and leaf with a hash of each scalar and the object keys that lead
// to it. Arrays on the way do not count, and equal numbers have equal hashes. The hashes are stored: docs/internals/format/heap.md.
func JSONBHashes(s string, key func(string), leaf func(uint64)) {
	p := jsonParser{s: s, keep: true}
	n, err := p.parse()
	if err != nil { // no jsonb value has such a text
		return
	}
	for _, k := range n.keys {
		key(k)
	}
	n.leaves(0, make([]byte, 0, 64), leaf)
}

// JSONBStringHash is the hash that JSONBHashes reports for a string outside every object.
func JSONBStringHash(s string) (hash uint64) {
	(&jsonNode{kind: 's', text: s}).leaves(0, nil, func(h uint64) { hash = h })
	return hash
}

func (n *jsonNode) leaves(path uint64, buf []byte, leaf func(uint64)) {
	switch n.kind {
	case '{':
		for i := range n.items {
			n.items[i].leaves(xxh3.HashStringSeed(n.keys[i], path), buf, leaf)
		}
	case '[':
		for i := range n.items {
			n.items[i].leaves(path, buf, leaf)
		}
	default:
		leaf(xxh3.HashSeed(n.appendKey(buf), path))
	}
}
