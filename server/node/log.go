package node

import (
	"context"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
)

// Log is the node's log: its own, or a Kafka cluster.
type Log interface {
	httpapi.Log
	AdmitTxns(log.TxnHook)
	RefuseUntil(ready <-chan struct{})
	Run(context.Context) error
	Close() error
}

func (n *Node) openLog(ctx context.Context) error {
	if len(n.config.Brokers) == 0 {
		if err := n.dir.follows(""); err != nil {
			return err
		}
		options := n.config.Log
		options.Dir = n.dir.dir(backup.LogFolder)
		options.Rows = func(ctx context.Context, t log.Topic) (log.Rows, bool) { return n.compaction.Rows(ctx, t) } // asked once the log runs
		options.Cluster = n.clusterOptions()
		options.Keeps, options.Released = n.keeps, n.holdReleased
		options.BeforeRemoval = func(ctx context.Context, p log.Partition, below int64) error {
			return n.trees().BeforeRemoval(ctx, p, below)
		}
		if retention := n.config.TableLogRetention; retention > 0 {
			options.Cut, options.CutRoll = n.cutOf, retention/cutSteps
		}
		options.Uncompacted = func(topic string, partition int32, err error) {
			n.slog.Warn("a partition could not be compacted", "topic", topic, "partition", partition, "error", err)
		}
		options.Mended = func(topic string, partition int32, damage error) {
			n.slog.Warn("repaired damage on disk: the index of aborted transactions was rebuilt from the records",
				"topic", topic, "partition", partition, "damage", damage)
		}
		l, err := broker.Open(options)
		if err == nil {
			n.Log = l
		}
		return err
	}
	return n.openCluster(ctx)
}
