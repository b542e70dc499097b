package question

import "slices"

// sortings reads "sorted by age", "in descending order of age", "by number of orders" and the like.
func (p *parser) sortings(s read[query]) (out []read[query]) {
	add := func(a at, keys ...sorting) {
		q := s.v
		q.order = plus(q.order, keys...)
		out = append(out, read[query]{a, q})
	}
	if len(s.v.order) > 0 {
		return nil
	}
	ranked := s.v.limit != "" && s.v.common == "" || s.v.sets[s.v.main].limit != "" && s.v.sets[s.v.main].rank == nil
	for _, start := range p.words(s.at, "and|stop?", "sort?") {
		explicit := start.i > s.i && p.words(start.skip(-1), "and|stop") == nil
		for _, d := range p.directions(start) {
			add(d.pay(0.5), d.v)
			for _, k := range after(p, d.at, p.sortKeys, "sortKey") {
				if k.v.desc, k.v.byTime = d.v.desc, d.v.byTime; k.v.term != nil || k.i > d.i+1 {
					add(k.at, k.v)
				}
			}
		}
		for _, b := range slices.Concat(p.words(start, "by"), p.words(start, "inOrder", "sortKey")) {
			for _, d := range p.senses(b, "direction") { // by ascending age
				for _, k := range after(p, d.at, p.sortKeys, "order?", "sortKey?") {
					k.v.desc = d.v.op == "desc"
					add(k.at, k.v)
				}
			}
			for _, keys := range p.keyLists(b, ranked && !explicit) {
				if explicit || ranked || b.i > start.i+1 || keys.v.directed {
					add(keys.at, keys.v.sortings...)
				}
			}
		}
	}
	return out
}

// keyList is a list of sort keys; directed is set if its words state a direction.
type keyList struct {
	sortings []sorting
	directed bool
}

// keyLists reads "price descending and size". desc is the direction of a key that states none.
func (p *parser) keyLists(a at, desc bool) (out []read[keyList]) {
	for _, k := range p.sortKeys(a) {
		k.v.desc = desc
		ones := []read[keyList]{{k.at, keyList{sortings: []sorting{k.v}}}}
		for _, d := range after(p, k.at, p.directions, "comma?") {
			if d.v.term = k.v.term; d.v.term != nil || !d.v.byTime {
				ones = append(ones, read[keyList]{d.at, keyList{[]sorting{d.v}, true}})
			}
		}
		for _, one := range ones {
			out = append(out, one)
			for _, rest := range after(p, one.at, func(b at) []read[keyList] { return p.keyLists(b, desc) }, "and", "polite?", "by?") {
				if rest.v.directed && !one.v.directed {
					rest.at = rest.doubt(guess) // the direction may be that of both
				}
				out = append(out, read[keyList]{rest.at, keyList{plus(one.v.sortings, rest.v.sortings...), one.v.directed}})
			}
		}
	}
	return out
}

// directions reads "descending", "in alphabetical order" and "from the oldest to the youngest".
func (p *parser) directions(a at) (out []read[sorting]) {
	for _, d := range p.sensesAfter(a, "direction", "in?") {
		for _, b := range p.words(d.at, "order?") {
			out = append(out, read[sorting]{b, sorting{desc: d.v.op == "desc", byTime: d.v.hints == "date"}})
		}
	}
	for _, first := range p.sensesAfter(a, "extreme", "from", "the?") {
		for _, last := range p.sensesAfter(first.at, "extreme", "until", "the?") {
			if first.v.hints == last.v.hints && first.v.op != last.v.op && (first.v.hints == "age" || first.v.hints == "date") {
				s := sorting{desc: first.v.op == "desc", byTime: first.v.hints == "date"}
				if m := p.mention([]string{"age"}, a.i, 1); !s.byTime && m != nil {
					s.term = &term{mention: m}
				}
				if s.byTime || s.term != nil {
					out = append(out, read[sorting]{last.at, s})
				}
			}
		}
	}
	return out
}

// sortKeys reads a column or an aggregate to sort by.
func (p *parser) sortKeys(a at) (out []read[sorting]) {
	for _, b := range p.words(a, "the|their?") {
		for _, ts := range p.terms(b) {
			if len(ts.v) == 1 {
				out = append(out, read[sorting]{ts.at, sorting{term: &ts.v[0]}})
			}
		}
		for _, c := range p.words(b, "count") {
			for _, n := range p.here(c).tables {
				out = append(out, read[sorting]{c.skip(n.words), sorting{term: &term{op: "count", counted: n.table}}})
			}
		}
		for _, c := range p.words(b, "tally") {
			out = append(out, read[sorting]{c.pay(1), sorting{term: &term{op: "count"}}})
		}
	}
	return out
}
