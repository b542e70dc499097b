package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// createPartitions gives topics more partitions (KIP-195).
func (s *Server) createPartitions(ctx context.Context, r *request, q *kmsg.CreatePartitionsRequest) answer {
	a := kmsg.NewPtrCreatePartitionsResponse()
	for i := range q.Topics {
		t := kmsg.NewCreatePartitionsResponseTopic()
		t.Topic = q.Topics[i].Topic
		err := s.addPartitions(ctx, r, &q.Topics[i], q.ValidateOnly)
		t.ErrorCode, t.ErrorMessage = errorCode(err), message(err)
		a.Topics = append(a.Topics, t)
	}
	return answer{response: a}
}

func (s *Server) addPartitions(ctx context.Context, r *request, want *kmsg.CreatePartitionsRequestTopic, validateOnly bool) error {
	topic, err := s.findTopic(r, want.Topic)
	if err != nil {
		return err
	}
	if topic.Internal {
		return &codedError{kerr.InvalidTopicException, "topic " + topic.Name + " is internal"}
	}
	alter := func(t *log.Topic) error {
		if want.Count <= t.Partitions || want.Count > maxTopicPartitions {
			return &codedError{kerr.InvalidPartitions, fmt.Sprintf("topic %s has %d partitions: the new count must be greater, and at most %d", t.Name, t.Partitions, maxTopicPartitions)}
		}
		if want.Assignment != nil && len(want.Assignment) != int(want.Count-t.Partitions) {
			return &codedError{kerr.InvalidReplicaAssignment, fmt.Sprintf("%d assignments for %d new partitions", len(want.Assignment), want.Count-t.Partitions)}
		}
		for _, r := range want.Assignment {
			if !s.isValidAssignment(r.Replicas) {
				return &codedError{kerr.InvalidReplicaAssignment, fmt.Sprintf("the replicas of a partition must be among the nodes %v", s.voters())}
			}
		}
		t.Partitions = want.Count
		return nil
	}
	if validateOnly {
		return alter(&topic)
	}
	return s.options.Catalog.AlterTopic(ctx, topic, alter)
}
