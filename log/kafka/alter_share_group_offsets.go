package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// alterShareGroupOffsets sets the start offsets of a share group that has no members.
func (s *Server) alterShareGroupOffsets(ctx context.Context, r *request, q *kmsg.AlterShareGroupOffsetsRequest) answer {
	a := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	err := s.shares.checkCanSetOffsets(q.GroupID)
	to := map[log.Partition]int64{}
	for _, want := range q.Topics {
		t := kmsg.NewAlterShareGroupOffsetsResponseTopic()
		topic, unknown := s.findTopic(r, want.Topic)
		t.Topic, t.TopicID = want.Topic, topic.ID
		for _, one := range want.Partitions {
			p := kmsg.NewAlterShareGroupOffsetsResponseTopicPartition()
			p.Partition = one.Partition
			fault := unknown
			if fault == nil && (one.Partition < 0 || one.Partition >= topic.Partitions) {
				fault = kerr.UnknownTopicOrPartition
			}
			p.ErrorCode, p.ErrorMessage = errorCode(fault), message(fault)
			if fault == nil {
				to[log.Partition{Topic: topic.ID, Index: one.Partition}] = max(-1, one.StartOffset) // -1 removes the group's offset.
			}
			t.Partitions = append(t.Partitions, p)
		}
		a.Topics = append(a.Topics, t)
	}
	if err == nil {
		err = s.shares.checkLimits(q.GroupID, len(to))
	}
	if err == nil {
		err = s.shares.setOffsets(ctx, q.GroupID, to)
	}
	a.ErrorCode, a.ErrorMessage = errorCode(err), message(err)
	if err != nil {
		a.Topics = nil
	}
	return answer{response: a}
}
