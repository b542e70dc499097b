package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// deleteRecords deletes the records of partitions before an offset, or all records for the offset -1 (KIP-107). If a partition is named
// more than once, its last offset applies.
func (s *Server) deleteRecords(ctx context.Context, r *request, q *kmsg.DeleteRecordsRequest) answer {
	a := kmsg.NewPtrDeleteRecordsResponse()
	last := map[topicPartition]int64{}
	for _, t := range q.Topics {
		for _, p := range t.Partitions {
			last[topicPartition{t.Topic, p.Partition}] = p.Offset
		}
	}
	for i := range q.Topics {
		t := kmsg.NewDeleteRecordsResponseTopic()
		t.Topic = q.Topics[i].Topic
		topic, known, missingCode := s.topic(r, t.Topic)
		for _, want := range q.Topics[i].Partitions {
			place := topicPartition{t.Topic, want.Partition}
			offset, isUnanswered := last[place]
			if !isUnanswered {
				continue
			}
			delete(last, place)
			p := kmsg.NewDeleteRecordsResponseTopicPartition()
			p.Partition, p.LowWatermark = want.Partition, -1
			if !known || want.Partition < 0 || want.Partition >= topic.Partitions {
				p.ErrorCode = missingCode
			} else if p.ErrorCode = s.checkLeaderEpoch(noLeaderEpoch); p.ErrorCode == 0 {
				start, err := s.deleteBefore(ctx, topic, want.Partition, offset)
				p.ErrorCode = errorCode(err)
				if err == nil {
					p.LowWatermark = start
				}
			}
			t.Partitions = append(t.Partitions, p)
		}
		a.Topics = append(a.Topics, t)
	}
	return answer{response: a}
}

func (s *Server) deleteBefore(ctx context.Context, topic log.Topic, partition int32, before int64) (int64, error) {
	if topic.Internal {
		return -1, kerr.InvalidTopicException
	}
	// As in Kafka, records can be deleted only if the topic's cleanup.policy includes delete.
	if deletes, _ := topic.Cleanup(); !deletes {
		return -1, kerr.PolicyViolation
	}
	p := log.Partition{Topic: topic.ID, Index: partition}
	if s.options.IsNeeded != nil {
		bounds, err := s.log.Bounds(p)
		if err != nil {
			return -1, err
		}
		if before == -1 { // Records that arrive after the check stay.
			before = bounds.End
		}
		if before <= bounds.End && s.options.IsNeeded(p, before) {
			return -1, kerr.PolicyViolation
		}
	}
	return s.log.DeleteRecords(ctx, p, before)
}
