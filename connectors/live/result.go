package live

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/parametric"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views/catalog"
)

// entry is a row as subscribers get it. key and value are JSON, and sort compares as ORDER BY does.
type entry struct{ key, value, sort string }

// entryBytes is about what an entry takes in a result and its snapshot, beside its texts.
const entryBytes = 160

func (e entry) bytes() limit.Bytes {
	return limit.Bytes(entryBytes + len(e.key) + len(e.value) + len(e.sort))
}

func (e entry) hash() uint64 {
	return xxh3.HashStringSeed(e.key, xxh3.HashStringSeed(e.value, xxh3.HashString(e.sort)))
}

// numbered returns the entry with a key. If the result has no key columns, the key is a hash of the row plus n, which tells equal rows apart.
func (e entry) numbered(n int64) entry {
	if e.key == "" {
		hash := sha256.New()
		hash.Write(feed.View(e.value))
		hash.Write(feed.View(e.sort))
		sum := hash.Sum(make([]byte, 0, sha256.Size))
		e.key = `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + ":" + strconv.FormatInt(n, 10) + `"`
	}
	return e
}

// renderer turns the rows of a plan into entries. It is safe for concurrent use.
type renderer struct {
	*feed.Encoding
	plan *session.StandingPlan
}

func newRenderer(p *session.StandingPlan) *renderer {
	key := ivm.KeyOf(optimize.Optimize(p.Plan))
	if slices.ContainsFunc(key, func(column int) bool { return column >= len(p.Columns) }) {
		key = nil
	}
	return &renderer{feed.NewEncoding(p.Columns, key), p}
}

func (r *renderer) render(values row.Row) entry {
	shown := len(r.plan.Columns)
	return entry{string(r.Key(values)), string(r.Object(values[:shown])), parametric.SortText(r.plan.Order, values[shown:])}
}

// change is the difference between one state of a result and a later state. It is shared by the result's subscriptions.
type change struct {
	at             log.Position
	removed, added []entry
	parts          []*change // the changes that this one merges, in place of removed and added
	digest         uint64    // of the later state
	bytes          limit.Bytes
	// borrowed is the size of a snapshot's texts, which bytes leaves out because their result counts them.
	borrowed limit.Bytes
	holders  int // see unsent.hold
	pairing  sync.Once
	pairs    []pair
	// reads are the relations that the query's functions have read for the later state.
	reads []*catalog.Relation
}

// pair is the row of one key before and after a change. The zero entry is no row.
type pair struct{ before, after entry }

// result is the rows of a query for one set of arguments. The goroutine of its group owns the fields outside shared.
type result struct {
	id    int64
	query *session.Standing // of its first subscriber
	usage *usage

	// rows has the multiplicity of each row, and pending its change in the present step.
	rows, pending       map[entry]int64
	digest              uint64 // the sum of the rows' hashes
	bytes               limit.Bytes
	sorted              *change // the snapshot, if one was taken since the last change
	computed, published bool
	readmit             time.Time // when the result may enter the circuit again: see readmitAfter
	// reads is what the query's functions have read when it was last run whole, and ran is when that run began.
	reads session.Reads
	ran   time.Time

	shared struct{ subscriptions map[*Subscription]bool }
}

func newResult(id int64, q *session.Standing, u *usage) *result {
	r := &result{id: id, query: q, usage: u, rows: map[entry]int64{}}
	r.shared.subscriptions = map[*Subscription]bool{}
	return r
}

func (r *result) add(e entry, weight int64) {
	if r.pending == nil {
		r.pending = map[entry]int64{}
	}
	if r.pending[e] += weight; r.pending[e] == 0 {
		delete(r.pending, e)
	}
}

// restart retracts all rows, before the result is computed from scratch.
func (r *result) restart() {
	r.pending, r.computed = nil, true
	for e, n := range r.rows {
		r.add(e, -n)
	}
}

// growth is what commit will add to the result's size. Joins multiply weights, so the sum may be beyond any integer.
func (r *result) growth() limit.Bytes {
	sum := 0.0
	for e, n := range r.pending {
		sum += float64(n) * float64(e.bytes())
	}
	return limit.Bytes(min(sum, 1<<53))
}

// commit applies the pending changes and returns them, or nil if there are none.
func (r *result) commit(at log.Position) *change {
	pending := r.pending
	r.pending = nil
	if len(pending) == 0 {
		return nil
	}
	c := &change{at: at, reads: r.reads.Relations}
	for e, weight := range pending {
		was := r.rows[e]
		is := was + weight
		for n := min(was, is); n < max(was, is); n++ {
			one := e.numbered(n)
			c.bytes += one.bytes()
			if weight > 0 {
				c.added, r.digest = append(c.added, one), r.digest+one.hash()
			} else {
				c.removed, r.digest = append(c.removed, one), r.digest-one.hash()
			}
		}
		r.rows[e] = is
		if is == 0 {
			delete(r.rows, e)
		}
	}
	slices.SortFunc(c.added, compareEntries)
	c.digest, r.sorted = r.digest, nil
	return c
}

// snapshot returns the change from no rows to the present rows, in their order.
func (r *result) snapshot() *change {
	if r.sorted == nil {
		r.sorted = &change{digest: r.digest, borrowed: r.bytes, reads: r.reads.Relations}
		for e, count := range r.rows {
			for n := range count {
				r.sorted.added = append(r.sorted.added, e.numbered(n))
			}
		}
		r.sorted.bytes = pairBytes / 2 * limit.Bytes(len(r.sorted.added)) // Only the entries count, because the result already counts their texts.
		slices.SortFunc(r.sorted.added, compareEntries)
	}
	return r.sorted
}

// compareEntries breaks ties by the key, so that the id 9 comes before 10.
func compareEntries(a, b entry) int {
	return cmp.Or(strings.Compare(a.sort, b.sort), cmp.Compare(len(a.key), len(b.key)), strings.Compare(a.key, b.key))
}

// length returns the number of keys at which the rows before and after the change differ.
func (c *change) length() int {
	if c.onlyAdds() {
		return len(c.added)
	}
	c.pairing.Do(func() {
		pairs := map[string]pair{}
		c.addTo(pairs)
		maps.DeleteFunc(pairs, func(_ string, p pair) bool { return p.before == p.after })
		c.pairs = slices.SortedFunc(maps.Values(pairs), func(a, b pair) int { return compareEntries(a.after, b.after) })
	})
	return len(c.pairs)
}

// pair returns the rows of the key with an index below length.
func (c *change) pair(i int) pair {
	if c.onlyAdds() {
		return pair{after: c.added[i]}
	}
	return c.pairs[i]
}

func (c *change) onlyAdds() bool { return c.parts == nil && len(c.removed) == 0 }

// addTo applies the change to the pairs of earlier changes.
func (c *change) addTo(pairs map[string]pair) {
	for _, part := range c.parts {
		part.addTo(pairs)
	}
	for _, e := range c.removed {
		if p, seen := pairs[e.key]; seen {
			pairs[e.key] = pair{before: p.before}
		} else {
			pairs[e.key] = pair{before: e}
		}
	}
	for _, e := range c.added {
		pairs[e.key] = pair{pairs[e.key].before, e}
	}
}
