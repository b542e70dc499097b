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
)

// ownTopics are the topics in which every node records what its clients do, with their retention.
var ownTopics = map[string]time.Duration{AuditTopic: auditKept, httpapi.HistoryTopic: httpapi.HistoryKept}

const (
	// forwardMethod takes the name of one of ownTopics, a newline, and a record batch.
	forwardMethod = "node.Append"
	// forwardWithin ends a call to a leader that may have been replaced, and forwardPause lies between two tries.
	forwardWithin = 5 * time.Second
	forwardPause  = 100 * time.Millisecond
)

// errNoPeers is the answer of a follower over a Kafka cluster, which has no connection to the writer.
var errNoPeers = errs.New(errs.Unsupported, "a follower of a Kafka cluster is read-only")

// appendOwn appends a batch to one of ownTopics, through the leader. It tries until ctx ends, so a change of leader may repeat a batch and loses none.
func (n *Node) appendOwn(ctx context.Context, topic string, batch []byte) error {
	for {
		var err error
		role, _ := n.role()
		if t := n.term(); t.leads && t.continues(role) {
			err = n.appendOwnAsLeader(ctx, t, topic, batch)
			if !n.lostLead(err) {
				return err
			}
		} else if err = n.forward(ctx, topic, batch); err == nil || errors.Is(err, errNoPeers) {
			return err
		}
		clock.Sleep(ctx, forwardPause)
		if ctx.Err() != nil {
			return err
		}
	}
}

func (n *Node) appendOwnAsLeader(ctx context.Context, t *term, name string, batch []byte) error {
	if n.traits.failsOver && (!t.leads || log.Recovering(t.ready) != nil) {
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

// takeForwarded answers forwardToLeader.
func (n *Node) takeForwarded(ctx context.Context, request []byte) ([]byte, error) {
	topic, batch, _ := bytes.Cut(request, []byte("\n"))
	if string(topic) == logoutSubject {
		return nil, identity.RecordLogout(ctx, n.term().log, batch)
	}
	if _, own := ownTopics[string(topic)]; !own {
		return nil, errs.New(errs.Invalid, "members do not forward records of topic %.100q", topic)
	}
	return nil, n.appendOwnAsLeader(ctx, n.term(), string(topic), batch)
}
