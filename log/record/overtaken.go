package record

import "math"

// A table applies a producer's transaction at its commit, but consumers and compaction go by offset. If another record of the same key takes
// effect between the transaction's record and its marker, the transaction is "overtaken": the topic ends with a value that the table has replaced.

// trackedKeyBytes bounds the keys that an Overtaking keeps in memory, each with keyOverhead.
const trackedKeyBytes, keyOverhead = 16 << 20, 64

// Overtaking follows the keys of one transaction through the batches of its partition, up to its marker.
type Overtaking struct {
	producer int64
	size     int
	last     map[string]*lastWrite
	// undecided has, for each other open transaction, the offsets at which it has written those keys.
	undecided map[int64]map[*lastWrite]int64
	it        Iterator
	// Rest is the offset from which the transaction's new keys are left to another pass, or math.MaxInt64.
	Rest int64
}

// lastWrite is a transaction's last record of a key.
type lastWrite struct {
	offset      int64
	isOvertaken bool
}

// NewOvertaking begins a pass for a producer's transaction.
func NewOvertaking(producer int64) *Overtaking {
	return &Overtaking{producer: producer, last: map[string]*lastWrite{}, undecided: map[int64]map[*lastWrite]int64{}, Rest: math.MaxInt64}
}

// Visit takes the next batch. isDeferred says that its records take effect with a marker.
func (o *Overtaking) Visit(b Batch, isDeferred bool) error {
	if b.Control() {
		isCommit := Commits(b)
		for last, offset := range o.undecided[b.ProducerID] {
			last.isOvertaken = last.isOvertaken || isCommit && last.offset < offset
		}
		delete(o.undecided, b.ProducerID)
		return nil
	}
	isOwn := isDeferred && b.ProducerID == o.producer
	if isOwn && o.size > trackedKeyBytes {
		o.Rest = min(o.Rest, b.BaseOffset)
	} else if !isOwn && isDeferred && o.undecided[b.ProducerID] == nil {
		o.undecided[b.ProducerID] = map[*lastWrite]int64{}
	}
	return o.it.EachInPlace(b.Bytes, func(_ int32, r *Record) error {
		switch last := o.last[string(r.Key)]; {
		case r.Key == nil, last == nil && (!isOwn || r.Offset >= o.Rest):
		case last == nil:
			o.last[string(r.Key)] = &lastWrite{offset: r.Offset}
			o.size += len(r.Key) + keyOverhead
		case isOwn:
			*last = lastWrite{offset: r.Offset}
		case isDeferred:
			o.undecided[b.ProducerID][last] = r.Offset
		default:
			last.isOvertaken = true
		}
		return nil
	})
}

// Keys returns the keys for which the transaction is overtaken.
func (o *Overtaking) Keys() (keys []string) {
	for key, last := range o.last {
		if last.isOvertaken {
			keys = append(keys, key)
		}
	}
	return keys
}
