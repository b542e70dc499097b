package node

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/peerset"
)

// Only the leader writes the log, but followers also have records to write, such as audit events. They forward those records to the leader.

// ownTopics are the topics in which every node records what its clients do, with their retention.
var ownTopics = map[string]time.Duration{AuditTopic: auditRetention, httpapi.HistoryTopic: httpapi.HistoryKept}

// appendOwn appends a batch to one of ownTopics, through the leader. While there is no leader to take the batch, it retries until ctx ends.
// A change of leader may therefore duplicate a batch.
func (n *Node) appendOwn(ctx context.Context, topic string, batch []byte) error {
	for {
		var err error
		role, _ := n.role()
		if t := n.term(); t.Leads && t.Continues(role) {
			err = n.appendOwnAsLeader(ctx, t, topic, batch)
			if !n.isLeadershipLost(err) {
				return err
			}
		} else if err = n.parts.Forward(ctx, topic, batch); err == nil || errors.Is(err, mode.ErrNoPeers) {
			return err
		}
		clock.Sleep(ctx, peerset.RetryPause)
		if ctx.Err() != nil {
			return err
		}
	}
}

func (n *Node) appendOwnAsLeader(ctx context.Context, t *term, name string, batch []byte) error {
	if n.traits.FailsOver && (!t.Leads || log.Recovering(t.Ready) != nil) {
		return log.ErrNotLeader
	}
	topic, ok := t.Log.Topic(name)
	if !ok {
		_, err := t.Database.CreateTopic(ctx, name, 1, map[string]string{"retention.ms": strconv.FormatInt(ownTopics[name].Milliseconds(), 10)})
		if topic, ok = t.Log.Topic(name); !ok { // a follower's batch may have created it meanwhile
			return err
		}
	}
	_, err := log.Commit(ctx, t.Log, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}})
	return err
}

// takeForwarded handles, on the leader, a request of peerset.Set.ForwardToLeader.
func (n *Node) takeForwarded(ctx context.Context, request []byte) ([]byte, error) {
	topic, batch, _ := bytes.Cut(request, []byte("\n"))
	if string(topic) == logoutSubject {
		return nil, identity.RecordLogout(ctx, n.term().Log, batch)
	}
	if _, own := ownTopics[string(topic)]; !own {
		return nil, errs.New(errs.Invalid, "members do not forward records of topic %.100q", topic)
	}
	return nil, n.appendOwnAsLeader(ctx, n.term(), string(topic), batch)
}
