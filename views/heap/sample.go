package heap

import (
	"bytes"
	"context"
	"errors"
	"math/big"
	"math/rand/v2"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
)

// This file draws a random sample of a relation's rows. A small relation is scanned whole. In a large one, the sample is spread over the key
// range in proportion to the sizes of Pebble's files, so that only a few places are read.

const (
	// A relation within both of these limits is sampled by a full scan. A larger one is mostly in sstables, whose sizes show how its rows are
	// distributed over the key range.
	maxFullScanRows, maxFullScanBytes = 300_000, 64 << 20
	// sampleBytes is the approximate limit on the total size of the rows in one sample.
	sampleBytes = 16 << 20
	// sampleRun is how many neighbouring rows a sample of a large relation takes from one place.
	sampleRun = 3
)

// Written returns the number of changes to a relation's rows since the store was opened.
func (s *Store) Written(rel delta.RelationID) int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.mu.written[rel]
}

// Sample returns about n stored values of a relation, chosen at random, and fewer if they are large. Its cost does not grow with the relation.
func (s *Store) Sample(ctx context.Context, rel delta.RelationID, n int) ([][]byte, error) {
	size := s.Stats(rel)
	if size.Rows <= 0 {
		return nil, nil
	}
	// n is lowered so that n rows of average size fit into sampleBytes.
	n = int(min(int64(n), max(1, sampleBytes/max(1, size.Bytes/size.Rows))))
	lo, hi := bounds(spaceRow, rel, nil, nil)
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return nil, wrap("sample", err)
	}
	m := &sampler{ctx: ctx, db: s.db.DB, it: it, random: rand.New(rand.NewPCG(uint64(size.Rows), 0))}
	if size.Rows <= maxFullScanRows && size.Bytes <= maxFullScanBytes {
		m.sampleFullScan(float64(n) / float64(size.Rows))
	} else {
		m.sampleRange(lo, hi, n)
	}
	return m.values, errors.Join(wrap("sample", errors.Join(m.err, it.Close())), ctx.Err())
}

type sampler struct {
	ctx    context.Context
	db     *pebble.DB
	it     *pebble.Iterator
	random *rand.Rand
	values [][]byte
	bytes  int
	err    error
}

func (m *sampler) done() bool { return m.err != nil || m.bytes > 2*sampleBytes || m.ctx.Err() != nil }

func (m *sampler) take() {
	var value []byte
	if value, m.err = m.it.ValueAndErr(); m.err == nil {
		m.values, m.bytes = append(m.values, bytes.Clone(value)), m.bytes+len(value)
	}
}

// sampleFullScan takes each row with the given probability.
func (m *sampler) sampleFullScan(probability float64) {
	for ok := m.it.First(); ok; ok = m.it.Next() {
		if m.random.Float64() < probability {
			m.take()
			if m.done() {
				return
			}
		}
	}
}

// sampleRange takes n rows from [lo, hi). It bisects the key range recursively, and divides n in proportion to the halves' sizes on disk.
func (m *sampler) sampleRange(lo, hi []byte, n int) {
	if n == 0 || m.done() || !m.it.SeekGE(lo) || bytes.Compare(m.it.Key(), hi) >= 0 {
		return
	}
	if n <= sampleRun {
		for ; n > 0 && m.it.Valid() && bytes.Compare(m.it.Key(), hi) < 0 && m.err == nil; n-- {
			m.take()
			m.it.Next()
		}
		return
	}
	first := bytes.Clone(m.it.Key())
	if !m.it.SeekLT(hi) {
		return
	}
	last := bytes.Clone(m.it.Key())
	middle := midpoint(first, last)
	if bytes.Compare(first, middle) >= 0 || bytes.Compare(middle, last) > 0 { // The range cannot be divided.
		m.sampleRange(first, hi, sampleRun)
		return
	}
	below, err := m.db.EstimateDiskUsage(first, middle)
	above, err2 := m.db.EstimateDiskUsage(middle, last)
	if m.err = errors.Join(err, err2); m.err == nil {
		// Adding a random fraction before truncating rounds without bias. Adding 1 to each size avoids a division by zero if no file overlaps
		// either half.
		share := int(float64(n)*float64(below+1)/float64(below+above+2) + m.random.Float64())
		m.sampleRange(first, middle, share)
		m.sampleRange(middle, hi, n-share)
	}
}

// midpoint returns the key halfway between two keys, which it treats as fractions in base 256.
func midpoint(a, b []byte) []byte {
	size := max(len(a), len(b)) + 1
	number := func(key []byte) *big.Int {
		return new(big.Int).SetBytes(append(bytes.Clone(key), make([]byte, size-len(key))...))
	}
	sum := new(big.Int).Add(number(a), number(b))
	return bytes.TrimRight(sum.Rsh(sum, 1).FillBytes(make([]byte, size)), "\x00")
}
