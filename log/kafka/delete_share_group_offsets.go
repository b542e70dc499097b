package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// deleteShareGroupOffsets deletes the offsets that a share group without members has in some topics.
func (s *Server) deleteShareGroupOffsets(ctx context.Context, r *request, q *kmsg.DeleteShareGroupOffsetsRequest) answer {
	a := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	err := s.shares.checkCanSetOffsets(q.GroupID)
	gone := map[log.Partition]int64{} // setOffsets removes the offsets that are set to -1.
	offsets := s.shares.offsets(q.GroupID)
	for _, want := range q.Topics {
		t := kmsg.NewDeleteShareGroupOffsetsResponseTopic()
		topic, fault := s.findTopic(r, want.Topic)
		t.Topic, t.TopicID = want.Topic, topic.ID
		before := len(gone)
		for _, o := range offsets {
			if fault == nil && o.partition.Topic == topic.ID {
				gone[o.partition] = -1
			}
		}
		if fault == nil && len(gone) == before {
			fault = kerr.UnknownTopicOrPartition
		}
		t.ErrorCode, t.ErrorMessage = errorCode(fault), message(fault)
		a.Topics = append(a.Topics, t)
	}
	if err == nil {
		err = s.shares.setOffsets(ctx, q.GroupID, gone)
	}
	a.ErrorCode, a.ErrorMessage = errorCode(err), message(err)
	if err != nil {
		a.Topics = nil
	}
	return answer{response: a}
}
