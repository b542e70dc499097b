package feed

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
)

// The share is the memory limit of all subscribers together (memory.go). Three kinds of readers need working memory: a pass reads for one
// subscriber that catches up, a channel reads a query's changes once for all its subscribers, and a circuit computes a live query. A turn
// is one slot of a semaphore that bounds concurrent reads. Room is a number of bytes reserved for large (wide) rows.

const (
	// turnBytes is about the most that a read of ordinary rows takes. The subscribers' own reads have one turn for each turnBytes of the
	// share, and at least leastTurns.
	turnBytes  = 16 * limit.MiB
	leastTurns = 4
	// The channels of a relation have one turn for each relationTurnBytes of the share, within these bounds. Its circuits have half as
	// many, because they run no query during a turn.
	relationTurnBytes                     = 4 * limit.MiB
	leastRelationTurns, mostRelationTurns = 2, 8
	// readPatience is how long a channel keeps its turn, because its query may be slow.
	readPatience = time.Second
	// A row is wide from 1/wideDivisor of the share on, but never below leastWide.
	wideDivisor = 128
	leastWide   = 512 * limit.KiB
	// copiesOfRow is about how often a row is in memory on its way from the store to a message.
	copiesOfRow = 8
	// widthLifetime is how long after its last wide row a relation is expected to have more.
	widthLifetime = 2 * time.Second
)

// admission bounds the working memory of all passes, channels and circuits. One change wakes them all, and each makes its own copies of a
// row.
//
// A read begins with a turn, which suffices for ordinary rows. The size of a row is known only once it has been read, so the first read
// that meets a wide one records its width at the relation, and exchanges its turn for room in proportion. The other reads of the relation
// then wait for room before they fetch a row. A read never waits while it has a turn or room, so there is no deadlock, and reads of wide
// rows do not delay those of other relations' ordinary rows.
type admission struct {
	size         limit.Bytes
	passes, room *gate
	mu           struct {
		sync.Mutex
		relations map[delta.RelationID]*relationReads
	}
}

// gate is a semaphore whose holders can see that others wait.
type gate struct {
	*semaphore.Weighted
	waiting atomic.Int64
}

func newGate(size limit.Bytes) *gate { return &gate{Weighted: semaphore.NewWeighted(int64(size))} }

// relationReads exists while a relation is read or has a width. The mutex of admission guards its changes.
type relationReads struct {
	id                 delta.RelationID
	users              int
	channels, circuits *gate
	width              atomic.Int64
	expiry             *time.Timer // of width
	// Only the first read of each line waits for room, so that relations alternate, as do circuits and plain queries.
	circuitLine, plainLine *gate
}

func newAdmission(size limit.Bytes) *admission {
	a := &admission{size: size, passes: newGate(max(size/turnBytes, leastTurns)), room: newGate(size)}
	a.mu.relations = map[delta.RelationID]*relationReads{}
	return a
}

func (a *admission) isWide(bytes int64) bool {
	return bytes >= int64(max(a.size/wideDivisor, leastWide))
}

// enter returns the state of a relation. The caller must call leave.
func (a *admission) enter(id delta.RelationID) *relationReads {
	a.mu.Lock()
	defer a.mu.Unlock()
	rel := a.mu.relations[id]
	if rel == nil {
		turns := min(max(a.size/relationTurnBytes, leastRelationTurns), mostRelationTurns)
		rel = &relationReads{id: id, channels: newGate(turns), circuits: newGate(turns / 2), circuitLine: newGate(1), plainLine: newGate(1)}
		a.mu.relations[id] = rel
	}
	rel.users++
	return rel
}

func (a *admission) leave(rel *relationReads) {
	a.mu.Lock()
	defer a.mu.Unlock()
	rel.users--
	if rel.users == 0 {
		delete(a.mu.relations, rel.id)
	}
}

