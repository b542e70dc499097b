package record

import (
	"sort"

	"github.com/miracledb/miracledb/log"
)

// Aborted are aborted transactions of a partition by producer, each producer's in the order of their offsets.
type Aborted map[int64][]log.AbortedTxn

// AllAborted loads all aborted transactions with records in the offsets [from, to) into memory.
func AllAborted(l log.Log, p log.Partition, from, to int64) (Aborted, error) {
	a := Aborted{}
	for from < to {
		txns, upTo, err := l.Aborted(p, from, to)
		if err != nil {
			return nil, err
		}
		a.add(txns)
		from = upTo
	}
	return a, nil
}

// add adds the next result of log.Log.Aborted. That may repeat transactions from the end of the previous result.
func (a Aborted) add(txns []log.AbortedTxn) {
	for _, one := range txns {
		of := a[one.Producer]
		if n := len(of); n == 0 || of[n-1] != one {
			a[one.Producer] = append(of, one)
		}
	}
}

// Has reports whether a producer's transactional record, or its marker, belongs to an aborted transaction.
func (a Aborted) Has(producer, offset int64) bool {
	of := a[producer]
	i := sort.Search(len(of), func(i int) bool { return of[i].Last >= offset })
	return i < len(of) && of[i].First <= offset
}

// AbortedCursor reports aborted records to a reader that scans a partition in offset order. It holds the result of one call of log.Log's
// Aborted at a time.
type AbortedCursor struct {
	log       log.Log
	partition log.Partition
	to        int64
	from      int64 // known covers the offsets [from, upTo)
	upTo      int64
	known     Aborted
}

// NewAbortedCursor returns a cursor for the offsets of a partition below to.
func NewAbortedCursor(l log.Log, p log.Partition, to int64) *AbortedCursor {
	return &AbortedCursor{log: l, partition: p, to: to}
}

// From loads the aborted transactions from an offset on, unless they are loaded already, and returns the offset at which they end. The cursor
// can then classify records below that offset that are read after the call.
func (c *AbortedCursor) From(offset int64) (upTo int64, err error) {
	if c.known != nil && c.from <= offset && offset < c.upTo {
		return c.upTo, nil
	}
	txns, upTo, err := c.log.Aborted(c.partition, offset, c.to)
	if err != nil {
		return 0, err
	}
	c.from, c.upTo, c.known = offset, upTo, Aborted{}
	c.known.add(txns)
	return upTo, nil
}

// HasBatch reports whether a data batch belongs to an aborted transaction.
func (c *AbortedCursor) HasBatch(b *Batch) (bool, error) {
	if !b.Transactional() || b.Control() {
		return false, nil
	}
	if _, err := c.From(b.BaseOffset); err != nil {
		return false, err
	}
	return c.known.Has(b.ProducerID, b.BaseOffset), nil
}
