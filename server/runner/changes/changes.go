package changes

import (
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/sql/ivm"
)

// Each view consumes the changes of its inputs at its own pace. The Buffer therefore keeps a queue for each relation, ordered by tick (a
// numbered batch of appends), from which every view reads its own range of ticks. An entry of the queue is called a chunk. The relation's
// writer calls Add, a view calls Range and Join, and Trim removes the chunks that all views have read.

const (
	// smallChunk is the size up to which a chunk stays in memory even if the Buffer has exceeded Options.Memory, until it holds twice that
	// much. Small chunks belong to fast views, which should not have to use a file because a slow view fills the memory.
	smallChunk = 16 << 10
	// maxMemory bounds the rows in memory whatever the size of a chunk, which is otherwise admitted as long as Options.Memory is not exceeded
	// yet.
	maxMemory = 128 << 20
	// These constants estimate memory in bytes: columnOverhead for an Arrow array apart from its buffers, chunkOverhead for a Chunk apart from
	// its rows, and appendBytes for an ivm.Append.
	columnOverhead = 512
	chunkOverhead  = 256
	appendBytes    = 96
	// In the size of a relation's backlog, the memory that a chunk takes even when its rows are on disk counts overheadWeight times, because
	// memory is scarcer than disk space.
	overheadWeight = 64
)

// Deltas has the changed rows of a relation, under the relation's id. Under other ids it may have further deltas with metadata about those
// rows, such as their watermarks.
type Deltas = map[delta.RelationID]delta.Delta

// Options describe a Buffer.
type Options struct {
	// Memory is the budget in bytes.
	Memory int64
	Spill  *spill.Space
	// Retry calls write, which may write to a temporary file, and may repeat the call while the disk is full.
	Retry func(write func() error) error
}

// Buffer keeps the changes of all relations until the views have read them. Its methods may be called from any goroutine.
type Buffer struct {
	o     Options
	files files
	mu    struct {
		sync.Mutex
		queues map[delta.RelationID]*queue
		memory int64
		// freed is the channel that Usage returns. It is closed and set to nil when chunks are removed, and Usage creates the next one.
		freed chan struct{}
	}
}

// queue has the chunks of one relation, in their order.
type queue struct {
	chunks []*Chunk
	// backlog is the sum of the chunks' weights.
	backlog int64
	// cachedJoins caches the results of the last calls of Join, which the relation's other readers usually need too.
	cachedJoins []*cachedJoin
}

// Chunk is the change of a relation in one tick, or a part of it.
type Chunk struct {
	Tick schedule.Tick
	// Part says that the relation's change in this tick is split into several chunks.
	Part bool
	// Retracts says that some of the relation's rows have a negative weight.
	Retracts bool
	// Rows is the number of changed rows, and Appends the number of appends that have brought them. Bytes is the size of the chunk's deltas
	// in memory.
	Rows, Appends int
	Bytes         int64
	// Arrivals says which rows of the tick's streams came from which append.
	Arrivals []ivm.Append

	relation delta.RelationID
	// deltas is nil if the chunk is in a file.
	deltas Deltas
	stored *storedChunk
}

// New returns an empty Buffer.
func New(o Options) *Buffer {
	b := &Buffer{o: o, files: files{space: o.Spill}}
	b.mu.queues = map[delta.RelationID]*queue{}
	return b
}

// Add appends a chunk to a relation's queue. deltas has the relation's change in the tick c.Tick, or a part of that change. Add computes the
// chunk's Rows, Retracts and Bytes. The Buffer keeps the deltas, which must not be released or changed afterwards. Readers must not ask for a
// tick before its last chunk has been added.
func (b *Buffer) Add(relation delta.RelationID, c Chunk, deltas Deltas) error {
	c.relation, c.Rows = relation, deltas[relation].Len()
	c.Retracts = slices.ContainsFunc(deltas[relation].Weights, func(w int64) bool { return w < 0 })
	for _, d := range deltas {
		if d.Rows == nil {
			continue
		}
		c.Bytes += int64(processors.Batch{Rows: d.Rows}.Bytes()+8*len(d.Weights)) + d.Rows.NumCols()*columnOverhead
		for _, column := range d.Rows.Columns() {
			column.NullN() // This fills the array's cached null count, on which concurrent readers would otherwise race.
		}
	}
	return b.o.Retry(func() (err error) {
		c.deltas = deltas
		if c.Bytes > 0 && !b.fits(c.Bytes) {
			c.deltas = nil
			if c.stored, err = b.files.write(deltas); err != nil {
				return err
			}
		}
		b.enqueue(&c)
		return nil
	})
}