// recordWidth makes the reads of a relation expect rows of a size.
func (a *admission) recordWidth(rel *relationReads, bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	rel.width.Store(max(rel.width.Load(), bytes))
	if rel.expiry == nil || !rel.expiry.Stop() {
		rel.users++
	}
	rel.expiry = time.AfterFunc(widthLifetime, func() {
		if a.room.waiting.Load() > 0 { // Each new read would fetch a row, and then wait with it.
			a.recordWidth(rel, 0)
		} else {
			rel.width.Store(0)
		}
		a.leave(rel)
	})
}

// Permit is one goroutine's permission to read rows and work on them. It holds a turn, room for wide rows, or nothing.
type Permit struct {
	admission *admission
	gate      *gate // nil if it holds nothing
	line      *gate // in which it waits for room, once it has begun a read
	weight    int64
	patience  *time.Timer // returns the turn of a channel early
	// declinesRoom makes Cover fail with errLarge instead of taking room.
	declinesRoom bool
}

// NewPermit returns a permit that holds nothing, for Stored.With.
func (f *Feed) NewPermit() *Permit { return &Permit{admission: f.share.reads} }

// begin waits for a slot of the semaphore turns or, if the relation has wide rows, for room.
func (p *Permit) begin(ctx context.Context, rel *relationReads, turns *gate) error {
	p.line = rel.plainLine
	if turns == rel.circuits {
		p.line = rel.circuitLine
	}
	if p.gate == nil && rel.width.Load() == 0 {
		if err := p.acquire(ctx, turns, 1); err != nil {
			return err
		}
		if turns == rel.channels {
			p.patience = time.AfterFunc(readPatience, func() { turns.Release(1) })
		}
	}
	return p.Cover(ctx, rel.width.Load())
}

// coverRow is Cover for a change that has been read from a relation. Either row may be nil.
func (p *Permit) coverRow(ctx context.Context, rel *relationReads, before, after row.Row) error {
	if bytes := before.Bytes() + after.Bytes(); p.admission.isWide(bytes) {
		p.admission.recordWidth(rel, bytes)
	}
	return p.Cover(ctx, rel.width.Load())
}

// Cover waits until the holder may work on rows of a total size. A permit that has room keeps it and does not wait again, because
// all waiting reads would otherwise come to hold rows.
func (p *Permit) Cover(ctx context.Context, bytes int64) error {
	a := p.admission
	if p.hasRoom() || !a.isWide(bytes) {
		return nil
	}
	if p.declinesRoom {
		return errLarge
	}
	p.Release()
	if p.line != nil {
		a.room.waiting.Add(1)
		defer a.room.waiting.Add(-1)
		if p.line.Acquire(ctx, 1) != nil {
			return context.Cause(ctx)
		}
		defer p.line.Release(1)
	}
	return p.acquire(ctx, a.room, min(max(copiesOfRow*bytes, int64(turnBytes)), int64(a.size)))
}

func (p *Permit) acquire(ctx context.Context, g *gate, weight int64) error {
	if !g.TryAcquire(weight) {
		g.waiting.Add(1)
		defer g.waiting.Add(-1)
		if g.Acquire(ctx, weight) != nil {
			return context.Cause(ctx)
		}
	}
	p.gate, p.weight = g, weight
	return nil
}

func (p *Permit) hasRoom() bool { return p.gate == p.admission.room }

// isAwaited reports whether another read waits for what the permit holds.
func (p *Permit) isAwaited() bool { return p.gate != nil && p.gate.waiting.Load() > 0 }

// endTurn is Release, except that room is kept.
func (p *Permit) endTurn() {
	if !p.hasRoom() {
		p.Release()
	}
}

// Release returns what the permit holds. The permit may be used again.
func (p *Permit) Release() {
	if p.gate != nil && (p.patience == nil || p.patience.Stop()) {
		p.gate.Release(p.weight)
	}
	p.gate, p.patience = nil, nil
}
