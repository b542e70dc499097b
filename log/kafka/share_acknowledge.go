package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/share"
)

// shareAcknowledge applies a share group member's acknowledgements of its records (KIP-932), and answers when they are durable.
func (s *Server) shareAcknowledge(ctx context.Context, r *request, q *kmsg.ShareAcknowledgeRequest) answer {
	a := kmsg.NewPtrShareAcknowledgeResponse()
	who := shareMemberID{stringOrEmpty(q.GroupID), stringOrEmpty(q.MemberID)}
	if q.ShareSessionEpoch == firstEpoch { // Only a ShareFetch can open a session.
		a.ErrorCode, a.ErrorMessage = kerr.InvalidShareSessionEpoch.Code, message(kerr.InvalidShareSessionEpoch)
		return answer{response: a}
	}
	// The request adds and forgets no partitions. If it closes the session, ended has the partitions whose records must be released.
	_, ended, err := s.shareSessions.begin(who, r.conn, q.ShareSessionEpoch, nil, nil)
	if err != nil {
		a.ErrorCode, a.ErrorMessage = errorCode(err), message(err)
		return answer{response: a}
	}
	var allAcks []*partitionAcks
	for i := range q.Topics {
		for _, p := range q.Topics[i].Partitions {
			allAcks = append(allAcks, &partitionAcks{partition: log.Partition{Topic: q.Topics[i].TopicID, Index: p.Partition}, acks: acksOf(p.AcknowledgementBatches)})
		}
	}
	s.acknowledge(ctx, r, who, allAcks, q.IsRenewAck)
	s.shares.release(who, ended)
	a.AcquisitionLockTimeoutMillis = int32(s.shares.settings(who.group).Lock.Milliseconds())
	for i := range q.Topics {
		t := kmsg.NewShareAcknowledgeResponseTopic()
		t.TopicID = q.Topics[i].TopicID
		for range q.Topics[i].Partitions {
			p := kmsg.NewShareAcknowledgeResponseTopicPartition()
			p.Partition, p.ErrorCode, p.ErrorMessage = allAcks[0].partition.Index, errorCode(allAcks[0].err), message(allAcks[0].err)
			p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = s.options.NodeID, s.log.LeaderEpoch()
			t.Partitions = append(t.Partitions, p)
			allAcks = allAcks[1:]
		}
		a.Topics = append(a.Topics, t)
	}
	return answer{response: a}
}

// acknowledge authorizes, validates and applies a member's acknowledgements, and sets the error of each. It accepts renewals of locks only
// if the request has announced them (renews), and the group allows them.
func (s *Server) acknowledge(ctx context.Context, r *request, who shareMemberID, allAcks []*partitionAcks, renews bool) {
	var refused error
	if !renews {
		refused = &codedError{kerr.InvalidRequest, "the request does not say that it renews locks"}
	} else if !s.shares.settings(who.group).renew {
		refused = &codedError{kerr.InvalidRecordState, "the group's locks may not be renewed"}
	}
	renewal := func(one share.Ack) bool { return slices.Contains(one.Verdicts, share.Renew) }
	var checked []*partitionAcks
	for _, a := range allAcks {
		if a.err = s.checkShareAccess(r, a.partition); a.err == nil {
			a.err = share.Check(a.acks)
		}
		if a.err == nil && refused != nil && slices.ContainsFunc(a.acks, renewal) {
			a.err = refused
		}
		if a.err == nil {
			checked = append(checked, a)
		}
	}
	if len(checked) > 0 {
		s.shares.acknowledge(ctx, who, checked)
	}
}
