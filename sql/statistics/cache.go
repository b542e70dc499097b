package statistics

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// A place names what statistics describe: it is a column number, or a negative number for an indexed expression.

const (
	sampleRows = 5000
	// leastRows is the size below which a relation is not sampled: any plan is fast.
	leastRows = 10
	// After changes to a small part of a relation, the next sample waits this many times as long as the last one took.
	restFactor = 200
	// expressionTime bounds the evaluation of one indexed expression over a sample. It may call a slow function, and a statement waits for it.
	expressionTime = 200 * time.Millisecond
)

// Cache keeps the statistics of relations. It is safe for several goroutines.
type Cache struct {
	catalog *catalog.Catalog
	entries sync.Map     // of *entry, by delta.RelationID
	added   atomic.Int64 // counts the entries that were added
}

// NewCache returns an empty Cache for the relations of a catalog.
func NewCache(c *catalog.Catalog) *Cache { return &Cache{catalog: c} }

type entry struct {
	sampling sync.Mutex
	table    atomic.Pointer[table]
}

// table is the summary of one sample.
type table struct {
	rel           *catalog.Relation
	columns       map[int]*Column // by place
	rows, written int64           // the relation's size and its count of changes when it was sampled
	rests         time.Time       // until when a small change causes no new sample
}

// Forget drops the statistics of a relation.
func (c *Cache) Forget(id delta.RelationID) { c.entries.Delete(id) }

// ForgetAll makes later queries sample again.
func (c *Cache) ForgetAll() { c.entries.Clear() }

// Column returns the statistics of a column or an indexed expression of a relation in a store, or nil if there are none. The caller that finds
// them outdated takes a new sample, while others continue with the old one.
func (c *Cache) Column(ctx context.Context, store *heap.Store, rel *catalog.Relation, place int) *Column {
	size := store.Stats(rel.ID).Rows
	if size < leastRows || !summarized(rel.TypeOf(place)) && !inverted(rel, place) {
		return nil
	}
	e := c.entry(rel.ID)
	t := e.table.Load()
	if t == nil { // Only the first sample is waited for.
		e.sampling.Lock()
	} else if !t.outdated(c.committed(rel), size, store.Written(rel.ID)) || !e.sampling.TryLock() {
		return t.column(rel, place)
	}
	defer e.sampling.Unlock()
	if e.table.Load() == t {
		if fresh := c.sample(ctx, store, rel); fresh != nil {
			e.table.Store(fresh)
		}
	}
	return e.table.Load().column(rel, place)
}

// entry returns the entry of a relation, and adds it if it is missing. Every 64th addition removes the entries of dropped relations.
func (c *Cache) entry(id delta.RelationID) *entry {
	e, found := c.entries.Load(id)
	if found {
		return e.(*entry)
	}
	e, _ = c.entries.LoadOrStore(id, &entry{})
	if c.added.Add(1)%64 == 0 {
		c.entries.Range(func(key, _ any) bool {
			if _, exists := c.catalog.Current().ByID(key.(delta.RelationID)); !exists && !catalog.IsTemporary(key.(delta.RelationID)) {
				c.entries.Delete(key)
			}
			return true
		})
	}
	return e.(*entry)
}

// committed returns the definition of a relation that is committed, and so describes the stored rows. It returns nil if there is none.
func (c *Cache) committed(rel *catalog.Relation) *catalog.Relation {
	if rel.Temporary() {
		return rel
	}
	now, _ := c.catalog.Current().ByID(rel.ID)
	return now
}

func (t *table) outdated(now *catalog.Relation, size, written int64) bool {
	isRedefined := now != t.rel
	hasDoubledOrHalved := size > 2*t.rows || 2*size < t.rows
	changes := written - t.written
	if isRedefined || hasDoubledOrHalved || changes > sampleRows+t.rows/2 {
		return true
	}
	// Fewer changes are worth a new sample only after a pause.
	return changes > 50+t.rows/10 && time.Now().After(t.rests)
}

