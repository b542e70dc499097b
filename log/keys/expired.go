package keys

import (
	"bytes"
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// A key's last record must be known even after it has expired. For that, the index stores two things beside its entries: whether a
// partition's entries were ever lost, and the aborted transactions that the log has forgotten, whose records must not count.

// Begin notes that a partition has an index from now on. lost says that it had one before, whose entries of expired records are gone.
func (x *Index) Begin(p log.Partition, lost bool) error {
	value := []byte{0}
	if lost {
		value[0] = 1
	}
	return wrap("mark", x.db.Set(partitionKey(spaceBegun, p), value, pebble.NoSync))
}

// Begun returns the partitions that were passed to Begin, each with its value of lost.
func (x *Index) Begun() (lost map[log.Partition]bool, err error) {
	lost = map[log.Partition]bool{}
	return lost, x.scan(nil, []byte{spaceBegun}, []byte{spaceBegun + 1}, func(key, value []byte) error {
		if len(key) != partitionSize || len(value) != 1 {
			return errs.New(errs.Corrupt, "key index: the mark of a partition is malformed")
		}
		lost[decodePartition(key)] = value[0] != 0
		return nil
	})
}

// KeepAborted remembers aborted transactions that the log is about to forget. They are durable at the next Sync.
func (x *Index) KeepAborted(p log.Partition, txns []log.AbortedTxn) error {
	b := x.db.NewBatch()
	for _, t := range txns {
		if err := b.Set(abortedKey(p, t.Producer, t.Last), binary.AppendVarint(nil, t.First), nil); err != nil {
			return wrap("add", err)
		}
	}
	return wrap("commit", b.Commit(pebble.NoSync))
}

// Aborted reports whether an entry belongs to a transaction that was passed to KeepAborted.
func (x *Index) Aborted(p log.Partition, e Entry) (bool, error) {
	it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: abortedKey(p, e.Producer, e.Offset), UpperBound: abortedKey(p, e.Producer+1, 0)})
	if err != nil {
		return false, wrap("read", err)
	}
	defer it.Close()
	if !it.First() {
		return false, wrap("read", it.Error())
	}
	first, _ := binary.Varint(it.Value())
	return first <= e.Offset, nil
}

// Holding reports for each of the first n partitions of a topic whether it may have entries of a key.
func (x *Index) Holding(topic log.TopicID, n int32, name Name) ([]bool, error) {
	if n == 1 {
		return []bool{true}, nil // reading the entries is no slower than this check
	}
	it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: partitionKey(spaceEntry, log.Partition{Topic: topic}),
		UpperBound: partitionKey(spaceEntry, log.Partition{Topic: topic, Index: n})})
	if err != nil {
		return nil, wrap("read", err)
	}
	defer it.Close()
	holding := make([]bool, n)
	for i := range n {
		first := entryKey(log.Partition{Topic: topic, Index: i}, name, 0)
		holding[i] = it.SeekGE(first) && bytes.HasPrefix(it.Key(), first[:entrySize-offsetSize])
		if err := it.Error(); err != nil {
			return nil, wrap("read", err)
		}
	}
	return holding, nil
}