func (b *Buffer) fits(bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.memory+bytes > maxMemory {
		return false
	}
	return b.mu.memory <= b.o.Memory || bytes <= smallChunk && b.mu.memory <= 2*b.o.Memory
}

func (b *Buffer) enqueue(c *Chunk) {
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.mu.queues[c.relation]
	if q == nil {
		q = &queue{}
		b.mu.queues[c.relation] = q
	}
	if n := len(q.chunks); n > 0 && q.chunks[n-1].Tick == c.Tick {
		q.chunks[n-1].Part, c.Part = true, true
	}
	q.chunks = append(q.chunks, c)
	q.backlog += c.weight()
	b.mu.memory += c.memory()
}

func (c *Chunk) overhead() int64 { return chunkOverhead + appendBytes*int64(len(c.Arrivals)) }

func (c *Chunk) weight() int64 { return c.Bytes + overheadWeight*c.overhead() }

func (c *Chunk) memory() int64 {
	if c.stored != nil {
		return c.overhead()
	}
	return c.overhead() + c.Bytes
}

// FindBacklogs returns the relations whose chunks, in memory or on disk, amount to more than the given number of bytes.
func (b *Buffer) FindBacklogs(bytes int64) (relations []delta.RelationID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, q := range b.mu.queues {
		if q.backlog > bytes {
			relations = append(relations, id)
		}
	}
	return relations
}

// Range returns the chunks of a relation in the ticks (from, to]. They are valid until Trim removes them.
func (b *Buffer) Range(relation delta.RelationID, from, to schedule.Tick) []*Chunk {
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.mu.queues[relation]
	if q == nil {
		return nil
	}
	return slices.Clone(q.chunks[q.indexAfter(from):q.indexAfter(to)])
}

// CountRows returns the number of changed rows that a relation has in the ticks (from, to].
func (b *Buffer) CountRows(relation delta.RelationID, from, to schedule.Tick) (rows int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if q := b.mu.queues[relation]; q != nil {
		for _, c := range q.chunks[q.indexAfter(from):q.indexAfter(to)] {
			rows += c.Rows
		}
	}
	return rows
}

// indexAfter returns the index of the first chunk after a tick.
func (q *queue) indexAfter(t schedule.Tick) int {
	i, _ := slices.BinarySearchFunc(q.chunks, t, func(c *Chunk, t schedule.Tick) int {
		if c.Tick <= t {
			return -1
		}
		return 1
	})
	return i
}

// Revoke removes a relation's chunks of the tick t. No reader may have asked for them yet.
func (b *Buffer) Revoke(relation delta.RelationID, t schedule.Tick) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if q := b.mu.queues[relation]; q != nil {
		first := q.indexAfter(t - 1)
		b.free(q, q.chunks[first:])
		q.chunks = q.chunks[:first]
	}
}

// Trim removes the chunks that all readers have processed. The function consumed returns, for a relation, the last tick that all its readers
// have processed.
func (b *Buffer) Trim(consumed func(delta.RelationID) schedule.Tick) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, q := range b.mu.queues {
		n := q.indexAfter(consumed(id))
		// A cached result is dropped if its range begins with one of the n chunks that are removed.
		q.cachedJoins = slices.DeleteFunc(q.cachedJoins, func(j *cachedJoin) bool { return n > 0 && j.first.Tick <= q.chunks[n-1].Tick })
		b.free(q, q.chunks[:n])
		if q.chunks = q.chunks[n:]; len(q.chunks) == 0 {
			delete(b.mu.queues, id)
		}
	}
}

func (b *Buffer) free(q *queue, chunks []*Chunk) {
	for _, c := range chunks {
		q.backlog -= c.weight()
		b.mu.memory -= c.memory()
		if c.stored != nil {
			b.files.free(c.stored)
		}
	}
	clear(chunks)
	if len(chunks) > 0 && b.mu.freed != nil {
		close(b.mu.freed)
		b.mu.freed = nil
	}
}

// RemoveFiles deletes the temporary files all of whose chunks Trim has removed. Trim does not delete them itself, because that is slow.
func (b *Buffer) RemoveFiles() { b.files.removeUnused() }

// Usage returns the bytes that the Buffer has in memory and on disk, and a channel that is closed when some of them have been freed.
func (b *Buffer) Usage() (memory, disk int64, freed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.freed == nil {
		b.mu.freed = make(chan struct{})
	}
	return b.mu.memory, b.files.bytes.Load(), b.mu.freed
}

// Close removes all chunks. The Buffer must not be used afterwards.
func (b *Buffer) Close() {
	// With the greatest tick number, Trim removes every chunk.
	b.Trim(func(delta.RelationID) schedule.Tick { return ^schedule.Tick(0) })
	b.RemoveFiles()
}
