package node

import (
	"context"
	"errors"
	"strconv"
	"time"

	doorhttp "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// ownTopics are the topics in which every node records what its clients do, with their retention.
var ownTopics = map[string]time.Duration{AuditTopic: auditKept, doorhttp.HistoryTopic: doorhttp.HistoryKept}

// forwardPause is the time between two tries to reach a leader.
const forwardPause = 100 * time.Millisecond

// errNoPeers is the answer of a follower over a Kafka cluster, which has no connection to the writer.
var errNoPeers = errs.New(errs.Unsupported, "a follower over a Kafka cluster writes nothing")

// appendOwn appends a batch to one of ownTopics, through the leader. It tries until ctx ends, so a change of leader may repeat a batch and loses none.
func (n *Node) appendOwn(ctx context.Context, topic string, batch []byte) error {
	for {
		var err error
		if t := n.term(); t.leads {
			err = n.appendOwnAsLeader(ctx, t, topic, batch)
			if n.replica == nil || !errors.Is(err, log.ErrNotLeader) && !errors.Is(err, log.ErrUndecided) {
				return err
			}
		} else if err = n.forward(ctx, topic, batch); err == nil || errors.Is(err, errNoPeers) {
			return err
		}
		if clock.Sleep(ctx, forwardPause); ctx.Err() != nil {
			return err
		}
	}
}

func (n *Node) appendOwnAsLeader(ctx context.Context, t *term, name string, batch []byte) error {
	if n.replica != nil && log.Recovering(t.ready) != nil {
		return log.ErrNotLeader
	}
	topic, ok := t.log.Topic(name)
	if !ok {
		_, err := t.database.CreateTopic(ctx, name, 1, map[string]string{"retention.ms": strconv.FormatInt(ownTopics[name].Milliseconds(), 10)})
		if topic, ok = t.log.Topic(name); !ok { // a follower's batch may have created it meanwhile
			return err
		}
	}
	_, err := log.Commit(ctx, t.log, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}})
	return err
}

func (n *Node) forward(context.Context, string, []byte) error { return errNoPeers }
