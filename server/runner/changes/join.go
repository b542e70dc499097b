package changes

import (
	"slices"
	"sync"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/arrays"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/sql/ivm"
)

// A view that is behind takes several buffered changes (chunks) of an input in one step. This file concatenates such chunks into one
// change, and caches the result for the other views that read the same range. "Join" means concatenation here, not a relational join.

// parallelRows is the fewest rows for which Concatenate copies the columns in parallel.
const parallelRows = 4096

// keptJoins is how many results of Join are cached for a relation. One is not enough, because the views that read the relation are seldom all
// at the same range of ticks. A result that exceeds Options.Memory replaces all other results.
const keptJoins = 3

// Joined is the concatenation of a relation's changes in consecutive chunks. Several views share it, so none may release or change its deltas.
type Joined struct {
	Deltas Deltas
	// derived caches the values that readers compute from the deltas: see Derive.
	derived sync.Map
}

// Derive returns the result of compute, and caches it in j under key. The views that share j thus compute each such value only once.
func Derive[T any](j *Joined, key any, compute func() T) T {
	once, _ := j.derived.LoadOrStore(key, sync.OnceValue(compute))
	return once.(func() T)()
}

type cachedJoin struct {
	first, last *Chunk
	result      func() (*Joined, error)
}

// SizeOf returns the sum of Chunk.Bytes.
func SizeOf(chunks []*Chunk) (bytes int64) {
	for _, c := range chunks {
		bytes += c.Bytes
	}
	return bytes
}

// Join concatenates consecutive chunks of one relation into one change. It reads the chunks that are on disk, and caches the result.
func (b *Buffer) Join(chunks []*Chunk) (*Joined, error) {
	first, last := chunks[0], chunks[len(chunks)-1]
	b.mu.Lock()
	q := b.mu.queues[first.relation]
	i := slices.IndexFunc(q.cachedJoins, func(j *cachedJoin) bool { return j.first == first && j.last == last })
	// A new entry evicts the oldest ones. Its result is computed on first use, after the lock has been released.
	if i < 0 {
		kept := keptJoins
		if SizeOf(chunks) > b.o.Memory {
			kept = 1
		}
		if excess := len(q.cachedJoins) + 1 - kept; excess > 0 {
			q.cachedJoins = slices.Delete(q.cachedJoins, 0, excess)
		}
		i = len(q.cachedJoins)
		q.cachedJoins = append(q.cachedJoins, &cachedJoin{first, last, sync.OnceValues(func() (*Joined, error) { return b.join(chunks) })})
	}
	j := q.cachedJoins[i]
	b.mu.Unlock()
	return j.result()
}

func (b *Buffer) join(chunks []*Chunk) (*Joined, error) {
	if len(chunks) == 1 && chunks[0].stored == nil {
		return &Joined{Deltas: chunks[0].deltas}, nil
	}
	parts := map[delta.RelationID][]delta.Delta{}
	for _, c := range chunks {
		deltas, err := c.deltas, error(nil)
		if c.stored != nil {
			if deltas, err = b.files.read(c.stored); err != nil {
				return nil, err
			}
		}
		for id, d := range deltas {
			if d.Len() > 0 {
				parts[id] = append(parts[id], d)
			}
		}
	}
	j := &Joined{Deltas: Deltas{}}
	for id, list := range parts {
		d, err := concatenate(list)
		if err != nil {
			return nil, err
		}
		for _, column := range d.Rows.Columns() {
			column.NullN() // This fills the array's cached null count, on which concurrent readers would otherwise race.
		}
		j.Deltas[id] = d
	}
	return j, nil
}

func concatenate(list []delta.Delta) (d delta.Delta, err error) {
	d = list[len(list)-1]
	if len(list) == 1 {
		return d, nil
	}
	// Nil weights mean that every row has the weight 1, so the result needs weights only if some part has them.
	d.From, d.Weights = list[0].From, nil
	weighted := slices.ContainsFunc(list, func(part delta.Delta) bool { return part.Weights != nil })
	records := make([]arrow.Record, len(list))
	for i, part := range list {
		records[i] = part.Rows
		for k := 0; weighted && k < part.Len(); k++ {
			d.Weights = append(d.Weights, part.Weight(k))
		}
	}
	d.Rows, err = Concatenate(records)
	return d, err
}

// Concatenate copies records of one schema into a new record.
func Concatenate(records []arrow.Record) (arrow.Record, error) {
	rows, columns := int64(0), make([]arrow.Array, records[0].NumCols())
	for _, rec := range records {
		rows += rec.NumRows()
	}
	copyColumn := func(c int) (err error) {
		parts := make([]arrow.Array, len(records))
		for i, rec := range records {
			parts[i] = rec.Column(c)
		}
		columns[c], err = arrays.Concatenate(parts)
		return err
	}
	var err error
	if rows >= parallelRows {
		err = workers.Each(len(columns), copyColumn)
	} else {
		for c := 0; c < len(columns) && err == nil; c++ {
			err = copyColumn(c)
		}
	}
	if err != nil {
		return nil, err
	}
	return array.NewRecord(records[0].Schema(), columns, rows), nil
}

// JoinArrivals concatenates the Arrivals of consecutive chunks, which say which append brought which rows. It shifts their row numbers, so
// that they refer to the concatenated rows of each stream.
func JoinArrivals(chunks []*Chunk) []ivm.Append {
	if len(chunks) == 1 {
		return chunks[0].Arrivals
	}
	var all []ivm.Append
	// For each stream, the map before has the number of rows in the earlier chunks, and the map reached has the highest row number so far.
	before, reached := map[delta.RelationID]int{}, map[delta.RelationID]int{}
	for _, c := range chunks {
		for _, a := range c.Arrivals {
			a.End += before[a.Relation]
			reached[a.Relation] = max(reached[a.Relation], a.End)
			all = append(all, a)
		}
		for id, end := range reached {
			before[id] = end
		}
	}
	return all
}
