package log

import "time"

// TxnProducer is the producer that currently owns a Kafka transactional id. A client that presents an older epoch is fenced.
type TxnProducer struct {
	ID    int64
	Epoch int16
}

// NoProducer stands for a client that has no producer id yet.
var NoProducer = TxnProducer{-1, -1}

// TxnOffset is a record that a transaction writes to OffsetsTopic when it commits. log/kafka encodes its key and value.
type TxnOffset struct {
	Group      string
	Key, Value []byte
	// At is its offset in OffsetsTopic, once the transaction has committed.
	At int64
}

// TxnRange locates the records of one committed transaction in one partition: those of its producer in the offsets [First, Marker). In the
// built-in log, First is never below the partition's start offset at the end of the transaction.
type TxnRange struct {
	Partition     Partition
	Producer      int64
	First, Marker int64
}

// AbortedTxn is an aborted transaction in one partition. Readers of committed records skip its producer's transactional records from the
// offset First to Last, which is the offset of its marker.
type AbortedTxn struct {
	Producer    int64
	First, Last int64
}

// MaxTxnTimeout is the default of transaction.max.timeout.ms. See Properties.TxnTimeoutLimit and LongestTxn.
const MaxTxnTimeout = 15 * time.Minute

// TxnStatus is the state of a transactional id, by Kafka's names.
type TxnStatus string

// The states.
const (
	TxnEmpty     TxnStatus = "Empty"
	TxnOngoing   TxnStatus = "Ongoing"
	TxnCommitted TxnStatus = "CompleteCommit"
	TxnAborted   TxnStatus = "CompleteAbort"
)

// Txn is a transactional id and its newest transaction.
type Txn struct {
	ID         string
	Producer   TxnProducer
	Status     TxnStatus
	Timeout    time.Duration
	Started    time.Time // of the ongoing transaction
	Partitions []Partition
}

// Attribute bits of a record batch, in the low byte of its attributes (DefaultRecordBatch.java).
const (
	atAttributesLow  = 22
	transactionalBit = 0x10
	controlBit       = 0x20
)

// Effective returns the batches whose records take effect with this append. It leaves out transaction markers, and the batches of a Kafka
// transaction, which take effect when it commits (see Commits).
func (e *Entry) Effective() []PartitionBatch {
	ordinary := func(b *PartitionBatch) bool {
		return len(b.Batch) <= atAttributesLow || b.Batch[atAttributesLow]&(transactionalBit|controlBit) == 0
	}
	for i := range e.Batches {
		if ordinary(&e.Batches[i]) {
			continue
		}
		var out []PartitionBatch // The list is copied only if some batch must be left out.
		for j := range e.Batches {
			if ordinary(&e.Batches[j]) {
				out = append(out, e.Batches[j])
			}
		}
		return out
	}
	return e.Batches
}
