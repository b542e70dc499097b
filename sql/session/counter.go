package session

import (
	"context"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file produces the values of sequences. Each sequence has a counter in memory, which reserves a block of values in the log before it
// hands out the first of them. Most values therefore cost no append, and none is handed out twice: after a crash the rest of the block is
// skipped. The blocks grow while a sequence is used heavily.

const (
	// minBlockSize is the size of a sequence's first block of reserved values, and equals PostgreSQL's SEQ_LOG_VALS. A rarely used sequence skips
	// at most this many values at a crash.
	minBlockSize = 32
	// maxBlockSize is the most values that one append reserves. It keeps a load of a million rows at a few dozen appends.
	maxBlockSize = 1 << 16
	// blockGrowthWindow decides the size of the next block of reserved values. The size doubles if the last block was used up within this time.
	// It returns to minBlockSize if the last block has lasted over ten times as long.
	blockGrowthWindow = 10 * time.Second
	// blockRangeDivisor limits a block to the sequence's range divided by this number, so that a smallint sequence loses few values at a crash.
	blockRangeDivisor = 1024
)

// counters has the in-memory state of each sequence that has been used since the Database was created. The key is SequenceInfo.Counter.
type counters struct {
	mu struct {
		sync.Mutex
		byID map[uint64]*counter
	}
}

// counter is the in-memory state of one sequence.
type counter struct {
	mu struct {
		sync.Mutex
		// last and called are PostgreSQL's last_value and is_called: last has been handed out if called is set, and is the next value otherwise.
		last   int64
		called bool
		// left is the number of reserved values that remain. They were reserved with the increment and bounds of info.
		left       int64
		info       catalog.SequenceInfo
		block      int64     // the number of values in the last reserved block
		reservedAt time.Time // when the last block was reserved
	}
}

// counter returns the in-memory state of a sequence. At the first use in a leadership term, it loads that state from the sequence's last record
// in the log. A follower caches no counters, and reads that record each time.
func (d *Database) counter(ctx context.Context, rel *catalog.Relation) (*counter, error) {
	id := rel.Sequence.Counter
	d.counters.mu.Lock()
	c := d.counters.mu.byID[id]
	d.counters.mu.Unlock()
	if c != nil {
		return c, nil
	}
	if err := d.o.WaitApplied(ctx, d.o.Log.End()); err != nil {
		return nil, err
	}
	c = &counter{}
	c.mu.last = rel.Sequence.First
	if n, ok := d.o.Catalog.Count(id); ok {
		c.mu.last, c.mu.called = n.Last, n.Called
	}
	if d.o.Standby {
		return c, nil
	}
	d.counters.mu.Lock()
	defer d.counters.mu.Unlock()
	if other := d.counters.mu.byID[id]; other != nil {
		return other, nil
	}
	if d.counters.mu.byID == nil {
		d.counters.mu.byID = map[uint64]*counter{}
	}
	d.counters.mu.byID[id] = c
	return c, nil
}

// forget drops the counter of a sequence that has been dropped.
func (c *counters) forget(rel *catalog.Relation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.byID, rel.Sequence.Counter)
}

// next returns the next value of the sequence. It fails with 2200H if there is none left.
func (c *counter) next(ctx context.Context, d *Database, rel *catalog.Relation) (int64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	info := *rel.Sequence
	info.Start, info.Cache = 0, 0 // A change of these two options does not invalidate the reserved values.
	if c.mu.left == 0 || c.mu.info != info {
		c.mu.info, c.mu.left = info, 0
		if err := c.reserve(ctx, d, rel); err != nil {
			return 0, err
		}
	}
	if c.mu.called {
		c.mu.last += info.Increment
	}
	c.mu.called = true
	c.mu.left--
	return c.mu.last, nil
}