func (t *table) column(rel *catalog.Relation, place int) *Column {
	if t == nil {
		return nil
	}
	c := t.columns[place]
	if c == nil || c.Type != rel.TypeOf(place) {
		return nil
	}
	if isExpression := place < 0; isExpression && t.rel.NameOf(place) != rel.NameOf(place) {
		return nil
	}
	return c
}

// summarized reports whether a type's values are compared by the conditions that statistics serve.
func summarized(t row.Type) bool {
	kind := row.KindOf(t.OID)
	return kind != row.KindList && kind != row.KindRecord && t.OID != row.JSON && t.OID != row.JSONB
}

// inverted reports whether a place has a gin index and a type without a summary. Only examples of its values are kept.
func inverted(rel *catalog.Relation, place int) bool {
	return !summarized(rel.TypeOf(place)) && slices.ContainsFunc(rel.Indexes, func(x catalog.Index) bool { return x.Inverted && slices.Contains(x.Columns, place) })
}

// Examples are few and small, since a condition is evaluated on them for each statement.
const maxExamples, exampleBytes = 48, 64 << 10

func examplesOf(rel *catalog.Relation, place int, sample []row.Row) *Column {
	c := &Column{Type: rel.TypeOf(place), Distinct: float64(len(sample)), other: 1}
	for i, size := 0, int64(0); i < len(sample); i += 1 + len(sample)/maxExamples {
		v := rel.Value(place, sample[i])
		if size += (row.Row{v}).Bytes(); size > exampleBytes {
			break
		}
		c.Examples = append(c.Examples, v)
	}
	return c
}

// readKeys returns the keys of a sample's values that are not NULL, and the number of rows that it has read. For an expression it reads rows
// in random order until expressionTime is over.
func readKeys(rel *catalog.Relation, place int, sample []row.Row) (keys []string, read int) {
	typ, began := rel.TypeOf(place), time.Now()
	isExpression := place < 0
	if isExpression {
		random := rand.New(rand.NewPCG(uint64(len(sample)), 0))
		sample = slices.Clone(sample)
		random.Shuffle(len(sample), func(i, j int) { sample[i], sample[j] = sample[j], sample[i] })
	}
	for _, r := range sample {
		if v := rel.Value(place, r); !v.IsNull() {
			keys = append(keys, keyOf(typ, v))
		}
		read++
		if isExpression && time.Since(began) > expressionTime {
			break
		}
	}
	return keys, read
}

// sample returns nil if it fails. The query itself then reports what is wrong with the store.
func (c *Cache) sample(ctx context.Context, store *heap.Store, asked *catalog.Relation) *table {
	rel, began := c.committed(asked), time.Now()
	if rel == nil || !rel.Temporary() && store.Position().Less(rel.Since) {
		return nil
	}
	t := &table{rel: rel, rows: store.Stats(rel.ID).Rows, written: store.Written(rel.ID), columns: map[int]*Column{}}
	values, err := store.Sample(ctx, rel.ID, sampleRows)
	if err != nil || c.committed(asked) != rel {
		return nil
	}
	sample := make([]row.Row, len(values))
	for i, value := range values {
		if !rel.AsTable().Keyed() { // A row without a key is stored with its number of copies.
			_, value, err = heap.SplitWeight(value)
		}
		if err == nil {
			sample[i], err = rows.Decode(rel, value)
		}
		if err != nil {
			return nil
		}
	}
	for place := -len(rel.Exprs); place < len(rel.Columns) && len(sample) > 0; place++ {
		if typ := rel.TypeOf(place); inverted(rel, place) {
			t.columns[place] = examplesOf(rel, place, sample)
		} else if summarized(typ) && (place >= 0 || rel.Program != nil) {
			keys, read := readKeys(rel, place, sample)
			t.columns[place] = summarize(typ, keys, float64(read), float64(max(t.rows, int64(len(sample)))))
		}
	}
	t.rests = time.Now().Add(restFactor * time.Since(began))
	return t
}
