package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

// maxTopicPartitions bounds a topic's partitions: each has files and memory of its own.
const maxTopicPartitions = 10_000

// createTopics creates topics. Each topic succeeds or fails independently.
func (s *Server) createTopics(ctx context.Context, r *request, q *kmsg.CreateTopicsRequest) answer {
	a := kmsg.NewPtrCreateTopicsResponse()
	times := map[string]int{}
	for i := range q.Topics {
		times[q.Topics[i].Topic]++
	}
	for i := range q.Topics {
		t := kmsg.NewCreateTopicsResponseTopic()
		t.Topic, t.NumPartitions, t.ReplicationFactor = q.Topics[i].Topic, -1, -1
		topic, err := log.Topic{}, error(nil)
		if times[t.Topic] > 1 {
			err = &codedError{kerr.InvalidRequest, "the topic appears in the request more than once"}
		} else if !s.mayCreate(r, t.Topic) {
			err = kerr.TopicAuthorizationFailed
		} else {
			topic, err = s.createTopic(ctx, &q.Topics[i], q.ValidateOnly)
			if !q.ValidateOnly {
				s.refusedTopics.note(&q.Topics[i], err)
			}
		}
		if err != nil {
			t.ErrorCode, t.ErrorMessage = errorCode(err), message(err)
		} else {
			t.TopicID, t.NumPartitions, t.ReplicationFactor = topic.ID, topic.Partitions, int16(len(s.voters()))
			if s.may(r, access.DescribeConfigs, access.Topic, t.Topic) {
				t.Configs = s.createdConfigs(topic)
			} else {
				t.ConfigErrorCode, t.NumPartitions, t.ReplicationFactor = kerr.TopicAuthorizationFailed.Code, -1, -1
			}
		}
		a.Topics = append(a.Topics, t)
	}
	return answer{response: a}
}

func (s *Server) createTopic(ctx context.Context, want *kmsg.CreateTopicsRequestTopic, validateOnly bool) (log.Topic, error) {
	if err := s.options.checkTopicName(want.Topic); err != nil {
		return log.Topic{}, err
	}
	partitions, err := s.partitionCount(want)
	if err != nil {
		return log.Topic{}, err
	}
	config := map[string]string{}
	for _, c := range want.Configs {
		if c.Value != nil {
			config[c.Name] = *c.Value
		}
	}
	if err := log.CheckConfig(config); err != nil {
		return log.Topic{}, err
	}
	if _, ok := s.log.Topic(want.Topic); ok {
		return log.Topic{}, &codedError{kerr.TopicAlreadyExists, fmt.Sprintf("topic %s exists already", want.Topic)}
	}
	if validateOnly {
		return log.Topic{Name: want.Topic, Partitions: partitions, Config: config}, nil
	}
	return s.options.Catalog.CreateTopic(ctx, want.Topic, partitions, config)
}

// partitionCount validates the requested partitions and replicas, and returns the number of partitions. Every voter holds a replica, even
// if fewer replicas are requested.
func (s *Server) partitionCount(want *kmsg.CreateTopicsRequestTopic) (int32, error) {
	n := want.NumPartitions
	if len(want.ReplicaAssignment) > 0 {
		if n != -1 || want.ReplicationFactor != -1 {
			return 0, &codedError{kerr.InvalidRequest, "a replica assignment cannot be used together with a number of partitions or a replication factor"}
		}
		seen := make([]bool, len(want.ReplicaAssignment))
		for _, r := range want.ReplicaAssignment {
			if r.Partition < 0 || int(r.Partition) >= len(seen) || seen[r.Partition] || !s.isValidAssignment(r.Replicas) {
				return 0, &codedError{kerr.InvalidReplicaAssignment, fmt.Sprintf("each partition from 0 on must have replicas among the nodes %v", s.voters())}
			}
			seen[r.Partition] = true
		}
		n = int32(len(seen))
	} else if most := len(s.voters()); want.ReplicationFactor != -1 && (want.ReplicationFactor < 1 || int(want.ReplicationFactor) > most) {
		return 0, &codedError{kerr.InvalidReplicationFactor, fmt.Sprintf("replication factor %d: use -1, or up to the number of voting nodes, which is %d", want.ReplicationFactor, most)}
	}
	if n == -1 {
		n = int32(s.brokerNumber(numPartitions))
	}
	if n < 1 || n > maxTopicPartitions {
		return 0, &codedError{kerr.InvalidPartitions, fmt.Sprintf("%d partitions: a topic must have 1 to %d", n, maxTopicPartitions)}
	}
	return n, nil
}

func (s *Server) createdConfigs(topic log.Topic) []kmsg.CreateTopicsResponseTopicConfig {
	var out []kmsg.CreateTopicsResponseTopicConfig
	for _, described := range s.describeTopicConfigs(&topic) {
		c := kmsg.NewCreateTopicsResponseTopicConfig()
		c.Name, c.Value, c.Source = described.Name, described.Value, int8(described.Source)
		out = append(out, c)
	}
	return out
}