// reserve writes to the log that the next block of values is in use. The caller holds mu.
func (c *counter) reserve(ctx context.Context, d *Database, rel *catalog.Relation) error {
	info := &c.mu.info
	first := c.mu.last
	if c.mu.called {
		if valuesAfter(info, first) == 0 {
			if !info.Cycle {
				word, bound := "maximum", info.Max
				if info.Increment < 0 {
					word, bound = "minimum", info.Min
				}
				return errs.SQL(codes.SequenceGeneratorLimitExceeded, "nextval: reached %s value of sequence %q (%d)", word, rel.Name, bound)
			}
			// A CYCLE sequence restarts at its other bound. The record that logCounter writes below makes the restart survive a crash.
			first = info.Min
			if info.Increment < 0 {
				first = info.Max
			}
			c.mu.last, c.mu.called = first, false
		} else {
			first += info.Increment
		}
	}
	now := d.o.Clock.Now()
	switch {
	case c.mu.block == 0 || now.Sub(c.mu.reservedAt) > 10*blockGrowthWindow:
		c.mu.block = minBlockSize
	case now.Sub(c.mu.reservedAt) < blockGrowthWindow:
		c.mu.block = min(2*c.mu.block, maxBlockSize)
	}
	c.mu.reservedAt = now
	// The block has n values. It is limited by the current block size, by a share of the sequence's range, and by the values that remain.
	share := max(minBlockSize, (uint64(info.Max)-uint64(info.Min))/blockRangeDivisor)
	n := int64(min(uint64(c.mu.block)-1, share-1, valuesAfter(info, first))) + 1 // The 1 is added last, because valuesAfter+1 could overflow.
	if err := d.logCounter(ctx, rel, catalog.Count{Counter: info.Counter, Last: first + (n-1)*info.Increment, Called: true}); err != nil {
		return err
	}
	c.mu.left = n
	return nil
}

// valuesAfter returns how many values a sequence can produce after n until it reaches its MAXVALUE or MINVALUE.
func valuesAfter(info *catalog.SequenceInfo, n int64) uint64 {
	switch {
	case info.Increment > 0 && n < info.Max:
		return (uint64(info.Max) - uint64(n)) / uint64(info.Increment)
	case info.Increment < 0 && n > info.Min:
		return (uint64(n) - uint64(info.Min)) / uint64(-info.Increment)
	}
	return 0
}

// set implements setval. The next value is last or, if called is set, the value after last.
func (c *counter) set(ctx context.Context, d *Database, rel *catalog.Relation, last int64, called bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := d.logCounter(ctx, rel, catalog.Count{Counter: rel.Sequence.Counter, Last: last, Called: called}); err != nil {
		return err
	}
	c.mu.last, c.mu.called, c.mu.left = last, called, 0
	return nil
}

// save writes the counter's actual value to the log, which gives up the values that are reserved but unused.
func (c *counter) save(ctx context.Context, d *Database, rel *catalog.Relation) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.left == 0 {
		return nil
	}
	c.mu.left = 0 // The reservation ends even after an error, since the record may have been written.
	return d.logCounter(ctx, rel, catalog.Count{Counter: rel.Sequence.Counter, Last: c.mu.last, Called: c.mu.called})
}

func (c *counter) state() (last int64, called bool, left int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.last, c.mu.called, c.mu.left
}

// logCounter writes a sequence's counter to the log, and returns once that is durable.
func (d *Database) logCounter(ctx context.Context, rel *catalog.Relation, n catalog.Count) error {
	if rel.Temporary() {
		return nil // A temporary sequence does not survive a restart.
	}
	// The encoder is told that each topic has one partition. The only record that it writes is the counter's catalog record.
	enc := ingest.NewEncoder(d.o.Clock.Now(), func(log.TopicID) int32 { return 1 }, 0)
	if err := enc.Catalog(&catalog.Record{ID: rel.ID, Count: &n}); err != nil {
		return err
	}
	batches, _, err := enc.Finish()
	if err != nil {
		return err
	}
	t, err := d.o.Log.Submit(ctx, log.Append{Batches: batches})
	if err != nil {
		return err
	}
	return t.Wait(ctx)
}

// SaveCounters gives up the values that sequences have reserved but not used, so that they continue without a gap after a clean shutdown or
// a planned change of leader. Sessions may still be open.
func (d *Database) SaveCounters(ctx context.Context) error {
	for _, rel := range d.o.Catalog.Current().Relations() {
		if rel.Kind != catalog.Sequence {
			continue
		}
		d.counters.mu.Lock()
		c := d.counters.mu.byID[rel.Sequence.Counter]
		d.counters.mu.Unlock()
		if c == nil {
			continue
		}
		if err := c.save(ctx, d, rel); err != nil {
			return err
		}
	}
	return nil
}

// lastValue returns the newest value of a sequence.
func (d *Database) lastValue(ctx context.Context, sequence *catalog.Relation) (int64, error) {
	c, err := d.counter(ctx, sequence)
	if err != nil {
		return 0, err
	}
	last, _, _ := c.state()
	return last, nil
}
