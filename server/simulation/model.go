package simulation

import (
	"maps"
	"slices"
	"strconv"
)

// world is one state that the database may be in.
type world struct {
	// relations has rows by relation and key. Beside the tables and streams it has the definitions, and the views whose rows depend on
	// the past.
	relations map[string]map[string]row
	// mark is the state at the last operation "mark", without the keys that were erased since. It is nil before the first.
	mark *world
	// erased has, in a mark, the ids of the accounts that were erased since.
	erased []string
}

func newWorld() *world { return &world{relations: map[string]map[string]row{}} }

func (w *world) clone() *world {
	c := &world{relations: map[string]map[string]row{}, erased: slices.Clone(w.erased)}
	for name, rows := range w.relations {
		c.relations[name] = maps.Clone(rows)
	}
	if w.mark != nil {
		c.mark = w.mark.clone()
	}
	return c
}

// equals reports whether two worlds have the same rows and the same mark.
func (w *world) equals(other *world) bool {
	if w == nil || other == nil {
		return w == other
	}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(w.relations)), slices.Collect(maps.Keys(other.relations))) {
		if !maps.EqualFunc(w.relations[name], other.relations[name], maps.Equal) {
			return false
		}
	}
	return slices.Equal(w.erased, other.erased) && w.mark.equals(other.mark)
}

// of returns a relation, which the caller may change.
func (w *world) of(relation string) map[string]row {
	if w.relations[relation] == nil {
		w.relations[relation] = map[string]row{}
	}
	return w.relations[relation]
}

func (w *world) rows(relation string) []row {
	return slices.Collect(maps.Values(w.relations[relation]))
}

// add adds to an integer column of a row, which it creates if it is missing.
func (w *world) add(relation, key, column string, amount int) {
	r := w.of(relation)[key]
	if r == nil {
		r = row{}
	}
	before, _ := strconv.Atoi(r[column])
	w.of(relation)[key] = r.with(column, strconv.Itoa(before+amount))
}

// commit applies the effects of one transaction.
func (w *world) commit(effect func(*world)) {
	effect(w)
	if w.of("definitions")[lookupView] == nil {
		delete(w.relations, lookupView)
		return
	}
	// An event is joined with the table as its transaction has left it, or as the view's creation has found it.
	joined := w.of(lookupView)
	for id, click := range w.of("clicks") {
		if joined[id] != nil {
			continue
		}
		joined[id] = row{"id": id}
		if balance, ok := w.of("accounts")[click["k"]]["balance"]; ok {
			joined[id]["balance"] = balance
		}
	}
}

// erase removes a key from a relation, and from the past that a restore or an undo could bring back.
func (w *world) erase(relation, column, key string) {
	maps.DeleteFunc(w.of(relation), func(_ string, r row) bool { return r[column] == key })
	if w.mark == nil {
		return
	}
	w.mark.erase(relation, column, key)
	if relation == "accounts" {
		w.mark.erased = append(w.mark.erased, key)
	}
}

// undo brings the accounts back to the mark. It leaves the keys alone that were erased since.
func (w *world) undo() {
	restored := maps.Clone(w.mark.of("accounts"))
	for _, id := range w.mark.erased {
		if r := w.of("accounts")[id]; r != nil {
			restored[id] = r
		}
	}
	w.relations["accounts"] = restored
}

// visibleAccounts returns the rows that the policy lets the role reader see.
func (w *world) visibleAccounts() []row {
	return slices.DeleteFunc(w.rows("accounts"), func(r row) bool { return w.of("members")[r["team"]] == nil })
}

// outcome is what a client knows about its write.
type outcome uint8

const (
	acknowledged outcome = iota
	refused
	unknown
)

func (o outcome) String() string { return [...]string{"acknowledged", "refused", "unknown"}[o] }

// model has all worlds that agree with what the clients have seen.
type model struct {
	worlds []*world
	// readable has each row that the role reader could read in some world at some time.
	readable map[string]bool
}

func newModel() *model { return &model{worlds: []*world{newWorld()}, readable: map[string]bool{}} }

// recordInAnyOrder applies concurrent transactions, with a world for each distinct result.
func (m *model) recordInAnyOrder(effects []func(*world)) {
	if len(effects) == 0 {
		return
	}
	var all []*world
	for i, first := range effects {
		branch := &model{readable: m.readable}
		for _, w := range m.worlds {
			branch.worlds = append(branch.worlds, w.clone())
		}
		branch.record(acknowledged, first)
		branch.recordInAnyOrder(slices.Concat(effects[:i], effects[i+1:]))
		for _, w := range branch.worlds {
			if !slices.ContainsFunc(all, w.equals) {
				all = append(all, w)
			}
		}
	}
	m.worlds = all
}

// record applies a transaction to the worlds in which it has committed.
func (m *model) record(o outcome, effect func(*world)) {
	if o == refused {
		return
	}
	committed := m.worlds
	if o == unknown {
		committed = nil
		for _, w := range m.worlds {
			committed = append(committed, w.clone())
		}
		m.worlds = append(m.worlds, committed...)
	}
	for _, w := range committed {
		w.commit(effect)
		for _, r := range w.visibleAccounts() {
			m.readable[r.String()] = true
		}
	}
}
