package external

import (
	"context"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// This file has the methods of log.Log for which a Kafka cluster offers less than the built-in log does.

// KeyOffsets: see log.KeyReader. A cluster has no key index. Errors: Invalid.
func (l *Log) KeyOffsets(context.Context, log.Partition, []byte, int64, int) ([]int64, error) {
	return nil, errs.New(errs.Invalid, "topics on a Kafka cluster have no key index")
}

// KeyPartition: see log.KeyReader.
func (l *Log) KeyPartition(context.Context, log.TopicID, []byte) (int32, error) { return -1, nil }

// PositionOfGivenUp implements log.Log. The cluster keeps no record below a partition's start.
func (l *Log) PositionOfGivenUp(p log.Partition, offset int64) (log.Position, error) {
	return l.PositionOf(p, offset)
}

// Members implements log.Log. Only a Member knows of other nodes.
func (l *Log) Members() []log.Member { return nil }

// Shared implements log.Log.
func (l *Log) Shared() log.SharedLog { return l }

// Txns lists the transactions of other clients that the log's topics have seen: the newest of each producer. Its transactional id, epoch and
// timeout are known only to the cluster (kafka-transactions.sh).
func (l *Log) Txns() []log.Txn {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.txns()
}
