package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// electLeaders reports that no election is needed, because every partition has its leader already (KIP-183, KIP-460). As in Kafka, the
// response lists such partitions only if the request names them.
func (s *Server) electLeaders(_ context.Context, _ *request, q *kmsg.ElectLeadersRequest) answer {
	a := kmsg.NewPtrElectLeadersResponse()
	if q.ElectionType < 0 || q.ElectionType > 1 { // The types are 0 for a preferred and 1 for an unclean election.
		refuseElection(q, a, kerr.InvalidRequest.Code, message(kerr.InvalidRequest))
		return answer{response: a}
	}
	for _, want := range q.Topics {
		t := kmsg.NewElectLeadersResponseTopic()
		t.Topic = want.Topic
		topic, known := s.log.Topic(want.Topic)
		for _, index := range want.Partitions {
			code := kerr.ElectionNotNeeded
			if !known || index < 0 || index >= topic.Partitions {
				code = kerr.UnknownTopicOrPartition
			}
			t.Partitions = append(t.Partitions, kmsg.ElectLeadersResponseTopicPartition{Partition: index, ErrorCode: code.Code, ErrorMessage: message(code)})
		}
		a.Topics = append(a.Topics, t)
	}
	return answer{response: a}
}

// refuseElection sets an error on the response and on each partition, because version 0 has no top-level error code.
func refuseElection(q *kmsg.ElectLeadersRequest, a *kmsg.ElectLeadersResponse, code int16, text *string) {
	a.ErrorCode = code
	for _, want := range q.Topics {
		t := kmsg.ElectLeadersResponseTopic{Topic: want.Topic}
		for _, index := range want.Partitions {
			t.Partitions = append(t.Partitions, kmsg.ElectLeadersResponseTopicPartition{Partition: index, ErrorCode: code, ErrorMessage: text})
		}
		a.Topics = append(a.Topics, t)
	}
}
